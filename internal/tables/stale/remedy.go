package stale

import (
	"os"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
)

const (
	orAcceptTopic = "; or accept the topic with: ${dismiss}"
	thenDismiss   = "; then end this warning with: ${dismiss}"
	newTopic      = "give the table another topic under topics.overrides"
	wholeRows     = "remove the cause (docs/runbook.md#rows-that-are-not-whole), such as a low max.message.bytes " +
		"or a value that the schema cannot express, and run: ${resend}"
	sendSkipped = "send them with: ${verify-repair}; if none is missing, run: ${dismiss}"
)

// remedyTexts can be reworded, because no decision depends on them. Mark.expand replaces each ${name}.
var remedyTexts = map[Remedy]string{
	Replace:             "${repair}",
	ReplaceOrAccept:     "${repair}; or accept that with: ${dismiss}",
	ReplaceIfUnread:     "if it is not read again when it returns, ${repair}",
	ReplaceIfTruncated:  "if it was only compacted, run: ${dismiss}; otherwise ${repair}",
	ReplaceWithTruncate: "set format.debezium.truncates (docs/debezium.md#truncates), and ${repair}",
	ReplaceWithSchema:   advise.IncompatibleSchema + "; then ${repair}",
	ReplaceOrNewTopic: "if its topic gets no truncates (docs/debezium.md#truncates), give the table a new one; " +
		"otherwise ${repair}",

	Resend:            "send the table again with: ${resend}" + thenDismiss,
	Refill:            "fill it with: ${replace}",
	WholeRows:         wholeRows,
	WholeRowsOrAccept: wholeRows + "; or accept that with: ${dismiss}",
	WholeRowsUnlisted: wholeRows + thenDismiss,

	NewTopic: newTopic + orAcceptTopic,
	NewTopicOrReplace: newTopic + "; or, if consumers read both formats, send the table again with: ${replace}" +
		orAcceptTopic,
	OwnTopic:    "give the table a topic of its own, or set format.envelope: true",
	SharedTopic: "the topic is shared, so it cannot be truncated; see docs/how-to/tenants-and-shards.md",

	Accept:           "accept that with: ${dismiss}",
	RemoveRows:       "remove those rows from the consumers' copies, or keep them; then run: ${dismiss}",
	RebuildConsumers: "rebuild the consumers' copies from the topic, and run: ${dismiss}",
	FixConsumers:     "once the consumers are dealt with, run: ${dismiss}",

	ApproveRead:    "start it with: ${approve}; or accept the topic as it is with: ${dismiss}",
	ApproveDeletes: "delete them with: ${approve}; or keep them with: ${dismiss}",
	ApproveWhole:   "send the whole table with: ${approve}" + orAcceptTopic,
	RetryOrApprove: "walrelay tries again later; or send the whole table with: ${approve}" + orAcceptTopic,
	Resume:         "continue it with: ${resume}",

	ListEvents:  "list them with: ${verify}; add --repair to send them; if none is missing, run: ${dismiss}",
	ListDoubled: "list them with: ${verify}",
	SendSkipped: sendSkipped,
	SendSkippedOrLate: sendSkipped + "; to send the rows in doubt late, even if their events have expired or were " +
		"skipped, run: ${command}",
	SendOrChoose: "send them with: ${verify-repair}; if that cannot tell them from the rows that snapshot: none has " +
		"skipped, choose the rows of that time, and send them with: ${replay}; then run: ${dismiss}",
	SendAfterCut: "find and send the missing ones with: ${verify-repair}; with after: delete, the skipped rows stay " +
		"until you delete them",
	SendAttached: "send the missing ones with: ${verify-repair}; that leaves out rows whose events may have expired or " +
		"predate the connector, so if consumers never got them, send those with: ${replay}; then run: ${dismiss}",
	SendMarked: "if they are new events, remove that key, restart, and send them with: ${replay}; " +
		"to end this warning, run: ${dismiss}",
	AskApplication: "have the application send them again, and end this with: ${dismiss}; " +
		"to avoid that for new tables, see docs/how-to/outbox.md#use-an-outbox-per-tenant",
}

// ${repair} has two forms. One line names --replace, which works for every table. The steps offer it last.
const (
	repairLine  = "repair with: ${replace}"
	repairSteps = "try first to send only the rows that differ:${verify-repair}; " +
		"once verify finds the table equal, end this warning:${dismiss}; " +
		"or, if verify cannot repair the table, empty and refill the consumers' copies:${replace}"
)

// Hint returns the remedy of m for a table as one line, or "" if m has none.
func (m Mark) Hint(table string) string { return problem.Sentence(m.expand(table, "", repairLine)) }

// Line returns what a stored mark says about a table, and then its remedy.
func Line(table string, stored checkpoint.StaleMark) string {
	if remedy := Parse(stored).expand(table, stored.Command, repairLine); remedy != "" {
		return problem.Sentence(happened(stored), remedy)
	}
	return happened(stored)
}

// Message is Line with the remedy as steps. A mark without a Remedy has none.
func Message(table string, stored checkpoint.StaleMark) problem.Message {
	remedy := Parse(stored).expand(table, stored.Command, repairSteps)
	return problem.Message{Text: happened(stored), Steps: problem.Steps(remedy)}
}

func happened(stored checkpoint.StaleMark) string {
	if g, hasWindow := Parse(stored).gap(); hasWindow && stored.Joined {
		return "there were several gaps until " + g.To.UTC().Format("2006-01-02 15:04:05Z") +
			", and this is the first: " + stored.Text
	}
	return stored.Text
}

// expand returns the text of m's remedy, whose commands have passed through problem.Run.
func (m Mark) expand(table, command, repair string) string {
	commands := map[string]string{
		"resend":        advise.Resend(table),
		"replace":       advise.Replace(table),
		"approve":       advise.Resend(table) + " --approve",
		"resume":        advise.Resend(table) + " --resume",
		"verify":        advise.Verify(table),
		"verify-repair": advise.Verify(table) + " --repair",
		"replay":        advise.ReplayChosenRows(table),
		"dismiss":       m.Kind.Dismissal(table),
		"command":       command,
	}
	run := func(name string) string { return problem.Run(commands[name]) }
	return os.Expand(remedyTexts[m.Remedy], func(name string) string {
		if name == "repair" {
			return os.Expand(repair, run)
		}
		return run(name)
	})
}
