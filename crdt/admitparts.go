package crdt

import (
	"math"
	"slices"
)

// This file has the admit method of each type, which Admit calls. The receiver is a draft, and state is the replica's state,
// which may be nil. a.Maker is the actor under which the draft will take effect. A refusal goes into the Admission. Some
// methods correct the draft in place, and set Changed. They use these checks of admit.go:
//
//	observes   A stranger may remove only dots that are known to be minted
//	Mints      notes Maker's last dot, so that new dots come after it
//	adds       An amount must fit into the room that a counter's number has left
//	carries    The first part of a LexPair (a.carried) repeats the rows of others. A stranger must not raise them
//	stamped    A write must be able to win, and a stranger's timestamp must not be far ahead
//	unseen     refuses a write that names what this state lacks. Another replica may admit it
//	drops      calls unseen if the dots' actor may still write (a.Member). Otherwise it is true after a few runs

func (s *Set[E]) admit(state *Set[E], a *Admission) {
	a.observes(s.Context(), state.Context())
	if s.Size() > 0 {
		a.Mints(state.Context())
	}
}

func (s *RWSet[E]) admit(state *RWSet[E], a *Admission) { s.marks().admit(state.marks(), a) }

func (f *EWFlag) admit(state *EWFlag, a *Admission) { f.marks().admit(state.marks(), a) }

func (f *DWFlag) admit(state *DWFlag, a *Admission) { f.marks().admit(state.marks(), a) }

func (r *MVRegister[V]) admit(state *MVRegister[V], a *Admission) { r.inner().admit(state.inner(), a) }

func (g *Graph[V]) admit(state *Graph[V], a *Admission) { g.items().admit(state.items(), a) }

func (m *ORMap[K, S]) admit(state *ORMap[K, S], a *Admission) { m.keys().admit(state.keys(), a) }

// Admit compares op with a state; see [Admission].
func (op ORMapOp[K, S]) Admit(state *ORMap[K, S], a *Admission) { op.draft.admit(state, a) }

// AdmitObserved checks the dots that a device's operation has observed; see [Admission]. It returns the encodings of the
// elements that those dots have in s. The caller checks that the operation names these elements, so that it removes no
// others. To drop a dot, AdmitObserved overwrites it in observed with a copy of another one. The encoding of an operation
// leaves out such repetitions.
func (s *Set[E]) AdmitObserved(observed []Dot, codec Codec[E], a *Admission) (elements []string) {
	dots := contextOf(slices.Clone(observed))
	held := s.Context()
	var dropped Context
	for r := range dots.Runs() {
		if r.Actor.OnDevice() { // no replica has these dots; the ledger translates them
			continue
		}

		seen := false // s must have the whole run, or it cannot tell the elements
		held.within(r, func(part Run) { seen = part == r })
		a.Depends = true

		if !seen && a.drops(r) {
			dropped.push(r)
		}
	}

	if a.Refused != nil {
		return nil
	}

	for i, d := range observed {
		if dropped.Contains(d) && !held.Contains(d) {
			observed[i] = Dot{dots.runs[0].Actor, dots.runs[0].From}
			a.Changed = true
		}
	}

	for r := range dots.Runs() {
		if s.Size() > 0 {
			s.live.within(r, func(d Dot, e E) { elements = append(elements, string(s.element(d, e).append(nil, codec))) })
		}
	}

	return elements
}

// AdmitObserved is that of [Set].
func (s *RWSet[E]) AdmitObserved(observed []Dot, codec Codec[E], a *Admission) []string {
	elements := s.marks().AdmitObserved(observed, markCodec(codec), a)
	texts := markCodec(StringCodec[string]())
	for i, b := range elements {
		mark, _ := texts.Decode([]byte(b)) // markCodec has made or read it
		elements[i] = mark.e
	}

	return elements
}

func (c *Counter) admit(state *Counter, a *Admission) {
	for _, r := range c.list() {
		if r.actor == draftActor {
			a.addsRow(r.CounterRow, state.Row(a.Maker), state.Value())
		} else {
			a.carriesRow(r.actor, r.CounterRow, state.Row(r.actor))
		}
	}
}

// addsRow checks an addition to Maker's row. held is that row in the state, and value is the counter's value.
func (a *Admission) addsRow(add, held CounterRow, value int64) {
	a.addsSigned(add, CounterRow{math.MaxUint64 - held.P, math.MaxUint64 - held.N}, value)
}

// addsSigned checks that the increments and the decrements of add fit into room. A stranger must also not make the counter's
// value wrap around.
func (a *Admission) addsSigned(add, room CounterRow, value int64) {
	if most := roomOf(value); a.Stranger {
		room = CounterRow{min(room.P, most.P), min(room.N, most.N)}
	}
	a.adds(add.P, room.P)
	a.adds(add.N, room.N)
}

// roomOf returns how far v is from the ends of int64.
func roomOf(v int64) CounterRow { return CounterRow{math.MaxInt64 - uint64(v), uint64(v) + 1<<63} }

func rowOf(n int64) CounterRow {
	if n < 0 {
		return CounterRow{N: -uint64(n)}
	}
	return CounterRow{P: uint64(n)}
}

func (a *Admission) carriesRow(of Actor, row, held CounterRow) {
	a.carries(of, row.P, held.P, math.MaxUint64-held.P)
	a.carries(of, row.N, held.N, math.MaxUint64-held.N)
}

// Admit compares op with a state; see [Admission].
func (op CounterOp) Admit(state *Counter, a *Admission) {
	a.addsRow(rowOf(op.N), state.Row(a.Maker), state.Value())
}

func (c *GCounter) admit(state *GCounter, a *Admission) {
	for of, n := range c.All() {
		if of == draftActor {
			GCounterOp{N: n}.Admit(state, a)
		} else {
			a.carries(of, n, state.Row(of), math.MaxUint64-state.Value())
		}
	}
}

// Admit compares op with a state; see [Admission].
func (op GCounterOp) Admit(state *GCounter, a *Admission) { a.adds(op.N, math.MaxUint64-state.Value()) }

func (c *LexCounter) admit(state *LexCounter, a *Admission) {
	for _, r := range c.list() {
		switch {
		case r.actor == draftActor:
			a.addsSigned(rowOf(r.V), roomOf(state.Row(a.Maker).V), state.Value())
		case a.carried && a.Stranger && r.actor != BlockActor && r.compare(state.Row(r.actor)) > 0:
			a.unseen(r.actor)
		}
	}
}

// admit checks the draft's additions, and then what a stranger's reset claims to have observed. A reset that names more than
// the state has would cancel future additions. It is refused if the row's replica is a member, and otherwise lowered to the
// state's.
func (c *ResetCounter) admit(state *ResetCounter, a *Admission) {
	if c == nil {
		return
	}

	c.rows.actors(func(of Actor, t tally) bool {
		total, observed := rowsOf(t)
		if of != draftActor {
			a.carriesRow(of, total, state.Row(of))
			return true
		}

		a.addsRow(CounterRow{total.P - min(total.P, observed.P), total.N - min(total.N, observed.N)}, state.Row(a.Maker), state.Value())

		// If a reset has observed more than Maker has added, it would cancel this addition. Only a silo (ids from 2^63) can
		// tell, because it knows its whole row. A reset of the ledger's row may arrive before the additions.
		if made, reset := rowsOf(state.list().of(a.Maker)); a.Maker >= 2*FirstOpening && (reset.P > made.P || reset.N > made.N) {
			a.Refuse(Full, "a reset has named additions that replica %d has not made yet: use another variable", a.Maker)
		}

		return true
	})

	if !a.Stranger {
		return
	}

	for i, r := range c.rows {
		held := state.Row(r.of).P
		if r.sub == observedN {
			held = state.Row(r.of).N
		}

		switch {
		// Nothing to check: an addition; a reset of the draft's or its block's own additions; a device's reset of a device's
		// row, which Effect refuses; a reset of what the state has.
		case r.sub < observedP || r.of >= BlockActor || a.Handed && r.of.OnDevice() || r.n <= held:
		case a.Member(r.of):
			a.unseen(r.of)
		default:
			c.rows[i].n = held
			a.Changed = true
		}
	}

	c.rows = slices.DeleteFunc(c.rows, func(r amount) bool { return r.n == 0 })
}

// In a BoundedCounter, sub is the actor itself for increments, 0 for decrements, and the receiver for a transfer.

// admit checks the draft's increments and transfers. From a stranger's draft it drops transfers between other replicas that
// the state lacks. Observe later adds those that the state has.
func (c *BoundedCounter) admit(state *BoundedCounter, a *Admission) {
	held := state.list()
	for _, r := range c.list() {
		switch to := Actor(r.sub); {
		case r.of != draftActor || to == 0: // another's number, checked below; or a decrement, which Effect checks
		case to == draftActor:
			a.adds(r.n, math.MaxUint64-max(state.Value(), held.get(number{a.Maker, uint64(a.Maker)})))
		case a.Stranger && !a.Member(to):
			a.Refuse(Hopeless, "rights that go to replica %d would be lost: give them to a silo of the cluster", to)
		case a.Stranger:
			a.adds(r.n, math.MaxUint64-held.get(number{a.Maker, r.sub}))
		}
	}

	invented := func(r amount) bool {
		gift := r.sub != 0 && r.sub != uint64(r.of)
		return r.of != draftActor && (gift || a.carried) && r.n > held.get(r.number)
	}
	if a.Stranger && slices.ContainsFunc(c.list(), invented) {
		rest := &BoundedCounter{}
		rest.Join(boundedOf(slices.DeleteFunc(c.rows, invented)))
		*c = *rest
		a.Changed = true
	}
}

func (r *Register[V]) admit(state *Register[V], a *Admission) {
	held := int64(noStamp)
	if !state.IsEmpty() {
		held = state.stamp.at
	}
	if !r.IsEmpty() {
		r.stamp = a.stamped(r.stamp, held)
	}
}

func (m *RegisterMap[K, V]) admit(state *RegisterMap[K, V], a *Admission) {
	var moved keyMap[K, mapEntry[V]]
	for k, e := range m.list().all {
		held := int64(noStamp)
		if old, ok := state.list().get(k); ok {
			held = old.stamp.at
		}

		if s := a.stamped(e.stamp, held); s != e.stamp {
			e.stamp = s
			moved.put(k, e)
		}
	}

	for k, e := range moved.all {
		m.put(k, e)
	}
}

func (p *Pair[A, B]) admit(state *Pair[A, B], a *Admission) {
	Admit(p.First(), state.First(), a)
	Admit(p.Second(), state.Second(), a)
}

func (p *LexPair[A, B]) admit(state *LexPair[A, B], a *Admission) {
	carried := a.carried
	stamps := a.stamps
	a.carried = true
	Admit(p.First(), state.First(), a)
	a.carried = carried

	// If the first part has a write of the draft's own (a.stamps has grown), Observe will lift it above the state's.
	if a.stamps == stamps && p.First().LessOrEqual(state.First()) && !state.First().LessOrEqual(p.First()) {
		return // the state's first part is larger, so a join ignores the draft's second part
	}

	Admit(p.Second(), state.Second(), a)
}

func (m *GMap[K, L]) admit(state *GMap[K, L], a *Admission) {
	for k, v := range m.list().all {
		held, _ := state.list().get(k)
		Admit(v, held, a)
	}
}
