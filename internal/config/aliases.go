package config

import (
	"slices"

	"go.yaml.in/yaml/v3"
)

// maxNodes limits the document after its aliases are replaced. A few lines of aliases can stand for billions of values.
const maxNodes = 1_000_000

// nodeBytes is the length of text that counts as one more node. The decoder copies a value for each of its aliases, and
// a key for each value below it.
const nodeBytes = 64

// aliases replaces the aliases and merge keys of a document with what they refer to.
type aliases struct {
	sizes map[*yaml.Node]int // of the nodes that had an anchor, with their descendants
}

// resolveAliases changes root in place. It removes the anchors that an alias uses, and those of lists and mappings.
// The others stay, to be reported: in "password: &a b", the user did not mean an anchor.
func (d *decoder) resolveAliases(root *yaml.Node) bool {
	if size := (aliases{sizes: map[*yaml.Node]int{}}).resolve(root); size < maxNodes {
		d.seen = make(map[string]location, size/2) // a key and its value are two nodes
		return true
	}
	d.problems.add(Problem{
		Reason: "an alias refers to a value that contains it, or the file stands for too many values",
		Remedy: "write such a value out, or cover similar tables with patterns",
	})
	return false
}

// resolve returns the size of n, at most maxNodes.
func (a aliases) resolve(n *yaml.Node) int {
	if size, seen := a.sizes[n]; seen {
		return size
	}
	isShared := n.Anchor != "" // its aliases come later, so none has removed it yet
	if isShared {
		a.sizes[n] = maxNodes // seen only by a cycle
	}
	size := 1 + len(n.Value)/nodeBytes
	for i, child := range n.Content {
		if child.Kind == yaml.AliasNode {
			child = child.Alias
			n.Content[i], child.Anchor = child, ""
		}
		copies := 1
		if isValue := n.Kind == yaml.MappingNode && i%2 == 1; isValue {
			copies += len(n.Content[i-1].Value) / nodeBytes
		}
		size = min(size+copies*a.resolve(child), maxNodes)
	}
	if n.Kind != yaml.ScalarNode {
		n.Anchor = ""
	}
	if n.Kind == yaml.MappingNode && size < maxNodes && slices.ContainsFunc(n.Content, isMergeKey) {
		merge(n)
	}
	if isShared {
		a.sizes[n] = size
	}
	return size
}

func isMergeKey(n *yaml.Node) bool { return n.Tag == "!!merge" }

// merge replaces each << of a mapping with the entries of its mappings. The mapping's own keys win, then the first.
func merge(n *yaml.Node) {
	var own, merged []*yaml.Node
	keys := map[string]bool{}
	for entry := range slices.Chunk(n.Content, 2) {
		from := entry[1:]
		if entry[1].Kind == yaml.SequenceNode {
			from = entry[1].Content
		}
		notMapping := func(m *yaml.Node) bool { return m.Kind != yaml.MappingNode }
		if !isMergeKey(entry[0]) || slices.ContainsFunc(from, notMapping) {
			own, keys[entry[0].Value] = append(own, entry...), true
			continue
		}
		for _, m := range from {
			merged = append(merged, m.Content...)
		}
	}
	for entry := range slices.Chunk(merged, 2) {
		if !keys[entry[0].Value] {
			own, keys[entry[0].Value] = append(own, entry...), true
		}
	}
	n.Content = own
}
