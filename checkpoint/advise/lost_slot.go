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
