package config

import (
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// lineBreak matches what the parser counts as the end of a line.
var lineBreak = regexp.MustCompile(`\r\n|[\r\n\x{85}\x{2028}\x{2029}]`)

// restoreBareTags gives a node its tag back if that is a lone "!". The parser drops such a tag without a trace, so
// "- ! public.salaries" would select the table. But a node's position is that of its tag, or of an anchor before it.
func restoreBareTags(root *yaml.Node, data []byte) {
	lines := map[int][]rune{}
	for i, line := range lineBreak.Split(string(data), -1) {
		if strings.Contains(line, "!") {
			lines[i+1] = []rune(line)
		}
	}
	var visit func(n *yaml.Node)
	visit = func(n *yaml.Node) {
		line := lines[n.Line]
		if n.Style&yaml.TaggedStyle == 0 && hasBareTag(line[min(max(n.Column-1, 0), len(line)):], n.Anchor) {
			n.Tag, n.Style = "!", n.Style|yaml.TaggedStyle
		}
		for _, child := range n.Content {
			visit(child)
		}
	}
	visit(root)
}

// hasBareTag reports whether the text of a node begins with a lone "!", apart from its anchor.
func hasBareTag(text []rune, anchor string) bool {
	isBlank := func(r rune) bool { return r == ' ' || r == '\t' }
	if anchor != "" && len(text) > len(anchor) && text[0] == '&' {
		text = text[1+len(anchor):]
		for len(text) > 0 && isBlank(text[0]) {
			text = text[1:]
		}
	}
	return len(text) > 0 && text[0] == '!' && (len(text) == 1 || isBlank(text[1]))
}

// hasCustomTag reports whether a node has a tag that the decoder would ignore.
func hasCustomTag(n *yaml.Node) bool {
	return n.Style&yaml.TaggedStyle != 0 && !slices.Contains([]string{"!!str", "!!int", "!!bool"}, n.Tag)
}
