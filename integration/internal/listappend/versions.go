package listappend

import (
	"fmt"
	"math"
	"slices"
)

// This file has the first three steps of Check. read indexes the appended elements, and takes the longest read of each list
// as the order of its versions. order finds the writer of each version, and the appends that were lost. relate checks each
// read against that order, and adds the edges ww, wr and rw. Transactions, lists and elements are named by their indexes.

// checker is what is known of a history.
type checker struct {
	txns     []Txn
	keys     map[string]int32
	lists    []list
	elements []element
	byValue  map[place]int32 // elements
	happened []bool          // by transaction: it has committed, as its client or a reader knows
	edges    []edge
	found    []Anomaly
}

// place names an element: in each list a value is appended once.
type place struct {
	key   int32
	value int64
}

// element is something that was appended.
type element struct {
	place
	writer int32
	last   bool // of its writer, to this list
	seen   bool // in the longest list that was read
}

// list is what is known of one list.
type list struct {
	name     string
	appended []int32 // elements
	versions []int64 // the longest that was read
	reader   int32   // by whom
	// writers are those of the versions, as elements; none for what nobody appended or never committed.
	writers []int32
	latest  int32 // the reader that began last; none
	// unseen are up to two elements that committed and were not read, of different transactions: those that
	// committed first.
	unseen [2]int32
}

const none = -1

func (c *checker) report(class Class, txns []int32, format string, args ...any) {
	a := Anomaly{Class: class, Detail: fmt.Sprintf(format, args...)}
	for i, t := range txns {
		a.Txns = append(a.Txns, c.txns[t].ID)
		if !slices.Contains(txns[:i], t) {
			a.Detail += "\n  " + c.txns[t].String()
		}
	}

	c.found = append(c.found, a)
}

// read gathers what was appended, and the longest read of each list.
func read(history []Txn) (*checker, error) {
	if len(history) > math.MaxInt32/4 {
		return nil, fmt.Errorf("%w: %d transactions are too many", ErrMalformed, len(history))
	}

	c := &checker{txns: history, keys: map[string]int32{}, byValue: make(map[place]int32, len(history)), happened: make([]bool, len(history))}
	for i := range history {
		t := &history[i]
		if t.Outcome < Committed || t.Outcome > Unknown || t.Outcome == Committed && t.Return < t.Invoke {
			return nil, fmt.Errorf("%w: transaction %d has no outcome, or returned before it began", ErrMalformed, t.ID)
		}

		c.happened[i] = t.Outcome == Committed
		for n, s := range t.Steps {
			k, ok := c.keys[s.Key]
			if !ok {
				k = int32(len(c.lists))
				c.keys[s.Key] = k
				c.lists = append(c.lists, list{name: s.Key, reader: none, latest: none, unseen: [2]int32{none, none}})
			}

			l := &c.lists[k]
			switch {
			case s.Append != 0:
				p := place{k, s.Append}
				if by, twice := c.byValue[p]; twice {
					return nil, fmt.Errorf("%w: transactions %d and %d both append %d to %s",
						ErrMalformed, history[c.elements[by].writer].ID, t.ID, s.Append, s.Key)
				}

				last := !slices.ContainsFunc(t.Steps[n+1:], func(later Step) bool { return later.Append != 0 && later.Key == s.Key })
				c.byValue[p] = int32(len(c.elements))
				l.appended = append(l.appended, int32(len(c.elements)))
				c.elements = append(c.elements, element{place: p, writer: int32(i), last: last})
			case t.Outcome == Committed:
				if l.latest == none || t.Invoke > history[l.latest].Invoke {
					l.latest = int32(i)
				}

				if l.reader == none || len(s.Read) > len(l.versions) {
					l.versions = s.Read
					l.reader = int32(i)
				}
			}
		}
	}

	return c, nil
}

// order finds out who made the versions of each list, and what was lost.
func (c *checker) order() {
	for k := range c.lists {
		l := &c.lists[k]
		l.writers = make([]int32, len(l.versions))
		for i, value := range l.versions {
			l.writers[i] = c.observe(int32(k), l.versions[:i], value, l.reader)
		}
	}

	for k := range c.lists { // once it is known of all lists who has committed
		l := &c.lists[k]
		for _, e := range l.appended {
			if w := c.elements[e].writer; c.happened[w] && !c.elements[e].seen {
				c.miss(l, e)
			}
		}
	}
}

// observe returns the element that a committed read has seen behind others, or none where it must not have been
// there.
func (c *checker) observe(k int32, before []int64, value int64, reader int32) int32 {
	e, ok := c.byValue[place{k, value}]
	if !ok {
		c.report(Garbage, []int32{reader}, "%s has element %d, which nobody appended", c.lists[k].name, value)
		return none
	}

	element := &c.elements[e]
	if element.seen && slices.Contains(before, value) {
		c.report(Duplicate, []int32{reader, element.writer}, "%s has element %d twice", c.lists[k].name, value)
		return none
	}

	element.seen = true
	if c.txns[element.writer].Outcome == Aborted {
		c.report(G1a, []int32{reader, element.writer}, "%s has element %d, whose transaction was aborted", c.lists[k].name, value)
		return none
	}

	c.happened[element.writer] = true
	return e
}

// miss notes an element that committed and that the longest read lacks.
func (c *checker) miss(l *list, e int32) {
	w := c.elements[e].writer
	if l.latest != none && c.txns[w].Outcome == Committed && c.txns[w].Return < c.txns[l.latest].Invoke && !c.txns[l.latest].sees(l.name, c.elements[e].value) {
		c.report(Lost, []int32{w, l.latest}, "transaction %d appended %d to %s and had committed when transaction %d began, which does not see it",
			c.txns[w].ID, c.elements[e].value, l.name, c.txns[l.latest].ID)
	}

	first, second := &l.unseen[0], &l.unseen[1]
	switch {
	case *first == none || c.ends(w) < c.ends(c.elements[*first].writer):
		if *first != none && c.elements[*first].writer != w {
			*second = *first
		}
		*first = e
	case c.elements[*first].writer != w && (*second == none || c.ends(w) < c.ends(c.elements[*second].writer)):
		*second = e
	}
}

// ends is when a transaction had surely committed.
func (c *checker) ends(t int32) int64 {
	if c.txns[t].Outcome == Committed {
		return c.txns[t].Return
	}
	return math.MaxInt64
}

// sees reports whether the transaction has read the value, or appended it.
func (t *Txn) sees(key string, value int64) bool {
	return slices.ContainsFunc(t.Steps, func(s Step) bool {
		return s.Key == key && (s.Append == value || slices.Contains(s.Read, value))
	})
}

// relate makes the dependencies that follow from lists.
func (c *checker) relate() {
	for k := range c.lists {
		l := &c.lists[k]
		last := int32(none)
		for _, e := range l.writers {
			if e != none {
				c.depend(ww, last, e)
				last = e
			}
		}

		for _, e := range l.appended {
			if !c.elements[e].seen && c.happened[c.elements[e].writer] {
				c.depend(ww, last, e)
			}
		}
	}

	for i := range c.txns {
		if c.txns[i].Outcome == Committed {
			c.reads(int32(i))
		}
	}
}

// depend adds that the writer of one element comes before that of another.
func (c *checker) depend(k kind, before, after int32) {
	if before != none {
		c.edge(k, c.elements[before].writer, c.elements[after].writer, after)
	}
}

func (c *checker) edge(k kind, from, to, why int32) {
	if from != to {
		c.edges = append(c.edges, edge{from: from, to: to, why: why, kind: k})
	}
}

// reads checks what a committed transaction has read, and makes the dependencies that follow.
func (c *checker) reads(t int32) {
	steps := c.txns[t].Steps
	for n, s := range steps {
		if s.Append != 0 {
			continue
		}

		// What it has appended itself is at the end; before that stands what others wrote.
		var own, earlier []int64
		read := false
		for _, before := range steps[:n] {
			switch {
			case before.Key != s.Key:
			case before.Append != 0:
				own = append(own, before.Append)
			default:
				earlier = before.Read
				read = true
				own = own[:0:0]
			}
		}

		if read { // then it must see that, and what it has appended since
			if want := append(slices.Clip(earlier), own...); !slices.Equal(want, s.Read) {
				c.report(Internal, []int32{t}, "transaction %d reads %s = %s where it must see %s, by what it read and appended before",
					c.txns[t].ID, s.Key, short(s.Read), short(want))
			}

			own = own[:0]
			for _, before := range steps[:n] {
				if before.Key == s.Key && before.Append != 0 {
					own = append(own, before.Append)
				}
			}
		} else if len(own) > len(s.Read) || !slices.Equal(own, s.Read[len(s.Read)-len(own):]) {
			c.report(Internal, []int32{t}, "transaction %d reads %s = %s, which does not end with what it has appended before: %v",
				c.txns[t].ID, s.Key, short(s.Read), own)
		}

		theirs := s.Read
		if n := len(theirs) - len(own); n >= 0 && slices.Equal(own, theirs[n:]) {
			theirs = theirs[:n]
		}

		c.external(t, c.keys[s.Key], theirs)
	}
}

// external relates a transaction to those whose elements it has read, and to the one that appended the next.
func (c *checker) external(t, k int32, read []int64) {
	l := &c.lists[k]
	if len(read) > len(l.versions) || !slices.Equal(read, l.versions[:len(read)]) {
		c.report(Order, []int32{t, l.reader}, "%s was read as %s and as %s, and neither begins with the other", l.name, short(read), short(l.versions))
		for i, value := range read {
			if e, ok := c.byValue[place{k, value}]; !ok || !c.elements[e].seen || slices.Contains(read[:i], value) {
				c.observe(k, read[:i], value, t)
			}
		}

		return
	}

	if i := lastOf(l.writers[:len(read)]); i >= 0 {
		e := l.writers[i]
		from := &c.elements[e]
		switch {
		case from.writer == t:
			c.report(Internal, []int32{t}, "transaction %d reads %d from %s before it appends that", c.txns[t].ID, from.value, l.name)
		case !from.last && i == len(read)-1:
			c.report(G1b, []int32{t, from.writer}, "transaction %d reads %s up to %d, and transaction %d, which appended that, appended more",
				c.txns[t].ID, l.name, from.value, c.txns[from.writer].ID)
		}

		c.edge(wr, from.writer, t, e)
	}

	for _, e := range l.writers[len(read):] {
		if e != none {
			c.edge(rw, t, c.elements[e].writer, e)
			return
		}
	}

	for _, e := range l.unseen {
		if e != none {
			c.edge(rw, t, c.elements[e].writer, e)
		}
	}
}

// lastOf is the index of the last element that is one, or -1.
func lastOf(writers []int32) int {
	for i := len(writers) - 1; i >= 0; i-- {
		if writers[i] != none {
			return i
		}
	}

	return -1
}
