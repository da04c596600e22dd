package checkpoint

// Tree holds the leaves and intermediate tables of a partitioned table, by OID, as of the last catalog poll.
// ATTACH, DETACH and TRUNCATE below the root are not in the stream. They are detected by comparing the catalog with
// the Tree, also across restarts.
type Tree map[uint32]Part

// Part is a table below the root of a Tree.
type Part struct {
	Name string `json:"name"` // schema.table, for display
	// Link is the 32-bit xid that attached it to its parent. It changes if the table is detached and attached
	// again.
	Link uint32 `json:"link"`
	// File is the relfilenode, which TRUNCATE replaces; 0 for a table that is itself partitioned.
	File uint32 `json:"file,omitzero"`
	// Space is the tablespace of the file; 0 for the database's.
	Space uint32 `json:"space,omitzero"`
	// Truncated is the 32-bit xid of the last truncate of the root that the stream has sent since File was read, or
	// 0.
	Truncated uint32 `json:"truncated,omitzero"`
	// Empty means that the file had no pages at a poll, and that the stream has sent no row of it since.
	Empty bool `json:"empty,omitzero"`
	// Detached marks a former partition that still exists. The root's hidden columns stay hidden in it. All other
	// fields except Name are then 0.
	Detached bool `json:"detached,omitzero"`
}

func setTree(trees map[uint32]Tree, oid uint32, tree Tree) {
	if tree == nil {
		delete(trees, oid)
	} else {
		trees[oid] = tree
	}
}
