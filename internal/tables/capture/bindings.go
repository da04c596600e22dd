package capture

import (
	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/router/lookup"
)

// storedBindings keeps the checkpoint's Bindings up to date.
type storedBindings struct {
	lineage *lookup.Selection // may be nil
	version uint64            // of lineage, when next was computed

	// binders return their argument, or a changed copy of it.
	binders []func(*checkpoint.Bindings) *checkpoint.Bindings

	stored, next *checkpoint.Bindings
}

// follow adds the parts of the Coordinator that store something in the Bindings.
func (b *storedBindings) follow(p parts) {
	b.binders = append(b.binders, p.partitions.Bind, p.members.History.Bind)
	if book := p.o.Planner.Mappings; book != nil {
		b.binders = append(b.binders, book.Bind)
	}
	if book := p.o.Planner.Placements; book != nil {
		b.binders = append(b.binders, book.Bind)
	}
}

// dirty reports whether the Bindings have changed since the last checkpoint.
func (b *storedBindings) dirty() bool {
	if b.lineage != nil && b.lineage.Version() != b.version {
		b.version = b.lineage.Version()
		b.next = b.lineage.Bind(b.next)
	}
	for _, bind := range b.binders {
		b.next = bind(b.next)
	}
	return b.next != b.stored
}

func (b *storedBindings) checkpoint(cp *checkpoint.Checkpoint) {
	if b.dirty() {
		b.stored = b.next
	}
	cp.Bindings = b.stored
}
