package commit

import (
	"cmp"
	"iter"
	"slices"
	"unique"
)

// clients are those that the ledger remembers, in the order of their numbers. Most are gone without a goodbye and have
// no outcomes, so each is kept in few bytes. Numbers are given out in ascending order: a new client is appended.
type clients struct {
	list    []listed
	removed int // of list
}

// listed is a client in the list.
type listed struct {
	number, horizon, touched uint64
	owner                    unique.Handle[Owner] // zero: the client was removed
	tally                    *tally               // nil: it has no outcomes
}

// tally is the rest of a client that has outcomes.
type tally struct {
	highest, lowest, replies uint64
	records, bytes           int
}

func (l listed) isRemoved() bool { return l.owner == unique.Handle[Owner]{} }

func (s *clients) find(n uint64) (at int, found bool) {
	return slices.BinarySearchFunc(s.list, n, func(l listed, n uint64) int { return cmp.Compare(l.number, n) })
}

func (s *clients) get(n uint64) (c client, ok bool) {
	at, found := s.find(n)
	if !found || s.list[at].isRemoved() {
		return c, false
	}
	l := &s.list[at]
	c = client{horizon: l.horizon, highest: l.horizon, touched: l.touched, owner: l.owner.Value()}
	if o := l.tally; o != nil {
		c.highest, c.lowest, c.replies, c.records, c.bytes = o.highest, o.lowest, o.replies, o.records, o.bytes
	}
	return c, true
}

func (s *clients) put(n uint64, c client) {
	at, found := s.find(n)
	if !found {
		s.list = slices.Insert(s.list, at, listed{number: n})
	} else if s.list[at].isRemoved() {
		s.removed--
	}
	l := &s.list[at]
	if l.isRemoved() || l.owner.Value() != c.owner {
		l.owner = unique.Make(c.owner)
	}
	l.horizon, l.touched = c.horizon, c.touched
	if c.records == 0 && c.highest == c.horizon {
		l.tally = nil
		return
	}
	if l.tally == nil {
		l.tally = new(tally)
	}
	*l.tally = tally{c.highest, c.lowest, c.replies, c.records, c.bytes}
}

// remove leaves a gap. Gaps are closed when they are an eighth of the list.
func (s *clients) remove(n uint64) {
	at, found := s.find(n)
	if !found || s.list[at].isRemoved() {
		return
	}
	s.list[at] = listed{number: n}
	if s.removed++; s.removed > len(s.list)/8 {
		s.list, s.removed = slices.Clone(slices.DeleteFunc(s.list, listed.isRemoved)), 0
	}
}

func (s *clients) len() int { return len(s.list) - s.removed }

func (s *clients) clone() clients {
	list := slices.Clone(s.list)
	for i, l := range list {
		if l.tally != nil {
			copied := *l.tally
			list[i].tally = &copied
		}
	}
	return clients{list, s.removed}
}

// numbers are those of all clients, in ascending order.
func (s *clients) numbers() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for _, l := range s.list {
			if !l.isRemoved() && !yield(l.number) {
				return
			}
		}
	}
}
