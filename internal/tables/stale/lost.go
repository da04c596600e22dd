package stale

import "github.com/walrelay/walrelay/checkpoint"

// lostCommits begins the subject of a Lost mark for events that never happened. It is stored.
const lostCommits = "commits "

// LostCommitsAt returns the mark of an outbox whose topics have events of commits that the server has lost. lsn is
// where the connector continues.
func LostCommitsAt(lsn checkpoint.LSN) Mark {
	return Mark{Kind: Lost, Subject: Subject(lostCommits + lsn.String()), Remedy: FixConsumers}
}
