package capture

import (
	"slices"

	"github.com/walrelay/walrelay/replication"
)

// statement executes a command that changes the database, and reports whether it is one. See TestScripts.
func (s *script) statement(name string, args []string) bool {
	d := s.db
	switch name {
	case "create", "create-keyless", "create-unindexed", "create-partitioned", "create-unpublished":
		t := s.create(args[0], args[1:])
		t.partitioned, t.unindexed = name == "create-partitioned", name == "create-unindexed"
		if name != "create-unpublished" {
			t.entry = uint32(d.xid())
		}
		if name == "create-keyless" {
			t.key = nil
		}
	case "create-partition":
		t := s.create(args[1], nil)
		t.parent, t.link, t.born = s.table(args[0]), uint32(d.xid()), true
	case "attach":
		t := s.table(args[1])
		t.parent, t.link, t.born, t.entry = s.table(args[0]), uint32(d.xid()), false, 0
	case "detach":
		s.table(args[0]).parent = nil
	case "drop":
		delete(d.tables, s.table(args[0]).name)
	case "rename":
		t := s.table(args[0])
		delete(d.tables, t.name)
		t.name, d.tables[args[1]] = args[1], t
	case "publish":
		s.table(args[0]).entry = uint32(d.xid())
	case "unpublish":
		s.table(args[0]).entry = 0
	case "key":
		s.table(args[0]).key = append([]string(nil), args[1:]...) // the catalog has NULL for no key
	case "new-constraint":
		s.table(args[0]).constraint = d.newOID()
	case "identity-full":
		s.table(args[0]).full = true
	case "types":
		s.table(args[0]).types = args[1]
	case "rewrite":
		s.table(args[0]).rewritten = uint32(d.xid())
		s.newFiles(s.table(args[0]))
	case "vacuum":
		s.newFiles(s.table(args[0]))
	case "insert", "delete":
		s.write(name == "insert", s.table(args[0]), args[1:])
	case "truncate":
		s.truncate(s.table(args[0]))
	case "lock", "unlock":
		s.table(args[0]).locked = name == "lock"
	case "open-transaction":
		d.open = d.xid()
	case "end-transaction":
		if t := d.invisible; t != nil {
			d.tables[t.name] = t
		}
		d.open, d.invisible = 0, nil
	case "invisible":
		d.invisible = s.table(args[0])
		delete(d.tables, args[0])
	default:
		return false
	}
	return true
}

func (s *script) table(name string) *fakeTable {
	t := s.db.tables[name]
	if t == nil {
		s.t.Fatalf("there is no table %q", name)
	}
	return t
}

func (s *script) create(name string, rows []string) *fakeTable {
	oid := s.db.newOID()
	t := &fakeTable{oid: oid, name: name, key: []string{"id"}, rows: rows, file: oid}
	s.db.tables[name] = t
	return t
}

func (s *script) newFiles(t *fakeTable) {
	for _, leaf := range s.db.leaves(t) {
		leaf.file, leaf.fileXID = s.db.newOID(), uint32(s.db.xid())
	}
}

func (s *script) write(insert bool, t *fakeTable, rows []string) {
	root := t
	if t.parent != nil {
		root = t.parent
	}
	for _, row := range rows {
		value := replication.Value{Kind: replication.ValueText, Text: []byte(row)}
		c := replication.Change{Op: replication.OpCreate, Relation: root.relation(), New: replication.Tuple{value, value}}
		if root != t {
			c.Leaf = t.relation()
		}
		if insert {
			t.rows = append(t.rows, row)
		} else {
			t.rows = slices.DeleteFunc(t.rows, func(r string) bool { return r == row })
			c.Op, c.Old, c.New = replication.OpDelete, c.New, nil
		}
		if root.entry != 0 {
			s.changes = append(s.changes, c)
		}
	}
}

// truncate empties a table. As in PostgreSQL, the truncate of a partition is not published through its root.
func (s *script) truncate(t *fakeTable) {
	s.newFiles(t)
	for _, leaf := range s.db.leaves(t) {
		leaf.rows = nil
	}
	if t.entry != 0 {
		s.changes = append(s.changes, replication.Change{Op: replication.OpTruncate, Relation: t.relation()})
	}
}
