package undelivered

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/extras"
)

// Skip is an operator's permission to make an event a dead letter, or the answer about rows that may be copies. It does
// not affect an event that can be delivered.
type Skip struct {
	Token string `json:"event"`
	// All extends it to the events with the same cause that were committed up to the LSN Until.
	All   bool   `json:"all,omitempty"`
	Until uint64 `json:"until,omitempty,string"`
	// Send means that the rows are no copies.
	Send bool `json:"send,omitempty"`
}

var tokenForm = regexp.MustCompile(`^[0-9a-f]{12}-[0-9a-f]{12}$`)

// IsSkipToken reports whether text has the form of WaitError.Token.
func IsSkipToken(text string) bool { return tokenForm.MatchString(text) }

func (s Skip) covers(token string, e *WaitError) bool {
	if s.Send && !IsCopy(e.Reason) {
		return false
	}
	if s.Token == token {
		return true
	}
	return s.All && e.Commit <= s.Until && strings.HasSuffix(s.Token, "-"+e.Cause())
}

// SkipOrWait returns nil if one of skips covers the event, and otherwise its *WaitError.
func SkipOrWait(event extras.FailedEvent, skips ...Skip) error {
	_, err := find(event, skips)
	return err
}

// find returns the first skip that covers the event. So a later answer never overrules one that was partly followed.
func find(event extras.FailedEvent, skips []Skip) (Skip, error) {
	e := &WaitError{event}
	token := e.Token()
	if i := slices.IndexFunc(skips, func(s Skip) bool { return s.covers(token, e) }); i >= 0 {
		return skips[i], nil
	}
	return Skip{}, e
}

// SkipStore keeps skips where every instance finds them. *kafka.Store implements it.
type SkipStore interface {
	LoadSkips(ctx context.Context, from int64) (value []byte, next int64, err error)
	WriteSkips(ctx context.Context, value []byte) error
}

// maxSkips limits the stored list. Earlier skips stay in it, because one source transaction may need several.
const maxSkips = 1000

// Skips is what a process has read from a SkipStore. The zero value is ready to use.
type Skips struct {
	list []Skip
	next int64
}

// Decide is like SkipOrWait, with the skips of store.
func (s *Skips) Decide(ctx context.Context, store SkipStore, event extras.FailedEvent) error {
	_, err := s.find(ctx, store, event)
	return err
}

func (s *Skips) find(ctx context.Context, store SkipStore, event extras.FailedEvent) (Skip, error) {
	if skip, err := find(event, s.list); err == nil {
		return skip, nil
	}
	if err := s.load(ctx, store); err != nil {
		return Skip{}, err
	}
	return find(event, s.list)
}

func (s *Skips) load(ctx context.Context, store SkipStore) error {
	value, next, err := store.LoadSkips(ctx, s.next)
	if err != nil {
		return fmt.Errorf("read the skipped events: %w", err)
	}
	if value != nil {
		var list []Skip
		if err := json.Unmarshal(value, &list); err != nil {
			return fmt.Errorf("read the record with the key skips in the checkpoint topic: %w; "+
				"remove it with a record that has this key and a null value", err)
		}
		s.list = list
	}
	s.next = next
	return nil
}

// AddSkip adds a skip to those of store.
func AddSkip(ctx context.Context, store SkipStore, skip Skip) error {
	var s Skips
	if err := s.load(ctx, store); err != nil {
		return err
	}
	value, err := json.Marshal(append(s.list[max(len(s.list)+1-maxSkips, 0):], skip))
	if err != nil {
		return fmt.Errorf("encode the skipped events: %w", err)
	}
	return store.WriteSkips(ctx, value)
}
