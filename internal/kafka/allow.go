package kafka

import (
	"strings"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

const allowCommand = "kafka-acls.sh --bootstrap-server HOST:PORT --add --allow-principal User:NAME"

// allow returns the step that gives a client's user a right, in the form that its login needs. problem.Run marks the
// command or the statement.
func allow(cl *Client, kind, name string, operations ...string) string {
	if UsesIAM(cl) {
		return AddToPolicy + ": " + problem.Run(PolicyStatement(kind, name, operations...))
	}
	return problem.Run(allowCommand + " --operation " + strings.Join(operations, " --operation ") +
		" --" + kind + " " + quoting.Shell(name))
}

// AllowRead returns the step that lets the connector read a topic, for problem.Steps or problem.Sentence.
func (c *Topics) AllowRead(topic string) string { return allow(c.cl, ResourceTopic, topic, "Read") }
