package demo

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
	"unicode"

	"golang.org/x/text/width"
)

// defaultWidth is the line width if the output is not a terminal. It fits every record of the shop.
const defaultWidth = 150

// ANSI sequences. Colors are used only if Screen.color is set.
const (
	ansiReset  = "\x1b[0m"
	ansiBold   = "\x1b[1m"
	ansiDim    = "\x1b[2m"
	ansiRed    = "\x1b[31m"
	ansiGreen  = "\x1b[32m"
	ansiYellow = "\x1b[33m"
	ansiCyan   = "\x1b[36m"
	ansiUp     = "\x1b[A"
	ansiClear  = "\r\x1b[K" // move to the start of the line and clear it
)

// Screen prints the demo's output. If live is set, it redraws a footer below the last line. All methods are safe
// for concurrent use.
type Screen struct {
	mu     sync.Mutex
	w      io.Writer
	width  func() int
	color  bool
	live   bool
	footer string
}

// NewScreen returns a Screen that writes to w. columns returns the terminal width and is called for each line,
// because windows can be resized. It is nil if w is not a terminal, which disables the footer.
func NewScreen(w io.Writer, columns func() int, color bool) *Screen {
	s := &Screen{w: w, width: columns, color: color, live: columns != nil}
	if columns == nil {
		s.width = func() int { return defaultWidth }
	}
	return s
}

// Line prints one line as it is.
func (s *Screen) Line(text string) { s.print("", text) }

// Note prints a line about what the demo itself or the shop did.
func (s *Screen) Note(text string) { s.print(ansiYellow, "  ~ "+clean(text)) }

// Warn prints a problem.
func (s *Screen) Warn(text string) { s.print(ansiBold+ansiRed, "  ! "+clean(text)) }

// Heading prints a line in bold.
func (s *Screen) Heading(text string) { s.print(ansiBold, text) }

// Event prints a record on one line, followed by problem if it is not empty.
func (s *Screen) Event(e *Event, problem string) {
	color := ""
	switch {
	case e.Kind == KindEvent:
		color = ansiBold + ansiCyan
	case e.Tombstone:
		color = ansiDim
	}
	s.print(color, FormatEvent(e, s.width()))
	if problem != "" {
		s.Warn(problem)
	}
}

// Footer replaces the last lines on a terminal; elsewhere it does nothing.
func (s *Screen) Footer(lines ...string) {
	if !s.live {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	erase, fitted := s.eraseFooter(), make([]string, len(lines))
	for i, line := range lines {
		fitted[i] = fit(line, s.width()-1) // a full last column would wrap
	}
	s.footer = strings.Join(fitted, "\n")
	fmt.Fprint(s.w, erase, s.paint(ansiGreen, s.footer))
}

// eraseFooter returns the sequence that clears the footer and moves to its start.
func (s *Screen) eraseFooter() string {
	return ansiClear + strings.Repeat(ansiUp+ansiClear, strings.Count(s.footer, "\n"))
}

// EndFooter removes the footer.
func (s *Screen) EndFooter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.footer != "" {
		_, _ = io.WriteString(s.w, s.eraseFooter())
		s.footer = ""
	}
}

// print writes one line. It ignores write errors such as a closed pipe, which could not be shown.
func (s *Screen) print(color, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	line := s.paint(color, text) + "\n"
	if s.footer != "" {
		line = s.eraseFooter() + line + s.paint(ansiGreen, s.footer)
	}
	_, _ = io.WriteString(s.w, line)
}

func (s *Screen) paint(color, text string) string {
	if !s.color || color == "" {
		return text
	}
	return color + text + ansiReset
}

// Widths of a line's columns, in terminal cells.
const (
	opWidth      = 16 // the longest event type of the shop
	keyWidth     = 10
	latencyWidth = 9
	topicWidth   = 24 // shop.public.order_items and a space
	minTopic     = 11 // order_items
	minDetail    = 24
)

// FormatEvent formats a record as one line of at most total cells: a mark for its kind, the topic, op or event
// type, key, detail, and the latency from commit to consumer. If space is short, it shortens the topic first, down
// to the table name, and then the detail.
func FormatEvent(e *Event, total int) string {
	mark, op := "  ", opName(e)
	if e.Kind == KindEvent {
		mark = "● "
	}
	latency := ""
	if !e.Committed.IsZero() {
		latency = formatLatency(e.Arrived.Sub(e.Committed))
	}
	topic := topicWidth
	fixed := 2 + opWidth + 1 + keyWidth + 1 + 1 + latencyWidth
	if rest := total - fixed - (topic + 1); rest < minDetail {
		topic = max(minTopic, topic-(minDetail-rest))
	}
	line := mark + pad(fitTopic(clean(e.Topic), topic), topic) + " "
	detail := max(0, total-fixed-(topic+1))
	line += pad(fit(op, opWidth), opWidth) + " " + pad(fit(clean(e.ShortKey()), keyWidth), keyWidth) + " "
	line += pad(fit(clean(e.Detail()), detail), detail) + " " + padLeft(latency, latencyWidth)
	return strings.TrimRight(line, " ")
}

// opName spells out the operation, because the letter alone means little to a new user.
func opName(e *Event) string {
	if e.Kind == KindEvent {
		return clean(e.Type)
	}
	if e.Tombstone {
		return "-"
	}
	names := map[string]string{
		"c": "c insert", "u": "u update", "d": "d delete", "t": "t truncate", "r": "r read", "m": "m message",
	}
	return cmp.Or(names[e.Op], clean(e.Op))
}

// formatLatency formats d in milliseconds, or in seconds from 10 s on. d is negative only if the clock was changed:
// both times come from one machine, and commit times are rounded down.
func formatLatency(d time.Duration) string {
	if d >= 10*time.Second {
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return fmt.Sprintf("%d ms", d.Milliseconds())
}

// clean makes text safe for one terminal line. Rows may contain anything, including escape sequences.
func clean(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n' || r == '\t' || r == '\r':
			return ' '
		case !unicode.IsPrint(r):
			return '·'
		}
		return r
	}, text)
}

// cells returns the width of text in terminal columns.
func cells(text string) int {
	n := 0
	for _, r := range text {
		n += runeCells(r)
	}
	return n
}

func runeCells(r rune) int {
	if unicode.Is(unicode.Mn, r) {
		return 0 // a combining mark
	}
	switch width.LookupRune(r).Kind() {
	case width.EastAsianWide, width.EastAsianFullwidth:
		return 2
	default:
		return 1
	}
}

// fit truncates text to n cells, ending in an ellipsis if it was longer.
func fit(text string, n int) string {
	if cells(text) <= n {
		return text
	}
	var b strings.Builder
	used := 0
	for _, r := range text {
		if used+runeCells(r) > n-1 {
			break
		}
		used += runeCells(r)
		b.WriteRune(r)
	}
	if n > 0 {
		b.WriteString("…")
	}
	return b.String()
}

// fitTopic shortens a topic by removing leading parts, because the end is the most informative: shop.public.orders,
// public.orders, orders.
func fitTopic(topic string, n int) string {
	for cells(topic) > n {
		_, rest, ok := strings.Cut(topic, ".")
		if !ok {
			break
		}
		topic = rest
	}
	return fit(topic, n)
}

func pad(text string, n int) string {
	return text + strings.Repeat(" ", max(0, n-cells(text)))
}

func padLeft(text string, n int) string {
	return strings.Repeat(" ", max(0, n-cells(text))) + text
}
