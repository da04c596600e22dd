package sweep

import (
	"cmp"
	"context"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// Outcome is how a sweep has ended.
type Outcome struct {
	Deleted int64
	// The deletes of Kept, Unproven and AboveLimit keys wait for approval. See tablestate.Gate.
	fold.Coverage
	AboveLimit int64
	Obstacle   Obstacle
	// LosesTruncate means that the topic has a truncate which compaction will remove.
	LosesTruncate bool
}

// DeletedAll reports whether every key in the topic that is gone was deleted.
func (o Outcome) DeletedAll() bool {
	return o.AboveLimit+o.Kept+o.Unproven == 0 && o.Obstacle == NoObstacle
}

// gate is the part of a fold that tablestate.Gate needs, and what it has decided.
type gate struct {
	authority tablestate.Authority
	only      fold.Places // the records whose keys may be deleted; nil for all
	allOwn    bool        // see Found
	// byProducer is for deletes that no event has led to, and no operator has asked for. A script that fills a topic
	// may copy a record with all the names in it, but cannot have the connector's producer id.
	byProducer bool

	limit      int64 // 0 for none, and once the keys are counted
	deleted    int64 // by the repair's earlier folds in this session
	aboveLimit bool
	verdicts   [fold.Fan][tablestate.Verdicts]int64 // by part
}

func evidenceOf(whose fold.Whose) tablestate.Evidence {
	switch whose {
	case fold.Own:
		return tablestate.EvidenceProven
	case fold.Stray:
		return tablestate.EvidenceStray
	case fold.Unproven:
		return tablestate.EvidenceUnproven
	}
	return tablestate.EvidenceContested
}

func (g *gate) count(v tablestate.Verdict) (n int64) {
	for _, part := range g.verdicts {
		n += part[v]
	}
	return n
}

// applyLimit counts the keys that are gone before the first is deleted. Later records make them fewer, except
// that a kept key can get a twin. So Sweeper.Next watches the limit too.
func (k *keys) applyLimit(ctx context.Context) error {
	if k.limit == 0 || !k.authority.Limited() {
		return nil
	}
	if err := k.searchRest(ctx); err != nil {
		return err
	}
	k.aboveLimit, k.limit = k.deleted+k.count(tablestate.VerdictDelete) > k.limit, 0
	if k.aboveLimit {
		return nil
	}
	k.part = 0
	return k.rewind()
}

// outcome is valid once next has returned no key.
func (k *keys) outcome() Outcome {
	o := Outcome{Coverage: fold.Coverage{Kept: k.count(tablestate.VerdictWaitKept), Unproven: k.count(tablestate.VerdictWaitUnproven)}}
	if k.aboveLimit {
		o.AboveLimit = k.count(tablestate.VerdictDelete)
	}
	o.Expiry, o.LosesTruncate = k.expiry, k.losesTruncate
	if k.only == nil { // otherwise a comparison has judged the rest of the topic
		o.Doubted = k.used || !k.source.joins(k.repair, k.source.table)
		o.Obstacle = k.keyless.obstacle()
	}
	if k.count(tablestate.VerdictLeave) > 0 {
		o.Obstacle = Anonymous
	}
	return o
}

// keylessRows holds, by partition, the least certain owner of a row without a key after the table's last truncate.
type keylessRows map[int32]fold.Whose

func (k keylessRows) add(partition int32, whose fold.Whose) {
	k[partition] = min(whose, cmp.Or(k[partition], fold.Own))
}

func (k keylessRows) obstacle() Obstacle {
	why := NoObstacle
	for _, whose := range k {
		if whose != fold.Own {
			return Anonymous
		}
		why = Keyless
	}
	return why
}
