// Package grouping splits a list by a key.
package wording

// GroupBy returns the items that have the same key, in the order of their first members.
func GroupBy[T any](items []T, key func(T) string) (groups [][]T) {
	indexes := map[string]int{}
	for _, item := range items {
		k := key(item)
		if _, known := indexes[k]; !known {
			indexes[k], groups = len(groups), append(groups, nil)
		}
		groups[indexes[k]] = append(groups[indexes[k]], item)
	}
	return groups
}
