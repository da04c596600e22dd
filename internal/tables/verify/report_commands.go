package verify

import (
	"slices"

	"github.com/walrelay/walrelay/checkpoint/advise"
)

// At returns a copy of r whose advice has complete commands. Keys and values stay as they are.
func (r Report) At(local advise.Local) *Report {
	complete := func(notes []string) (completed []string) {
		for _, note := range notes {
			completed = append(completed, local.Complete(note))
		}
		return completed
	}
	r.Notes, r.Tables = complete(r.Notes), slices.Clone(r.Tables)
	for i := range r.Tables {
		t := &r.Tables[i]
		t.Remedy, t.Notes, t.refusal = local.Complete(t.Remedy), complete(t.Notes), local.Message(t.refusal)
	}
	return &r
}
