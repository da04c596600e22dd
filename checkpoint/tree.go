package checkpoint

import (
	"errors"
	"fmt"
	"strconv"
)

// Tree holds the leaves and intermediate tables of a partitioned table, by OID, as of the last catalog poll.
// ATTACH, DETACH and TRUNCATE below the root are not in the stream. They are detected by comparing the catalog with
// the Tree, also across restarts.
type Tree map[uint32]Part

// Part is a table below the root of a Tree.
type Part struct {
	Name string // schema.table, for display
	// Link is the 32-bit xid that attached it to its parent. It changes if the table is detached and attached
	// again.
	Link uint32
	// File is the relfilenode, which TRUNCATE replaces; 0 for a table that is itself partitioned.
	File uint32
	// Space is the tablespace of the file; 0 for the database's.
	Space uint32
	// Truncated is the 32-bit xid of the last truncate of the root that the stream has sent since File was read, or
	// 0.
	Truncated uint32
	// Empty means that the file had no pages at a poll, and that the stream has sent no row of it since.
	Empty bool
	// Detached marks a former partition that still exists. The root's hidden columns stay hidden in it. All other
	// fields except Name are then 0.
	Detached bool
}

// appendTree appends the parts of a tree by OID, or null for a removed tree.
func appendTree(dst []byte, tree Tree) []byte {
	if tree == nil {
		return append(dst, "null"...)
	}
	return appendMap(dst, tree, appendOID, appendPart)
}

func appendPart(dst []byte, p Part) []byte {
	dst = append(dst, '{')
	dst = field(dst, "name", p.Name, appendText)
	dst = field(dst, "link", p.Link, appendNumber)
	dst = optional(dst, "file", p.File, appendNumber)
	dst = optional(dst, "space", p.Space, appendNumber)
	dst = optional(dst, "truncated", p.Truncated, appendNumber)
	dst = optional(dst, "empty", p.Empty, strconv.AppendBool)
	dst = optional(dst, "detached", p.Detached, strconv.AppendBool)
	return append(dst, '}')
}

type partRecord struct {
	Name      *jsonText `json:"name"`
	Link      *uint32   `json:"link"`
	File      uint32    `json:"file"`
	Space     uint32    `json:"space"`
	Truncated uint32    `json:"truncated"`
	Empty     bool      `json:"empty"`
	Detached  bool      `json:"detached"`
}

// treeRecords holds parts by the root's OID and then by their own.
type treeRecords map[string]map[string]*partRecord

// trees decodes the trees. allowNull permits null, which marks a removed tree.
func (m treeRecords) trees(allowNull bool) (map[uint32]Tree, error) {
	if len(m) == 0 {
		return nil, nil
	}
	out := make(map[uint32]Tree, len(m))
	for name, parts := range m {
		root, err := parseOID(name)
		switch {
		case err != nil:
			return nil, err
		case parts == nil && !allowNull:
			return nil, fmt.Errorf("tree %s is null", quote(name))
		case parts == nil:
			out[root] = nil
			continue
		}
		tree := make(Tree, len(parts))
		for name, p := range parts {
			oid, err := parseOID(name)
			if err == nil && (p == nil || p.Name == nil || p.Link == nil) {
				err = errors.New(`"name" or "link" is missing`)
			}
			if err != nil {
				return nil, fmt.Errorf("partition %s: %w", quote(name), err)
			}
			tree[oid] = Part{Name: string(*p.Name), Link: *p.Link, File: p.File, Space: p.Space, Truncated: p.Truncated,
				Empty: p.Empty, Detached: p.Detached}
		}
		out[root] = tree
	}
	return out, nil
}

func parseOID(name string) (uint32, error) {
	oid, err := strconv.ParseUint(name, 10, 32)
	if err != nil || strconv.FormatUint(oid, 10) != name {
		return 0, fmt.Errorf("table %s is not an OID", quote(name))
	}
	return uint32(oid), nil
}

func setTree(trees map[uint32]Tree, oid uint32, tree Tree) {
	if tree == nil {
		delete(trees, oid)
	} else {
		trees[oid] = tree
	}
}
