package connector

import (
	"cmp"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/lineage"
)

// FollowChildren applies source.children: follow. Whatever asks for a child's selection, topic or partition then gets
// the answer for its root.
func (s *Spec) FollowChildren() {
	families, o := &lineage.Families{Selects: s.Router.Tables}, s.Router
	s.Families = families
	s.Router.Tables = ByRoot(families, o.Tables)
	s.Publications.Match = s.Router.Tables
	s.Router.TableTopic = ByRoot(families, o.TableTopic)
	s.Router.Overrides = ByRoot(families, o.Overrides)
	s.Router.Sharing = func(schema, table string) extras.Sharing {
		root, ok := families.Root(schema, table)
		if !ok {
			return o.Sharing.Of(schema, table)
		}
		t := o.Sharing.Of(root.Schema, root.Name).InFamily(root)
		if isChild := root.String() != schema+"."+table; isChild && o.Debezium != nil { // equal keys need equal schemas
			t.Namespace = cmp.Or(t.Namespace, router.SanitizeTopic(o.Prefix+"."+root.String()))
		}
		return t
	}
}

// ByRoot returns a function that answers for a child what ask answers for its root. families may be nil.
func ByRoot[T any](families *lineage.Families, ask func(schema, table string) T) func(schema, table string) T {
	if families == nil {
		return ask
	}
	return func(schema, table string) T {
		if root, ok := families.Root(schema, table); ok {
			return ask(root.Schema, root.Name)
		}
		return ask(schema, table)
	}
}
