package survey

// Names returns every table in the catalog, as schema.table.
func (v *Result) Names() map[string]bool {
	names := map[string]bool{}
	for _, t := range v.all {
		names[t.String()] = true
	}
	for _, r := range v.others {
		names[r.Schema+"."+r.Name] = true
	}
	return names
}
