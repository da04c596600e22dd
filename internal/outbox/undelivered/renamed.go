package undelivered

import (
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
)

// followRenames gives the letter's columns the names that they have in rel, whose mapping is m. A column that several
// names could mean stays missing, which letter.values refuses.
func (l *letter) followRenames(rel *replication.Relation, m extras.Mapping) {
	if m == nil {
		return
	}
	former := map[string][]string{}
	for name := range l.Row {
		for _, find := range []func(string) (int, bool){m.Recognised, m.Named} {
			at, _ := find(name)
			if at < 0 {
				continue
			}
			current := rel.Columns[at].Name
			if _, isNewer := l.Row[current]; !isNewer {
				former[current] = append(former[current], name)
				break
			}
		}
	}
	for current, names := range former {
		if len(names) == 1 {
			l.Row[current] = l.Row[names[0]]
			delete(l.Row, names[0])
		}
	}
}
