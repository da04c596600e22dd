package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/naming"
)

// maxTopicName is Kafka's maximum length of a topic name, in bytes.
const maxTopicName = 249

// topicProblem returns the reason why Kafka would reject the topic name, or "" if it is valid.
func topicProblem(name string) string {
	switch {
	case name == "":
		return "a topic name cannot be empty"
	case name == "." || name == "..":
		return "a topic name cannot be . or .."
	case len(name) > maxTopicName:
		return fmt.Sprintf("a topic name may have at most %d characters", maxTopicName)
	}
	return charProblem(name)
}

// checkpointTopics is the prefix of every connector's default checkpoint topic.
const checkpointTopics = "_walrelay."

// reservedTopic returns the reason why events may not be sent to the topic, or "" if they may. own maps the
// connector's own topics to their descriptions.
func reservedTopic(name string, own map[string]string) string {
	switch {
	case name == "":
	case own[name] != "":
		return "is " + own[name]
	case strings.HasPrefix(name, checkpointTopics):
		return "a topic whose name begins with " + checkpointTopics + " is a connector's checkpoint topic"
	case slices.Contains([]string{
		"__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata",
	}, name):
		return "is an internal Kafka topic, which clients cannot write to"
	}
	return ""
}

// charProblem names the distinct characters of s that are not allowed in a topic name. It is "" if there are none.
func charProblem(s string) string {
	var bad []string
	for _, r := range s {
		ok := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '.' || r == '_' || r == '-'
		if q := fmt.Sprintf("%q", r); !ok && !slices.Contains(bad, q) {
			bad = append(bad, q)
		}
	}
	if bad == nil {
		return ""
	}
	return "a topic name may contain only letters, digits, . _ and -, not " + strings.Join(bad, " ")
}

// fixedTemplate checks a topic template that may use only the given fields, without functions. The reason is empty if
// it is valid.
func fixedTemplate(s string, names ...string) (reason, remedy string) {
	remedy = "write a template of letters, digits, . _ - and {" + strings.Join(names, "}, {") + "}"
	t, err := naming.ParseFixedTemplate(s, names...)
	switch {
	case err != nil:
		return err.Error(), remedy
	case len(t) == 0:
		return topicProblem(""), remedy
	}
	return topicTemplateProblem(t), remedy
}

// rowTemplate checks a template over a row's fields. The field names depend on the table, so they are checked later.
func rowTemplate(s string, topic bool) (reason, remedy string) {
	remedy = "write for example orders.{event_type|lower}"
	t, err := naming.ParseTemplate(s)
	if err != nil {
		return err.Error(), remedy
	}
	if !topic {
		return "", ""
	}
	return topicTemplateProblem(t), remedy
}

// topicTemplateProblem checks the text that t copies into a topic name unchanged: literals and final defaults.
func topicTemplateProblem(t naming.Template) string {
	var text strings.Builder
	for _, p := range t {
		text.WriteString(p.Literal)
		if n := len(p.Funcs); n > 0 && p.Funcs[n-1].Kind == naming.FuncDefault {
			text.WriteString(p.Funcs[n-1].To)
		}
	}
	return charProblem(text.String())
}
