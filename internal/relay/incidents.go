package relay

import (
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
)

// This file words the incidents that a session notices. See gapstate.Incident.

const verifyAll = "walrelay verify -c FILE"

func sequenceIncident(f *outbox.SequenceFault) gapstate.Incident {
	return gapstate.Incident{
		ID: "events-out-of-sequence", Table: f.Table,
		Text:   "events of outbox " + f.Table + " were sent with an aggregate_seq that is out of sequence",
		Remedy: "find the aggregates in the log, and correct how the application numbers their events",
	}
}

// reportReset reports the publications that have lost what the file does not ask for.
func reportReset(to *gapstate.Inbox, c replication.Changes) {
	for _, name := range c.Repaired {
		to.Report(gapstate.Incident{
			ID: "publication-edit-undone", Table: name,
			Text: "publication " + name + " had row filters, column lists or schemas that are not in the file, and " +
				"walrelay has removed them: the rows and columns that they kept back are sent",
			Remedy: "to keep data back, write that under source.rows or source.columns, and reload",
		})
	}
}

func newPublicationIncident(name string) gapstate.Incident {
	return gapstate.Incident{
		ID: "publication-newer-than-slot", Table: name,
		Text: "publication " + name + " is newer than the slot, and with snapshot.mode: never, the rows that are " +
			"written to its tables before it can be used are not sent",
		Remedy: "once the connector has caught up, compare the tables with their topics", Command: verifyAll,
	}
}

// reportUnchecked is for a start that could not rule out that Kafka has lost something.
func (s *session) reportUnchecked(question, cause string) {
	s.tables.Incidents.Report(gapstate.Incident{
		ID: "kafka-loss-not-checked", Text: "a start could not check whether " + question + ": " + cause,
		Remedy: "if brokers have crashed, compare the tables with their topics", Command: verifyAll,
	})
}
