package extras

// FamilyRoot is a table whose topic its INHERITS children use.
type FamilyRoot struct {
	OID          uint32
	Schema, Name string
}

// String returns schema.table, unquoted.
func (r FamilyRoot) String() string { return r.Schema + "." + r.Name }

// InFamily returns how a root or one of its children uses the topic. t is what the configuration says about the root.
func (t Sharing) InFamily(root FamilyRoot) Sharing {
	t.Root, t.onlyFamily, t.Shared = root, !t.Shared, true
	return t
}

// TowardOthers returns how the table uses its topic as far as tables outside its family are concerned.
func (t Sharing) TowardOthers() Sharing {
	t.Shared = t.Shared && !t.onlyFamily
	return t
}
