package view

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Frozen builds a static table from a list of members, without a log. No slot is moving, and each has the table's number as its
// fencing token. It is meant for tests of hosts, and for a single silo that no other silo will ever join. Members without a State
// are Active, and members without Kinds host the given kinds.
func Frozen(number uint64, kinds []string, members ...Member) *Table {
	t := &Table{Number: number}
	for i, m := range members {
		if m.State == 0 {
			m.State = Active
		}
		if m.Kinds == nil {
			m.Kinds = slices.Compact(slices.Sorted(slices.Values(kinds)))
		}

		m.memberNumber = memberNumber(i + 1)
		t.Members = append(t.Members, m)
	}

	slices.SortFunc(t.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	NewRegistry().assignSlots(t, true, 0)
	t.index()

	return t
}

// Always returns the Standing (the snapshot of what it may serve) of a silo that holds its slots in t under a lease that never
// expires. It is meant for Frozen tables.
func Always(self Run, t *Table) *Standing {
	s := &Standing{self: self, table: t, until: time.Duration(math.MaxInt64)}
	if m, ok := t.Has(self); ok {
		s.memberNumber = m.memberNumber
	}
	return s
}

// Sealed returns a copy of s in which the slot of a grain is sealed, so that no new turn starts in it. It is meant for tests of hosts.
func (s *Standing) Sealed(id wire.ID) *Standing {
	g := Grant{Kind: id.Kind(), Slot: s.table.Slot(id)}
	g.Token = s.table.kinds[g.Kind].rows[g.Slot].token
	place, _ := s.holds(g)
	c := *s
	c.sealed = map[Place]uint64{place: g.Token}

	return &c
}
