package router

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"strconv"
	"unicode/utf8"

	"github.com/walrelay/walrelay/internal/base/memlimit"
	"github.com/walrelay/walrelay/replication"
)

// deadLetter describes a change that could not be delivered. It is encoded by hand, because encoding/json can
// neither fit a size limit nor preserve invalid UTF-8.
type deadLetter struct {
	Reason string // one of the Reason constants; also in the header "reason"
	Error  string // human-readable cause
	// Table is schema.table, "" for a logical message.
	Table string
	// Position is the value of the header "position" (checkpoint.AppendHeader).
	Position []byte
	// Change is the change itself. It is only read.
	Change *replication.Change
	// Text writes a message's content as text instead of base64. It is set for outbox messages.
	Text bool
	// Columns, if not nil, determines which columns are masked or excluded.
	Columns []columnPlan
}

// minDeadLetterLimit is the smallest limit that appendDeadLetter honours. No usable topic has a smaller
// max.message.bytes, and less is not enough to identify the change.
const minDeadLetterLimit = 1024

// appendDeadLetter appends the dead letter's value to dst. It is one JSON object of at most max(limit,
// minDeadLetterLimit) bytes, for any row. whole is true if the row was not truncated.
//
//	{"reason":"oversize","error":"…","table":"public.t","position":"…","op":"c",
//	 "row":{"id":"2","v":"c4ca4238…"},
//	 "truncated":true,"cut":[{"in":"row","name":"v","size":2097152,"sha256":"…"}]}
//
// Contents:
//
//   - "row" has each column's text as PostgreSQL sent it, or null. For a delete it is the old row.
//   - An update also has "old", if PostgreSQL sent it.
//   - Unchanged TOAST values and excluded columns are omitted. Masked columns are masked.
//   - A partly hidden value is the JSON of its visible part. It is omitted if it cannot be parsed.
//   - A logical message has a null "table", and "message" {prefix, transactional, content} instead of "row". The
//     content is base64, or text for an outbox message.
//
// If the row does not fit:
//
//  1. Values are truncated at a character boundary, longest first. "cut" lists each with its full size in bytes and
//     its SHA-256, and "truncated" is true.
//  2. If that is not enough (1,600 columns), the last columns are dropped and counted in "omitted_columns".
//
// Invalid UTF-8 bytes are written as \xHH, also in the error. Such a value has its backslashes doubled and is
// listed in "escaped". It can then be restored, and is distinct from the literal text \xHH.
func appendDeadLetter(dst []byte, d *deadLetter, limit int) (out []byte, whole bool) {
	limit = max(limit, minDeadLetterLimit)
	head, headCut := d.appendHead(nil, max(minDeadError, min(limit/4, maxDeadError)))
	l := deadLetterLayout{head: head, items: d.items(), headCut: headCut}
	l.kept = len(l.items)
	l.fit(limit)
	whole = l.kept == len(l.items)
	for i := range l.items {
		whole = whole && !l.items[i].isCut(l.maxValue)
	}
	return l.appendTo(dst), whole
}

// Maximum encoded sizes of the fields before the row. With the surrounding JSON they stay below minDeadLetterLimit,
// so a dead letter without columns always fits.
const (
	maxDeadReason   = 32
	minDeadError    = 400
	maxDeadError    = 4096 // but at most a quarter of the limit
	maxDeadTable    = 200
	maxDeadPosition = 48
)

// appendHead appends everything before the row, including the opening brace. It reports whether a field was
// truncated. The error is limited to maxError bytes.
func (d *deadLetter) appendHead(dst []byte, maxError int) (out []byte, cut bool) {
	field := func(name, text string, maxLen int) {
		dst = append(dst, name...)
		var c bool
		dst, c = appendDeadString(dst, []byte(text), false, maxLen)
		cut = cut || c
	}
	field(`{"reason":`, d.Reason, maxDeadReason)
	field(`,"error":`, d.Error, maxError)
	if d.Table == "" {
		dst = append(dst, `,"table":null`...)
	} else {
		field(`,"table":`, d.Table, maxDeadTable)
	}
	if len(d.Position) == 0 {
		dst = append(dst, `,"position":null`...)
	} else {
		field(`,"position":`, string(d.Position), maxDeadPosition)
	}
	dst = append(dst, `,"op":"`...)
	dst = append(dst, byte(d.Change.Op), '"')
	return dst, cut
}

// deadItem is one value of the row, of the old row or of the message.
type deadItem struct {
	section string // "row", "old" or "message"
	name    []byte // encoded, with its quotes and the colon
	null    bool
	plain   bool // value is JSON already (transactional)
	base64  bool
	escape  bool // holds bytes that are not UTF-8
	value   []byte
	size    int // full JSON size of value, without quotes
	// huge, if not nil, describes the value that value is the beginning of.
	huge *memlimit.Cut
}

// items lists the values in the order in which they are written.
func (d *deadLetter) items() []deadItem {
	c := d.Change
	if c.Op == replication.OpMessage {
		transactional := "false"
		if c.Message.Transactional {
			transactional = "true"
		}
		prefix := newDeadItem("message", "prefix", []byte(c.Message.Prefix))
		kind := deadItem{
			section: "message", name: []byte(`"transactional":`), plain: true, value: []byte(transactional),
			size: len(transactional),
		}
		if d.Text {
			return []deadItem{prefix, kind, newDeadItem("message", "text", c.Message.Content)}
		}
		content := deadItem{section: "message", name: []byte(`"content":`), base64: true}
		content.setValue(c.Message.Content)
		content.size = base64.StdEncoding.EncodedLen(len(content.value))
		return []deadItem{prefix, kind, content}
	}
	var items []deadItem
	add := func(section string, row replication.Tuple, keyOnly bool) {
		for i, v := range row {
			// A row that does not match its relation may be why this is a dead letter.
			name := "column " + strconv.Itoa(i+1)
			if c.Relation != nil && i < len(c.Relation.Columns) {
				name = c.Relation.Columns[i].Name
				if keyOnly && !c.Relation.Columns[i].Identity {
					continue
				}
			}
			text, null := v.Text, v.Kind == replication.ValueNull
			if i < len(d.Columns) {
				hidden := d.Columns[i].mask != nil || d.Columns[i].redacted != nil
				if d.Columns[i].excluded || hidden && memlimit.IsCut(text) {
					continue
				}
				if mask := d.Columns[i].mask; mask != nil && v.Kind == replication.ValueText {
					text, null = mask.AppendText(nil, v.Text)
				}
				if shown := d.Columns[i].redacted; shown != nil && v.Kind == replication.ValueText {
					var err error
					if text, err = shown(nil, v.Text); err != nil {
						continue // omit the value; the dead letter's error explains why
					}
				}
			}
			switch {
			case v.Kind == replication.ValueUnchanged:
			case !null:
				items = append(items, newDeadItem(section, name, text))
			default:
				it := newDeadItem(section, name, nil)
				it.null, it.size = true, len("null")
				items = append(items, it)
			}
		}
	}
	if len(c.New) > 0 {
		add("row", c.New, false)
		add("old", c.Old, c.OldIsKey)
	} else {
		add("row", c.Old, c.OldIsKey)
	}
	return items
}

// newDeadItem measures a text value without encoding it.
func newDeadItem(section, name string, value []byte) deadItem {
	key, _ := appendDeadString(nil, []byte(name), false, -1)
	it := deadItem{section: section, name: append(key, ':')}
	it.setValue(value)
	it.escape = !utf8.Valid(it.value)
	it.size = deadStringSize(it.value, it.escape)
	return it
}

func (it *deadItem) setValue(value []byte) {
	if it.value = value; memlimit.IsCut(value) {
		it.huge = new(memlimit.ParseCut(value))
		it.value = it.huge.Prefix
	}
}

// isCut reports whether the value must be truncated to fit maxLen bytes.
func (it *deadItem) isCut(maxLen int) bool {
	return !it.null && !it.plain && (it.size > maxLen || it.huge != nil)
}

// deadLetterLayout is the part of the row that a dead letter includes: the first kept items, each limited to
// maxValue bytes.
type deadLetterLayout struct {
	head     []byte
	headCut  bool
	items    []deadItem
	kept     int
	maxValue int
}

// fit chooses kept and maxValue so that the dead letter has at most limit bytes.
//
// The size is not monotonic in maxValue, because each truncated value adds an entry to "cut". So every candidate is
// measured. Halving finds one that fits, and a binary search then increases it.
func (l *deadLetterLayout) fit(limit int) {
	l.maxValue = 0
	for i := range l.items {
		l.maxValue = max(l.maxValue, l.items[i].size)
	}
	if l.size() <= limit {
		return
	}
	tooMuch := min(l.maxValue, limit) + 1
	for l.maxValue = tooMuch / 2; l.size() > limit; l.maxValue /= 2 {
		if l.maxValue == 0 {
			l.dropColumns(limit)
			return
		}
		tooMuch = l.maxValue
	}
	fits := l.maxValue
	for fits+1 < tooMuch {
		l.maxValue = (fits + tooMuch) / 2
		if l.size() <= limit {
			fits = l.maxValue
		} else {
			tooMuch = l.maxValue
		}
	}
	l.maxValue = fits
}

// dropColumns keeps as many leading columns as fit with their values cut short.
func (l *deadLetterLayout) dropColumns(limit int) {
	const short = 32 // enough to recognise a key by
	l.maxValue = short
	fits, tooMany := 0, l.kept
	for fits+1 < tooMany {
		l.kept = (fits + tooMany) / 2
		if l.size() <= limit {
			fits = l.kept
		} else {
			tooMany = l.kept
		}
	}
	l.kept = fits
}

// size returns an upper bound for the encoded size, without encoding.
func (l *deadLetterLayout) size() int {
	const (
		sections = len(`,"message":null,"row":{},"old":{}`)
		tail     = len(`,"truncated":true,"cut":[],"escaped":[],"omitted_columns":1234567890}`)
		value    = len(`"",`)
		cut      = len(`{"in":"message","name":,"size":1234567890123456789,"sha256":""},`) + 2*sha256.Size
		escaped  = len(`{"in":"message","name":},`)
	)
	n := len(l.head) + sections + tail
	for i := range l.items[:l.kept] {
		it := &l.items[i]
		n += len(it.name) + value
		if it.isCut(l.maxValue) {
			n += l.maxValue + len(it.name) + cut
		} else {
			n += it.size
		}
		if it.escape {
			n += len(it.name) + escaped
		}
	}
	return n
}

// appendTo appends the letter as laid out.
func (l *deadLetterLayout) appendTo(dst []byte) []byte {
	dst = append(dst, l.head...)
	items := l.items[:l.kept]
	section := ""
	for i := range items {
		it := &items[i]
		if it.section != section {
			if section != "" {
				dst = append(dst, '}')
			}
			section = it.section
			dst = append(dst, `,"`...)
			dst = append(append(dst, section...), `":{`...)
		} else {
			dst = append(dst, ',')
		}
		dst = append(dst, it.name...)
		dst = it.appendValue(dst, l.maxValue)
	}
	if section == "" {
		dst = append(dst, `,"row":null`...)
	} else {
		dst = append(dst, '}')
	}
	dst = l.appendCut(dst, items)
	dst = l.appendEscaped(dst, items)
	if n := len(l.items) - l.kept; n > 0 {
		dst = append(dst, `,"omitted_columns":`...)
		dst = strconv.AppendInt(dst, int64(n), 10)
	}
	return append(dst, '}')
}

// appendCut appends the list of truncated values.
func (l *deadLetterLayout) appendCut(dst []byte, items []deadItem) []byte {
	var list []byte
	for i := range items {
		it := &items[i]
		if !it.isCut(l.maxValue) {
			continue
		}
		list = it.appendReference(list)
		whole := it.huge
		if whole == nil {
			whole = &memlimit.Cut{Size: len(it.value), SHA256: sha256.Sum256(it.value)}
		}
		list = append(list, `,"size":`...)
		list = strconv.AppendInt(list, int64(whole.Size), 10)
		list = append(list, `,"sha256":"`...)
		list = hex.AppendEncode(list, whole.SHA256[:])
		list = append(list, `"}`...)
	}
	if list == nil && !l.headCut && l.kept == len(l.items) {
		return dst
	}
	dst = append(dst, `,"truncated":true,"cut":[`...)
	return append(append(dst, list...), ']')
}

// appendEscaped appends the list of values with invalid UTF-8.
func (l *deadLetterLayout) appendEscaped(dst []byte, items []deadItem) []byte {
	var list []byte
	for i := range items {
		if items[i].escape {
			list = append(items[i].appendReference(list), '}')
		}
	}
	if list == nil {
		return dst
	}
	dst = append(dst, `,"escaped":[`...)
	return append(append(dst, list...), ']')
}

// appendReference appends the start of a list entry that identifies the item.
func (it *deadItem) appendReference(list []byte) []byte {
	if len(list) > 0 {
		list = append(list, ',')
	}
	list = append(list, `{"in":"`...)
	list = append(list, it.section...)
	list = append(list, `","name":`...)
	return append(list, it.name[:len(it.name)-1]...)
}

// appendValue appends the value as JSON, truncated to maxLen bytes.
func (it *deadItem) appendValue(dst []byte, maxLen int) []byte {
	switch {
	case it.null:
		return append(dst, "null"...)
	case it.plain:
		return append(dst, it.value...)
	case it.base64:
		value := it.value
		if it.size > maxLen {
			value = value[:maxLen/4*3] // whole groups, so that it decodes
		}
		dst = append(dst, '"')
		dst = base64.StdEncoding.AppendEncode(dst, value)
		return append(dst, '"')
	}
	if !it.isCut(maxLen) {
		maxLen = -1
	}
	dst, _ = appendDeadString(dst, it.value, it.escape, maxLen)
	return dst
}

// appendDeadString appends text as a JSON string with at most maxLen bytes between the quotes (no limit if
// negative). It reports whether text was truncated. Invalid UTF-8 becomes \xHH. If escape is set, backslashes are
// doubled.
func appendDeadString(dst, text []byte, escape bool, maxLen int) (out []byte, cut bool) {
	dst = append(dst, '"')
	start := len(dst)
	for len(text) > 0 {
		before := len(dst)
		var n int
		dst, n = appendDeadRune(dst, text, escape)
		if maxLen >= 0 && len(dst)-start > maxLen {
			return append(dst[:before], '"'), true
		}
		text = text[n:]
	}
	return append(dst, '"'), false
}

// deadStringSize returns the number of bytes that appendDeadString writes between the quotes.
func deadStringSize(text []byte, escape bool) int {
	var buf [16]byte
	size := 0
	for len(text) > 0 {
		if c := text[0]; c >= ' ' && c < utf8.RuneSelf && c != '"' && c != '\\' {
			size++
			text = text[1:]
			continue
		}
		out, n := appendDeadRune(buf[:0], text, escape)
		size += len(out)
		text = text[n:]
	}
	return size
}

// appendDeadRune appends the first character of text, escaped for JSON, and returns its length in text.
func appendDeadRune(dst, text []byte, escape bool) (out []byte, n int) {
	const digits = "0123456789abcdef"
	switch c := text[0]; {
	case c == '\\' && escape:
		return append(dst, `\\\\`...), 1
	case c == '"', c == '\\':
		return append(dst, '\\', c), 1
	case c == '\n':
		return append(dst, '\\', 'n'), 1
	case c < ' ':
		return append(dst, '\\', 'u', '0', '0', digits[c>>4], digits[c&15]), 1
	case c < utf8.RuneSelf:
		return append(dst, c), 1
	}
	if r, n := utf8.DecodeRune(text); r != utf8.RuneError || n > 1 {
		return append(dst, text[:n]...), n
	}
	return append(dst, '\\', '\\', 'x', digits[text[0]>>4], digits[text[0]&15]), 1
}
