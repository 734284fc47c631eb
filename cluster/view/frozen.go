package view

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Frozen makes a table of members without a log, every slot held by its target under the table's number:
// for the tests of hosts, and wherever one silo will never have another. Members without a State
// are Active; those without Kinds host the kinds that are given.
func Frozen(number uint64, kinds []string, members ...Member) *Table {
	t := &Table{Number: number}
	for i, m := range members {
		if m.State == 0 {
			m.State = Active
		}
		if m.Kinds == nil {
			m.Kinds = slices.Compact(slices.Sorted(slices.Values(kinds)))
		}

		m.seat = seat(i + 1)
		t.Members = append(t.Members, m)
	}

	slices.SortFunc(t.Members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	NewRegistry().arrange(t, true, 0)
	t.index()

	return t
}

// Always is the standing of a silo that a table gives slots to and whose lease never ends: for Frozen tables.
func Always(self Run, t *Table) *Standing {
	s := &Standing{self: self, table: t, until: time.Duration(math.MaxInt64)}
	if m, ok := t.Has(self); ok {
		s.seat = m.seat
	}
	return s
}

// Sealed is s with the slot of a grain sealed, for tests of hosts.
func (s *Standing) Sealed(id wire.ID) *Standing {
	g := Grant{Kind: id.Kind(), Slot: s.table.Slot(id)}
	g.Token = s.table.kinds[g.Kind].rows[g.Slot].token
	place, _ := s.holds(g)
	c := *s
	c.sealed = map[Place]uint64{place: g.Token}

	return &c
}
