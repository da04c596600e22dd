package router

// Columns returns the indexes of a table's key columns, and the names of the columns that its records have in full:
// neither masked, nor with hidden fields.
func (f *RowForm) Columns() (key []int, unhidden []string) {
	for i, c := range f.p.columns {
		if !c.excluded && c.mask == nil && c.redacted == nil {
			unhidden = append(unhidden, f.p.rel.Columns[i].Name)
		}
	}
	return f.p.key, unhidden
}
