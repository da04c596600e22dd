package repair

import (
	"testing"

	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

func TestTheDifferenceOrTheWholeTable(t *testing.T) {
	type edit = func(*extentFacts)
	need := func(cause stale.Cause, why stale.Subject) edit {
		return func(f *extentFacts) { f.needs = append(f.needs, tablestate.Need{Cause: cause, Why: why}) }
	}
	mark := func(m stale.Mark) edit {
		return func(f *extentFacts) { f.marks = append(f.marks, m.WithText("text")) }
	}
	finds := func(kind string, n int64) edit { // of 10 rows
		return func(f *extentFacts) {
			f.result = new(differs(1))
			f.result.Differences = map[string]int64{kind: n}
		}
	}
	var (
		gap       = func(f *extentFacts) { need(tablestate.CauseGap, stale.WhySlotLost)(f); f.lost = true }
		rewrite   = need(tablestate.CauseRewrite, stale.WhyRewritten)
		replaced  = need(tablestate.CauseReplaced, stale.WhyReplaced)
		partition = need(tablestate.CausePartition, "s.p")
		added     = need(stale.InDoubt, stale.WhyValueAdded)
		excluded  = need(tablestate.CauseRewrite, stale.WhyColumnExcluded)
		lookups   = need(tablestate.CauseGap, stale.WhyLookupsMissed)
		unswept   = mark(stale.Mark{Kind: stale.Unswept})
		beingRead = func(f *extentFacts) { f.beingRead = true }
		typedKeys = func(f *extentFacts) { f.typedKeys = true }
		retyped   = func(f *extentFacts) { f.formerKeyTypes = true }
		renamed   = func(f *extentFacts) { f.formerName = true }
		expired   = func(f *extentFacts) { f.result.Expired = true }
		unchecked = func(f *extentFacts) { f.result.Unchecked = 6 }
		keptKeys  = func(f *extentFacts) { f.result.Kept = 1 }
		removal   = func(f *extentFacts) { f.removals = []stale.Mark{{Kind: stale.RemovalDoubt}} }
		unfit     = func(f *extentFacts) { f.result.Unfit = true }
		unlisted  = func(f *extentFacts) { f.result.Keys = nil }
		oldFormat = mark(stale.Mark{Kind: stale.OldRecords, Subject: stale.WhyFormat})
		most      = finds(differing, 6)

		single      = verdict{extent: theDifference}
		notOneByOne = verdict{wholeRepair, whyNotOneByOne}
		byNeed      = verdict{wholeRepair, whyNeed}
		byRead      = verdict{wholeRepair, whyBeingRead}
		otherKeys   = verdict{wholeRepair, whyOtherKeys}
		mostSwept   = verdict{wholeRepair, whyMostDiffer}
		mostResent  = verdict{resend, whyMostDiffer}
		allResent   = verdict{resend, whyAllDiffer}
	)
	for name, c := range map[string]struct {
		given []edit
		want  verdict
	}{
		"a gap":                  {[]edit{gap}, single},
		"approved deletes":       {nil, single},
		"another table":          {[]edit{replaced}, single},
		"another key schema":     {[]edit{replaced, typedKeys}, byNeed},
		"a new key":              {[]edit{gap, need(tablestate.CauseKey, stale.WhyNewKey)}, byNeed},
		"a new topic":            {[]edit{need(tablestate.CauseTopic, stale.WhyNewName)}, byNeed},
		"a withheld column":      {[]edit{need(tablestate.CauseGap, stale.WhyColumnWithheld)}, byNeed},
		"snapshots are off":      {[]edit{gap, func(f *extentFacts) { f.wanted = false }}, notOneByOne},
		"inserts are skipped":    {[]edit{gap, func(f *extentFacts) { f.compares = false }}, notOneByOne},
		"no key":                 {[]edit{gap, func(f *extentFacts) { f.keyed = false }}, notOneByOne},
		"no index":               {[]edit{gap, func(f *extentFacts) { f.readsByKey = false }}, notOneByOne},
		"records that look same": {[]edit{gap, func(f *extentFacts) { f.lookAlikes = true }}, notOneByOne},
		"a former key type":      {[]edit{gap, retyped}, notOneByOne},
		"a former name":          {[]edit{gap, renamed}, notOneByOne},

		"a gap during a read":                    {[]edit{gap, beingRead}, byRead},
		"approved deletes during a read":         {[]edit{beingRead}, byRead},
		"a partition during a read":              {[]edit{partition, beingRead}, single},
		"a partition and a doubt during a read":  {[]edit{partition, added, beingRead}, byRead},
		"an added default":                       {[]edit{added}, allResent},
		"an added default during a read":         {[]edit{added, beingRead}, allResent},
		"an added default and a gap":             {[]edit{added, gap}, single},
		"an added default and a former name":     {[]edit{added, renamed}, allResent},
		"an added default and a doubted removal": {[]edit{added, removal}, single},
		"an exclusion":                           {[]edit{excluded}, allResent},
		"an exclusion during a read":             {[]edit{excluded, beingRead}, byRead},
		"an exclusion and a former key type":     {[]edit{excluded, retyped}, byNeed},

		"a read waits":                {[]edit{gap, mark(stale.Mark{Kind: stale.ReadWaits, Cause: tablestate.CauseKey})}, notOneByOne},
		"a comparison waits":          {[]edit{gap, mark(stale.Mark{Kind: stale.ReadWaits, Cause: stale.LargeTable})}, single},
		"deletes of a gap wait":       {[]edit{mark(stale.Mark{Kind: stale.DeletesWait, Cause: tablestate.CauseGap})}, single},
		"deletes of former keys wait": {[]edit{mark(stale.Mark{Kind: stale.DeletesWait, Cause: tablestate.CauseRewrite})}, notOneByOne},
		"another format":              {[]edit{gap, oldFormat}, notOneByOne},
		"an unfinished repair":        {[]edit{gap, unswept}, single},
		"the same with typed keys":    {[]edit{gap, unswept, typedKeys}, notOneByOne},

		"half of the rows":              {[]edit{gap, finds(differing, 5)}, single},
		"most rows after a gap":         {[]edit{gap, most}, mostSwept},
		"many extra keys after a gap":   {[]edit{gap, finds(extra, 100)}, single},
		"few rows with records":         {[]edit{gap, finds(differing, 3), unchecked}, single},
		"the same after a rewrite":      {[]edit{rewrite, finds(differing, 3), unchecked}, mostResent},
		"most values":                   {[]edit{rewrite, most}, mostResent},
		"most values after a gap":       {[]edit{rewrite, gap, most}, mostSwept},
		"most values and a former name": {[]edit{rewrite, most, renamed}, mostSwept},
		"most values and retention":     {[]edit{rewrite, most, expired}, mostSwept},
		"the same without a USING":      {[]edit{need(tablestate.CauseRewrite, stale.WhyValueLacking), most, expired}, mostResent},
		"most rows are missing":         {[]edit{rewrite, finds(missing, 6)}, mostSwept},
		"most large values":             {[]edit{lookups, most}, mostResent},
		"the same, and approved deletes": {
			[]edit{lookups, most, func(f *extentFacts) { f.deletesApproved = true }}, mostSwept,
		},
		"an extra key after a rewrite":  {[]edit{rewrite, finds(extra, 1)}, otherKeys},
		"a missing row after a rewrite": {[]edit{rewrite, finds(missing, 1)}, single},
		"the same beside kept keys":     {[]edit{rewrite, finds(missing, 1), keptKeys}, otherKeys},
		"other key columns":             {[]edit{gap, finds(missing, 1), unfit}, otherKeys},
		"no key is listed":              {[]edit{gap, finds(missing, 1), unlisted}, notOneByOne},
		"one row and a former name":     {[]edit{gap, finds(missing, 1), renamed}, notOneByOne},
		"no ACL": {
			[]edit{rewrite, finds(missing, 0), func(f *extentFacts) { f.result.Forbidden = true }},
			verdict{wholeRepair, whyForbidden},
		},
	} {
		f := extentFacts{wanted: true, compares: true, keyed: true, readsByKey: true}
		for _, apply := range c.given {
			apply(&f)
		}
		if got := decideExtent(f); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
