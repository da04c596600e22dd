package advise

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// maxOutboxes is how many outboxes a command names. There may be one for each tenant.
const maxOutboxes = 8

// Repair is the command that sends the rows that differ.
const Repair = "walrelay verify -c FILE --repair"

// SetLSN returns the command that moves the checkpoint, for a step.
func SetLSN(lsn string) string { return problem.Run("walrelay checkpoint set -c FILE --lsn " + lsn) }

// ThenRepair returns the step that follows SetLSN if changes are lost.
func ThenRepair() string { return "after that command, start, and run " + problem.Run(Repair) }

// RecoverCommand continues after a lost slot.
const RecoverCommand = "walrelay recover -c FILE"

// AcceptKafkaCommand continues on other topics than the checkpoint knows, or without a checkpoint.
const AcceptKafkaCommand = RecoverCommand + " --accept-kafka"

// Recover returns RecoverCommand for a step. acceptSource is for another cluster, and a server that has lost commits.
func Recover(acceptSource bool) string {
	if acceptSource {
		return problem.Run(RecoverCommand + " --accept-source")
	}
	return problem.Run(RecoverCommand)
}

// OtherConnectors follows Recover.
const OtherConnectors = "each connector of this database has its own slot, so add their files after the first"

// SendEvents returns the step that sends the events which some outbox tables have missed.
func SendEvents(tables []string) string {
	step, command := "send the missing events: ", Repair
	if len(tables) > maxOutboxes {
		return step + command + " --table T, for each outbox that the status warns about"
	}
	for _, table := range tables {
		command += " --table " + quoting.Shell(table)
	}
	return step + problem.Run(command)
}

// Outboxes returns the sorted names of the captured outbox tables, which a gap in the stream concerns.
func Outboxes(cp checkpoint.Checkpoint) (tables []string) {
	for table, member := range cp.Members {
		if member.Outbox && member.Left == nil {
			tables = append(tables, table)
		}
	}
	slices.Sort(tables)
	return tables
}

// Resend returns the command that sends every row of a table again. Prefer it to snapshot.RepairCommand, which empties
// the consumers' copies, unless keys must be deleted.
func Resend(table string) string { return "walrelay snapshot -c FILE --table " + quoting.Shell(table) }

// Replace returns the command that empties the consumers' copies of a table, and reads the table again.
func Replace(table string) string { return Resend(table) + " --replace" }

// Verify returns the command that lists the rows of a table that are missing in Kafka.
func Verify(table string) string { return "walrelay verify -c FILE --table " + quoting.Shell(table) }

// IncompatibleSchema is the remedy for a schema that the registry rejects.
const IncompatibleSchema = "prepare the consumers, then relax the subject's compatibility level " +
	"(format.schema-registry.compatibility), or give the table a new topic under topics.overrides"

// RefillGrownTopic is the remedy for a table whose topic has got more partitions. Reading the table into the same topic
// is none: its old rows would stay in their former partitions, even those that were erased since.
const RefillGrownTopic = "let the consumers catch up, stop walrelay, set partitions for this topic in the file, delete " +
	"the topic, and start walrelay, which fills it again, or names the command for that if its snapshots are off"

// ReplayOutbox returns the command that sends the rows of an outbox as events: those that meet an SQL condition, or all
// if where is empty. In place, it sends only what the live topics lack; otherwise it writes to replay topics. The
// result is for a field that holds a command, such as problem.Problem.Command. topics, if any, limit a replay in place.
func ReplayOutbox(table, where string, inPlace bool, topics ...string) string {
	command := "walrelay outbox replay -c FILE --table " + quoting.Shell(table)
	for _, topic := range topics {
		command += " --topic " + quoting.Shell(topic)
	}
	if where == "" {
		command += " --all"
	} else {
		command += " --where " + quoting.Shell(where)
	}
	if inPlace {
		command += " --in-place"
	}
	return command
}

// RunReplayOutbox is like ReplayOutbox, for a step of a remedy. See problem.Run.
func RunReplayOutbox(table, where string, inPlace bool) string {
	return problem.Run(ReplayOutbox(table, where, inPlace))
}

// ReplayChosenRows is ReplayOutbox in place, for rows that only the operator can choose. It fails if it is run as it is.
func ReplayChosenRows(table string) string { return ReplayOutbox(table, "CONDITION", true) }

// Dismiss returns the command that ends a table's stored warnings with an id, or everyone's if table is empty.
func Dismiss(id problem.ID, table string) string {
	command := "walrelay dismiss -c FILE " + string(id)
	if table == "" {
		return command
	}
	return command + " --table " + quoting.Shell(table)
}
