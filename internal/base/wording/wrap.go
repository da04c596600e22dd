package wording

import (
	"regexp"
	"slices"
	"strings"
)

// This file breaks the long lines of messages, and of scripts for an administrator. It changes only white space.

// LineWidth is the limit for a line. Only a single word, name or string can exceed it.
const LineWidth = 120

// shortest is the length below which a line is not broken for the sake of a better place.
const shortest = 40

// sqlWord matches a line break, or a word with the spaces before it. Strings, quoted names and comments are not split.
var sqlWord = regexp.MustCompile(`(?s) *\n| *(?:--[^\n]*|\bE'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|[^ \n])+`)

// WrapSQL breaks long lines between words. It takes what is in dollar quotes for code, so it is only for walrelay's own
// statements, in which a user's text is a quoted name or string.
func WrapSQL(sql string) string {
	var lines, words []string
	for _, word := range sqlWord.FindAllString(sql+"\n", -1) {
		if strings.TrimLeft(word, " ") == "\n" {
			lines, words = append(lines, fill(words, LineWidth-len(";"), sqlRank)), nil
		} else {
			words = append(words, word)
		}
	}
	return strings.Join(lines, "\n")
}

// OneLine joins the lines of a statement that is fit for SQL and has no comments.
func OneLine(sql string) string {
	var words []string
	for _, word := range sqlWord.FindAllString(sql, -1) {
		if word = strings.Trim(word, " \n"); word != "" {
			words = append(words, word)
		}
	}
	return strings.Join(words, " ")
}

var textWord = regexp.MustCompile(` *[^ ]+`)

// Wrap breaks the lines that are longer than width, if possible after a clause.
func Wrap(text string, width int) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = fill(textWord.FindAllString(line, -1), width, textRank)
	}
	return strings.Join(lines, "\n")
}

const (
	codeStart = `walrelay(?: [a-z]+){1,2} -|kafka-[a-z-]+\.sh |patronictl |\{|` +
		`(?:ALTER|BEGIN|COMMENT|CREATE|DELETE FROM|DO|DROP|GRANT|SELECT|UPDATE \S+(?: t)? SET);? `
	restOfClause = `(?:'[^']*'|"[^"]*"|; [A-Z]|[^;])*;?`
)

// proseWord matches a word with the spaces before it. What may be a command stays whole, because half of one can do
// harm. It also stays with the word before it, so that it is not presented as one.
var proseWord = regexp.MustCompile(` *(?:[^ ]+ +)??(?:fix: +)*(?:` + codeStart + `)` + restOfClause +
	`| *(?:"[^"]*"|[^ ])+`)

// WrapProse returns text after a label, as lines that are all indented as far. It fills them to width, unless that
// is 0.
func WrapProse(label, text string, width int) string {
	lines, anywhere := strings.Split(text, "\n"), func(_, _ string) int { return 0 }
	for i, line := range lines {
		if width > 0 {
			filled := fill(proseWord.FindAllString(line, -1), max(width-len(label), shortest), anywhere)
			lines[i] = strings.ReplaceAll(filled, "\n  ", "\n") // a deeper indentation would look like a command
		}
	}
	return label + strings.ReplaceAll(strings.Join(lines, "\n"), "\n", "\n"+strings.Repeat(" ", len(label))) + "\n"
}

// fill joins words, and breaks each long line at the last of its places with the highest rank.
func fill(words []string, width int, rank func(before, after string) int) string {
	if len(words) == 0 {
		return ""
	}
	indent := strings.TrimSuffix(words[0], strings.TrimLeft(words[0], " ")) + "  "
	var lines []string
	for {
		n := firstLine(words, width, rank)
		lines, words = append(lines, strings.Join(words[:n], "")), words[n:]
		if len(words) == 0 {
			return strings.Join(lines, "\n")
		}
		words[0] = indent + strings.TrimLeft(words[0], " ")
	}
}

// firstLine returns how many words the first line gets.
func firstLine(words []string, width int, rank func(before, after string) int) int {
	n, best, length := 1, 0, len(words[0])
	for i := 1; i < len(words); i++ {
		r := 0
		if length >= shortest {
			r = rank(words[i-1], strings.TrimLeft(words[i], " "))
		}
		if r >= best {
			n, best = i, r
		}
		if length += len(words[i]); length > width {
			return n
		}
	}
	return len(words)
}

func sqlRank(before, after string) int {
	switch {
	case after == "EXCEPTION":
		return 4
	case strings.HasSuffix(before, ";"):
		return 3
	case slices.Contains([]string{"AND", "EXECUTE", "INTO", "LANGUAGE", "WHERE", "WITH"}, after):
		return 2
	case strings.HasSuffix(before, ","):
		return 1
	}
	return 0
}

func textRank(before, _ string) int {
	switch before[len(before)-1] {
	case ';', '.':
		return 2
	case ',', ':':
		return 1
	}
	return 0
}
