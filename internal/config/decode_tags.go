package config

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// lineEnds replaces what the parser counts as the end of a line.
var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u0085", "\n", "\u2028", "\n", "\u2029", "\n")

// restoreBareTags gives a node its tag back if that is a lone "!". The parser drops such a tag without a trace, so
// "- ! public.salaries" would select the table. But a node's position is that of its tag, or of an anchor before it.
func restoreBareTags(root *yaml.Node, data []byte) {
	lines := map[int][]rune{}
	number := 0
	for line := range strings.SplitSeq(lineEnds.Replace(string(data)), "\n") {
		if number++; strings.Contains(line, "!") {
			lines[number] = []rune(line)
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
