package scaffold

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/config"
)

// chooseAfter sets the key after. Rows are marked or deleted only if their present sender does the same: its layout
// says so, or rows have the one column set that can be the mark, and that mark is a relay's.
func (r *recognition) chooseAfter() {
	_, layoutHasMark := r.layout.keys["published"]
	after := r.layout.after
	if after == "" && r.markInUse && !layoutHasMark && r.rivals == nil && r.unsure == nil && r.marksPublishing() {
		after = config.AfterMark
	}
	if !slices.Contains(r.afterChoices(), after) {
		after = config.AfterKeep
	}
	r.keys["after"] = after
}

// marksPublishing reports whether the mark's name or value speaks of publishing. Any worker may set sent_at or
// processed_at. The mailer of an email_outbox would never see a row that walrelay has marked.
func (r *recognition) marksPublishing() bool {
	mark := strings.ToLower(r.keys["published"])
	return strings.Contains(mark, "publish") || strings.Contains(mark, "relay")
}

// afterChoices returns the values of after that the entry can have.
func (e *Entry) afterChoices() []string {
	switch {
	case e.mustKeep, e.table.Key == nil:
		return []string{config.AfterKeep}
	case e.keys["published"] == "":
		return []string{config.AfterKeep, config.AfterDelete}
	}
	return []string{config.AfterKeep, config.AfterMark, config.AfterDelete}
}

// afterComment returns what the file says beside the key after.
func (e *Entry) afterComment() string {
	switch choices := e.afterChoices(); {
	case e.keys["after"] != config.AfterKeep:
		return "  # whatever sends these rows today will miss them, so switch it off first"
	case len(choices) > 1:
		return "  # delivered rows stay as they are; or write " + strings.Join(choices[1:], " or ")
	}
	return ""
}

// AskAfter lets the user choose what happens to delivered rows. ask returns the answer, or the suggestion. It is called
// again after an invalid answer, and only once for the equal outboxes of tenants.
func (d *Draft) AskAfter(ask func(question, suggestion string) string) {
	answers := map[string]string{}
	for _, name := range d.Outbox {
		e := d.entries[name]
		if e == nil || len(e.afterChoices()) == 1 {
			continue
		}
		choices, kind := e.afterChoices(), fmt.Sprint(e.table.Name, e.Lines())
		for !slices.Contains(choices, answers[kind]) {
			question := fmt.Sprintf("Delivered rows of outboxes like %q (%s)", name, strings.Join(choices, ", "))
			answers[kind] = ask(question, e.keys["after"])
		}
		e.keys["after"] = answers[kind]
	}
}
