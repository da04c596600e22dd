package stale

import "cmp"

// No decision depends on the texts in this file, so they can be reworded.

// String returns the words for messages.
func (c Cause) String() string { return cmp.Or(causeTexts[c], string(c)) }

// String returns the words for messages.
func (s Subject) String() string { return cmp.Or(subjectTexts[s], string(s)) }

var causeTexts = map[Cause]string{
	PartAttached:   "attached",
	PartDetached:   "detached",
	PartDropped:    "dropped",
	PartReattached: "detached and attached again",
	PartTruncated:  "truncated",
	PartUnclear:    "truncated, or rewritten",
	PartVanished:   "detached or dropped",
}

var subjectTexts = map[Subject]string{
	WhyReplaced:       "another table has taken its name",
	WhyLeft:           "it was not captured for a while",
	WhyRepublished:    "it was taken out of the publication and added again, or the publication was altered",
	WhyNewKey:         "its primary key or replica identity was changed, and with it the keys of its records",
	WhyWrittenRenamed: "it was written to while it had another name",
	WhyRewritten:      "an ALTER TABLE rewrote its rows",
	WhyUnlogged:       "it or one of its partitions was unlogged for a while",
	WhyColumnReused:   "a column has taken the name of another column",
	WhyEnumRenamed:    "an enum value was renamed",
	WhySharedKey: "two rows may have had the same deferrable key for a moment " +
		"(a key that is not deferrable avoids this; see source.keys)",
	WhyNewType:         "a column has a type whose values are written differently",
	WhyKeyAltered:      "its key was altered, or dropped and added again",
	WhyNewName:         "it was renamed, and its new topic lacks the earlier rows",
	WhyReadRenamed:     "it was read while it had another name",
	WhySweptRenamed:    "its sweep did not find it under its name",
	WhyRenamedInRepair: "it was renamed during its repair",
	WhyRenamedWarned:   "it had a warning when it was renamed",
	WhyAlias:           "its topic has changes under another name",
	WhyNameTaken:       "another table has taken the name in its records",
	WhyNameForgotten:   "a table that was dropped long ago may have had its name",
	WhyColumnWithheld:  "rows were sent without a column that may have been a hidden one",
	WhyUnpolledColumn:  "a column may have taken the name of a short-lived column",
	WhyKeyBytes:        "its keys changed",
	WhyNewTopic:        "its topic has changed, and the new one lacks its earlier rows",
	WhyCopiedTopic:     "its topic was replaced by one that has records",
	WhyCountedCut:      "a large transaction was continued by the number of its delivered changes",
	WhyEarlyRecords:    "it was written to before a catalog poll had seen it",
	WhyEarlyRowsGone:   "rows that were sent before its first read are gone without a delete",
	WhyEarlyUnequal:    "it was not found equal to its topic after its first read",
	WhyEarlyWholeRead:  "it cannot be read by key, and rows were sent before its first read",

	WhySlotLost:       "the replication slot was lost",
	WhyRecovered:      "the replication slot was lost, or the server was replaced",
	WhyValueAdded:     "all earlier records lack the value of an added or renamed column",
	WhyValueLacking:   "earlier records lack the value of an added or renamed column",
	WhyKeysLost:       "rows with a masked key were waiting for their large values at a restart",
	WhyLookupsMissed:  "updates were sent without their large values, which compaction will remove",
	WhyColumnRules:    "earlier records lack a column that is now sent, or have it with another mask",
	WhyColumnExcluded: "earlier records have a column that is now excluded",
	WhyCompacted:      "its topic has become compacted, and may lack rows that retention has removed",
	WhyFormat:         "earlier records have another format",
	WhyKeySettings:    "earlier records have keys with another mask or format, so new ones do not replace them",
}
