package crdt

import (
	"math"
	"slices"
)

// This file has the admit method of each type, which Admit calls. The receiver is a draft (see draft.go), and state is the
// replica's state, which may be nil. a.Maker is the actor under which the draft will take effect. a.Stranger is set if the writer
// is untrusted, and a.Handed if a device is pushing the write. A refusal is recorded in the Admission: as Full if Maker has no
// capacity left, or as Hopeless if no replica would admit the write. a.Depends records that the result depends on the state. Some
// methods correct the draft in place, and set Changed. They use these checks from draft_admit.go:
//
//	checkObserved  An untrusted writer may remove only dots that are known to be minted
//	Mints          Records Maker's last dot, so that new dots come after it
//	checkAmount    An amount must fit into the headroom that a counter's number has left
//	checkRepeated  The first part of a LexPair repeats the rows of other actors. An untrusted writer must not raise them
//	checkStamp     A write must be able to win, and an untrusted timestamp must not be far ahead
//	refuseUnseen   Refuses a write that refers to changes which this state lacks. Another replica may admit it
//	shouldDrop     Calls refuseUnseen if the dots' actor may still write (a.Member). Otherwise it is true once
//	               the write refers to more than maxLost unseen runs of replicas that have left the cluster

func (s *Set[E]) admit(state *Set[E], a *Admission) {
	a.checkObserved(s.Context(), state.Context())
	if s.Size() > 0 {
		a.Mints(state.Context())
	}
}

func (s *RWSet[E]) admit(state *RWSet[E], a *Admission) { s.inner().admit(state.inner(), a) }

func (f *EWFlag) admit(state *EWFlag, a *Admission) { f.inner().admit(state.inner(), a) }

func (f *DWFlag) admit(state *DWFlag, a *Admission) { f.inner().admit(state.inner(), a) }

func (r *MVRegister[V]) admit(state *MVRegister[V], a *Admission) { r.inner().admit(state.inner(), a) }

func (g *Graph[V]) admit(state *Graph[V], a *Admission) { g.items().admit(state.items(), a) }

func (m *ORMap[K, S]) admit(state *ORMap[K, S], a *Admission) { m.keys().admit(state.keys(), a) }

// Admit compares op with a state; see [Admission].
func (op ORMapOp[K, S]) Admit(state *ORMap[K, S], a *Admission) { op.draft.admit(state, a) }

// AdmitObserved checks the dots that a device's operation has observed; see [Admission]. It returns the encodings of the elements
// that those dots have in s. The caller checks that the operation lists these elements, so that it removes no others. To drop a
// dot, AdmitObserved overwrites it in observed with a copy of another dot. The encoding of an operation leaves out such
// duplicates.
func (s *Set[E]) AdmitObserved(observed []Dot, codec Codec[E], a *Admission) (elements []string) {
	dots := contextOf(slices.Clone(observed))
	current := s.Context()
	var dropped Context
	for r := range dots.Runs() {
		if r.Actor.OnDevice() { // no replica has these dots; the ledger translates them
			continue
		}

		seen := false // s must have the whole run, or it cannot determine the elements
		current.within(r, func(part Run) { seen = part == r })
		a.Depends = true

		if !seen && a.shouldDrop(r) {
			dropped.push(r)
		}
	}

	if a.Refused != nil {
		return nil
	}

	for i, d := range observed {
		if dropped.Contains(d) && !current.Contains(d) {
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

// AdmitObserved is like [Set.AdmitObserved].
func (s *RWSet[E]) AdmitObserved(observed []Dot, codec Codec[E], a *Admission) []string {
	elements := s.inner().AdmitObserved(observed, rwEntryCodec(codec), a)
	entryCodec := rwEntryCodec(StringCodec[string]())
	for i, b := range elements {
		entry, _ := entryCodec.Decode([]byte(b)) // cannot fail: rwEntryCodec has encoded or decoded these bytes
		elements[i] = entry.e
	}

	return elements
}

func (c *Counter) admit(state *Counter, a *Admission) {
	for _, r := range c.rowList() {
		if r.actor == draftActor {
			a.checkRowAddition(r.CounterRow, state.Row(a.Maker), state.Value())
		} else {
			a.checkRepeatedRow(r.actor, r.CounterRow, state.Row(r.actor))
		}
	}
}

// checkRowAddition checks an addition to Maker's row. current is that row in the state, and value is the counter's value.
func (a *Admission) checkRowAddition(add, current CounterRow, value int64) {
	a.checkSignedAmount(add, CounterRow{math.MaxUint64 - current.P, math.MaxUint64 - current.N}, value)
}

// checkSignedAmount checks that the increments and the decrements of add fit into headroom. An untrusted writer must also not
// make the counter's value wrap around.
func (a *Admission) checkSignedAmount(add, headroom CounterRow, value int64) {
	if limit := headroomOf(value); a.Stranger {
		headroom = CounterRow{min(headroom.P, limit.P), min(headroom.N, limit.N)}
	}
	a.checkAmount(add.P, headroom.P)
	a.checkAmount(add.N, headroom.N)
}

// headroomOf returns the distances from v to the maximum (P) and to the minimum (N) of int64.
func headroomOf(v int64) CounterRow { return CounterRow{math.MaxInt64 - uint64(v), uint64(v) + 1<<63} }

// rowOf returns a signed amount as a row: as P if it is positive, and as N if it is negative.
func rowOf(n int64) CounterRow {
	if n < 0 {
		return CounterRow{N: -uint64(n)}
	}
	return CounterRow{P: uint64(n)}
}

// checkRepeatedRow calls checkRepeated for both numbers of another actor's row. current is that row in the state.
func (a *Admission) checkRepeatedRow(actor Actor, row, current CounterRow) {
	a.checkRepeated(actor, row.P, current.P, math.MaxUint64-current.P)
	a.checkRepeated(actor, row.N, current.N, math.MaxUint64-current.N)
}

// Admit compares op with a state; see [Admission].
func (op CounterOp) Admit(state *Counter, a *Admission) {
	a.checkRowAddition(rowOf(op.N), state.Row(a.Maker), state.Value())
}

func (c *GCounter) admit(state *GCounter, a *Admission) {
	for actor, n := range c.All() {
		if actor == draftActor {
			GCounterOp{N: n}.Admit(state, a)
		} else {
			a.checkRepeated(actor, n, state.Row(actor), math.MaxUint64-state.Value())
		}
	}
}

// Admit compares op with a state; see [Admission].
func (op GCounterOp) Admit(state *GCounter, a *Admission) {
	a.checkAmount(op.N, math.MaxUint64-state.Value())
}

func (c *LexCounter) admit(state *LexCounter, a *Admission) {
	for _, r := range c.rowList() {
		switch {
		case r.actor == draftActor:
			a.checkSignedAmount(rowOf(r.V), headroomOf(state.Row(a.Maker).V), state.Value())
		case a.inLexFirst && a.Stranger && r.actor != BlockActor && r.compare(state.Row(r.actor)) > 0:
			a.refuseUnseen(r.actor)
		}
	}
}

// admit checks the draft's additions, and then the amounts that an untrusted reset claims to have observed. A reset that claims
// more than the state has would cancel future additions. It is refused if the row's replica is a member, and otherwise lowered to
// the state's amounts.
func (c *ResetCounter) admit(state *ResetCounter, a *Admission) {
	if c == nil {
		return
	}

	c.rows.eachActor(func(actor Actor, t countVector) bool {
		total, observed := rowsOf(t)
		if actor != draftActor {
			a.checkRepeatedRow(actor, total, state.Row(actor))
			return true
		}

		a.checkRowAddition(CounterRow{total.P - min(total.P, observed.P), total.N - min(total.N, observed.N)}, state.Row(a.Maker), state.Value())

		// If a reset has observed more than Maker has added, it would cancel this addition. Only a silo (ids from 2^63) can
		// detect this, because it knows its whole row. A reset of the ledger's row may arrive before the additions.
		if added, reset := rowsOf(state.rowList().ofActor(a.Maker)); a.Maker >= 2*FirstOpening && (reset.P > added.P || reset.N > added.N) {
			a.Refuse(Full, "a reset has named additions that replica %d has not made yet: use another variable", a.Maker)
		}

		return true
	})

	if !a.Stranger {
		return
	}

	for i, r := range c.rows {
		current := state.Row(r.actor).P
		if r.sub == observedN {
			current = state.Row(r.actor).N
		}

		switch {
		// Nothing to check for an addition, a reset of the draft's or its transaction's own additions, a device's reset of a
		// device's row (which Effect refuses), or a reset of amounts that the state has.
		case r.sub < observedP || r.actor >= BlockActor || a.Handed && r.actor.OnDevice() || r.n <= current:
		case a.Member(r.actor):
			a.refuseUnseen(r.actor)
		default:
			c.rows[i].n = current
			a.Changed = true
		}
	}

	c.rows = slices.DeleteFunc(c.rows, func(r countEntry) bool { return r.n == 0 })
}

// In a BoundedCounter, sub is the actor itself for increments, 0 for decrements, and the receiver for a transfer.

// admit checks the draft's increments and transfers. From an untrusted draft it drops the transfers between other replicas that
// the state lacks. Observe later adds the transfers that the state has.
func (c *BoundedCounter) admit(state *BoundedCounter, a *Admission) {
	current := state.rowList()
	for _, r := range c.rowList() {
		switch receiver := Actor(r.sub); {
		case r.actor != draftActor || receiver == 0: // another actor's number, checked below; or a decrement, which Effect checks
		case receiver == draftActor:
			a.checkAmount(r.n, math.MaxUint64-max(state.Value(), current.get(countKey{a.Maker, uint64(a.Maker)})))
		case a.Stranger && !a.Member(receiver):
			a.Refuse(Hopeless, "rights that go to replica %d would be lost: give them to a silo of the cluster", receiver)
		case a.Stranger:
			a.checkAmount(r.n, math.MaxUint64-current.get(countKey{a.Maker, r.sub}))
		}
	}

	isForged := func(r countEntry) bool {
		isTransfer := r.sub != 0 && r.sub != uint64(r.actor)
		return r.actor != draftActor && (isTransfer || a.inLexFirst) && r.n > current.get(r.countKey)
	}
	if a.Stranger && slices.ContainsFunc(c.rowList(), isForged) {
		rest := &BoundedCounter{}
		rest.Join(boundedOf(slices.DeleteFunc(c.rows, isForged)))
		*c = *rest
		a.Changed = true
	}
}

func (r *Register[V]) admit(state *Register[V], a *Admission) {
	current := int64(noStamp)
	if !state.IsEmpty() {
		current = state.stamp.timestamp
	}
	if !r.IsEmpty() {
		r.stamp = a.checkStamp(r.stamp, current)
	}
}

func (m *RegisterMap[K, V]) admit(state *RegisterMap[K, V], a *Admission) {
	var restamped keyMap[K, mapEntry[V]]
	for k, e := range m.entryMap().all {
		current := int64(noStamp)
		if old, ok := state.entryMap().get(k); ok {
			current = old.stamp.timestamp
		}

		if s := a.checkStamp(e.stamp, current); s != e.stamp {
			e.stamp = s
			restamped.put(k, e)
		}
	}

	for k, e := range restamped.all {
		m.put(k, e)
	}
}

func (p *Pair[A, B]) admit(state *Pair[A, B], a *Admission) {
	Admit(p.First(), state.First(), a)
	Admit(p.Second(), state.Second(), a)
}

func (p *LexPair[A, B]) admit(state *LexPair[A, B], a *Admission) {
	wasInLexFirst := a.inLexFirst
	writesBefore := a.ownWrites
	a.inLexFirst = true
	Admit(p.First(), state.First(), a)
	a.inLexFirst = wasInLexFirst

	// If the draft has itself written to the first part (a.ownWrites has grown), Observe will raise that write above the state's.
	if a.ownWrites == writesBefore && p.First().LessOrEqual(state.First()) && !state.First().LessOrEqual(p.First()) {
		return // the state's first part is larger, so a join ignores the draft's second part
	}

	Admit(p.Second(), state.Second(), a)
}

func (m *GMap[K, L]) admit(state *GMap[K, L], a *Admission) {
	for k, v := range m.entryMap().all {
		current, _ := state.entryMap().get(k)
		Admit(v, current, a)
	}
}
