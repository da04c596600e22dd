package find

import (
	"context"
	"encoding/json"
	"iter"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

// letters is the search in the dead-letter topic.
type letters struct {
	*search
	receipts map[letterID]string
}

type letterID struct {
	partition int32
	offset    string
}

func (f *finder) newLetters(isLetter func(*kgo.Record) bool) *letters {
	l := &letters{receipts: map[letterID]string{}}
	own := undelivered.Letters{Options: f.o.Router, Producers: f.cp.Producers}
	var topics []string
	if topic := f.o.Router.DeadLetterTopic; topic != "" {
		topics = append(topics, topic)
	}
	l.search = f.newSearch(topics, func(r *kgo.Record) (bool, error) {
		if receipt := fold.Header(r, "receipt"); receipt != nil {
			l.receipts[letterID{r.Partition, string(fold.Member(r.Value, `"offset"`))}] = string(receipt)
			return false, nil
		}
		return own.IsOwn(r) && isLetter(r), nil
	})
	return l
}

// read continues the search for about as many bytes.
func (l *letters) read(ctx context.Context, awaitOpen bool, bytes int64) error {
	if err := l.list(ctx, awaitOpen); err != nil {
		return err
	}
	until := l.budget.used + bytes
	return l.run(ctx, func(bool) (bool, error) { return l.budget.used >= until, nil })
}

// shown returns the letters, newest first. An error can quote a value, so it is shown only if the letter has no
// column that hides may be true for.
func (l *letters) shown(hides func(column string) bool) []Letter {
	list := []Letter{}
	for _, r := range slices.Backward(l.found()) {
		letter := Letter{
			Place: placeOf(r), Reason: text(r.Value, `"reason"`), Error: text(r.Value, `"error"`),
			Receipt: l.receipts[letterID{r.Partition, strconv.FormatInt(r.Offset, 10)}],
		}
		for _, section := range []string{`"row"`, `"old"`} {
			for name := range members(fold.Member(r.Value, section)) {
				if hides(name) {
					letter.Error = ""
				}
			}
		}
		list = append(list, letter)
	}
	return list[:min(len(list), max(l.wanted, shownLetters))]
}

// shownLetters is how many dead letters are listed, unless more records are asked for.
const shownLetters = 5

// text returns the text of an object's member.
func text(object []byte, name string) string { return unquote(fold.Member(object, name)) }

func unquote(value []byte) (text string) {
	if json.Unmarshal(value, &text) != nil {
		return "" // no string
	}
	return text
}

// members iterates over the names and values of a JSON object. Anything else has none.
func members(object []byte) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		m := fold.Object(object)
		for name, value, ok := m.Next(); ok && yield(unquote(name), value); {
			name, value, ok = m.Next()
		}
	}
}
