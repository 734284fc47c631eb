package crdt

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file has the Effect and Observe methods of the types that are not compositions; see draft.go. In each Effect the receiver
// is the draft, m has the replica id under which it takes effect, and writerState is the state that this actor stores for itself.
// The steps are:
//
//  1. If m only inspects the draft (admitOnly, options.walk), return without a delta.
//  2. Refuse changes under any actor other than draftActor (m.checkActor, m.checkRow). Only that actor knows which of its dots
//     are unused and what its row contains. With options.checkOnly, return here.
//  3. Create the delta. Types with dots replace the draft's dots with fresh ones. Counters add the draft's row to the actor's
//     row. Registers put the actor into the stamp, which is the pair of timestamp and actor.
//
// Along the way, Effect reports facts to its caller. m.noteDependent records whether the draft overrides only the changes that it
// has observed, and so depends on the state from which it was made. For a device's change, m.noteRowAddition records an addition,
// and m.requiresSilo records that the change cannot be made offline. requiresSilo returns true only for a device's change, and
// Effect then returns early.

// setEffect implements Effect for a Set, and for the types that wrap one. It returns the draft s with fresh dots of m in place of
// the dots of draftActor.
func setEffect[E comparable](s, writerState *Set[E], m *Minter) (*Set[E], error) {
	if s.IsEmpty() || admitOnly(s, writerState, m) {
		return nil, nil
	}

	if w := m.options.walk; w != nil {
		s.closeGaps(w)
		return nil, nil
	}

	if err := checkObservedDots(&s.ctx, m); err != nil {
		return nil, err
	}

	for d := range s.allWithRaw {
		if err := m.checkActor(d.Actor, writerState.Context().Contains(d)); err != nil {
			return nil, err
		}
	}

	if m.options.checkOnly {
		return nil, nil
	}

	out := &Set[E]{encode: s.encode}
	fresh := Context{}
	first := m.Next + 1

	live := make([]dotElement[E], 0, s.live.size())
	for d, k := range s.allWithRaw {
		if d.Actor == draftActor {
			d = m.Mint()
			fresh.AddRun(Run{d.Actor, d.Counter, d.Counter})
		}

		live = append(live, dotElement[E]{d, k.v})
		if !m.isUndo() {
			out.setRaw(d, k.raw)
		}
	}

	order.By(live, func(a, b dotElement[E]) int { return a.dot.Compare(b.dot) }) // draftActor sorted last, but m's actor may not
	if !m.isUndo() {
		out.live.setFlat(live)
	}

	out.ctx = deltaContext(&s.ctx, &fresh, m)
	m.closeGap(&out.ctx, writerState.Context(), first)
	return orNil(out), nil
}

// checkObservedDots refuses a draft's context if it has dots of m's actor that are not minted yet. A later add with such a dot
// would be dead immediately.
func checkObservedDots(c *Context, m *Minter) error {
	for r := range c.Runs() {
		if r.Actor == m.Actor && r.To > m.Next && !m.options.checkOnly && m.Actor != BlockActor {
			return &NotWritten{m.Actor}
		}
	}

	return nil
}

// deltaContext returns the context of the delta: the fresh dots, and the dots that the draft has observed in c. It leaves out
// dots that the draft both added and removed. It translates observed dots of a device (draft_device.go) and of the draft's own
// transaction (draft_transaction.go). It changes fresh.
func deltaContext(c, fresh *Context, m *Minter) (out Context) {
	for r := range c.Runs() {
		switch {
		case r.Actor == draftActor: // fresh has the draft's dots that are still live
		case m.deviceSettings() != nil:
			m.deviceSettings().observe(fresh, r, m)
		case r.Actor == BlockActor:
			if translated, ok := m.translateTransactionRun(r); ok {
				fresh.AddRun(translated)
			}
		default:
			out.push(r)
		}
	}

	out.Join(fresh)
	return out
}

// Effect implements Operation. The live dots of the draft become fresh ones.
func (s *Set[E]) Effect(m *Minter, writerState *Set[E]) (*Set[E], error) {
	m.noteDependent(observesOthers(s.Context()))
	return setEffect(s, writerState, m)
}

// Effect implements Operation, as Set.Effect.
func (s *RWSet[E]) Effect(m *Minter, writerState *RWSet[E]) (*RWSet[E], error) {
	m.noteDependent(true)
	out, err := setEffect(s.inner(), writerState.inner(), m)
	return (*RWSet[E])(out), err
}

// Effect implements Operation, as Set.Effect.
func (f *EWFlag) Effect(m *Minter, writerState *EWFlag) (*EWFlag, error) {
	m.noteDependent(!f.On()) // an enable wins regardless of what it has observed
	out, err := setEffect(f.inner(), writerState.inner(), m)
	return (*EWFlag)(out), err
}

// Effect implements Operation, as Set.Effect.
func (f *DWFlag) Effect(m *Minter, writerState *DWFlag) (*DWFlag, error) {
	m.noteDependent(true)
	out, err := setEffect(f.inner(), writerState.inner(), m)
	return (*DWFlag)(out), err
}

// Effect implements Operation, as Set.Effect.
func (r *MVRegister[V]) Effect(m *Minter, writerState *MVRegister[V]) (*MVRegister[V], error) {
	m.noteDependent(true)
	out, err := setEffect(r.inner(), writerState.inner(), m)
	return r.wrap(out), err
}

// Effect implements Operation, as Set.Effect.
func (g *Graph[V]) Effect(m *Minter, writerState *Graph[V]) (*Graph[V], error) {
	m.noteDependent(observesOthers(g.items().Context()))
	out, err := setEffect(g.items(), writerState.items(), m)
	return graphOf(out), err
}

// Effect implements Operation, as Set.Effect.
func (m *ORMap[K, S]) Effect(minter *Minter, writerState *ORMap[K, S]) (*ORMap[K, S], error) {
	if m.IsEmpty() || admitOnly(m, writerState, minter) {
		return nil, nil
	}

	minter.noteDependent(observesOthers(m.Context()))
	if w := minter.options.walk; w != nil {
		m.closeGaps(w)
		return nil, nil
	}

	if err := checkObservedDots(m.Context(), minter); err != nil {
		return nil, err
	}

	for d := range m.store.Dots() {
		if err := minter.checkActor(d.Actor, writerState.Context().Contains(d)); err != nil {
			return nil, err
		}
	}

	if minter.options.checkOnly {
		return nil, nil
	}

	out := &ORMap[K, S]{}
	fresh := Context{}
	first := minter.Next + 1

	for d := range m.store.Dots() {
		newDot := d
		if d.Actor == draftActor {
			newDot = minter.Mint()
			fresh.AddRun(Run{newDot.Actor, newDot.Counter, newDot.Counter})
		}

		if !minter.isUndo() {
			out.store.Take(&m.store, d, newDot)
		}
	}

	out.store.keys.ctx = deltaContext(m.Context(), &fresh, minter)
	minter.closeGap(out.Context(), writerState.Context(), first)
	return orNil(out), nil
}

// The draft of a counter has the amounts that it adds and subtracts in a row of draftActor. Effect adds them to the row of m's
// actor.

// Effect implements Operation. It adds the draft's additions to the replica's row in writerState.
func (c *Counter) Effect(m *Minter, writerState *Counter) (*Counter, error) {
	if admitOnly(c, writerState, m) {
		return nil, nil
	}

	m.noteRowAddition()
	for _, r := range c.rowList() {
		storedRow := writerState.Row(r.actor)
		if err := m.checkRow(r.actor, r.P <= storedRow.P && r.N <= storedRow.N); err != nil {
			return nil, err
		}
	}

	if m.options.checkOnly {
		return nil, nil
	}

	delta := &Counter{}
	for _, r := range c.rowList() {
		if r.actor != draftActor {
			delta.raise(r.actor, r.P, r.N)
			continue
		}

		mustBeReplica(m.Actor)
		row := writerState.Row(m.Actor)
		if r.P > 0 {
			delta.raise(m.Actor, m.add(row.P, r.P), 0)
		}
		if r.N > 0 {
			delta.raise(m.Actor, 0, m.add(row.N, r.N))
		}
	}

	writerState.Join(delta)
	return orNil(delta), nil
}

// Effect implements Operation, as Counter.Effect.
func (c *GCounter) Effect(m *Minter, writerState *GCounter) (*GCounter, error) {
	if admitOnly(c, writerState, m) {
		return nil, nil
	}

	m.noteRowAddition()
	for _, r := range c.rowList() {
		if err := m.checkRow(r.actor, r.n <= writerState.rowList().get(r.countKey)); err != nil {
			return nil, err
		}
	}

	if m.options.checkOnly {
		return nil, nil
	}

	delta := &GCounter{}
	for _, r := range c.rowList() {
		if r.actor == draftActor {
			mustBeReplica(m.Actor)
			r = countEntry{countKey{actor: m.Actor}, m.add(writerState.Row(m.Actor), r.n)}
		}
		delta.sum.add(delta.rows.raise(r.countKey, r.n))
	}

	writerState.Join(delta)
	return orNil(delta), nil
}

// Effect implements Operation, as Counter.Effect.
func (c *LexCounter) Effect(m *Minter, writerState *LexCounter) (*LexCounter, error) {
	if admitOnly(c, writerState, m) {
		return nil, nil
	}

	m.noteRowAddition()
	for _, r := range c.rowList() {
		if err := m.checkRow(r.actor, r.compare(writerState.Row(r.actor)) <= 0); err != nil {
			return nil, err
		}
	}

	if m.options.checkOnly {
		return nil, nil
	}

	delta := &LexCounter{}
	for _, r := range c.rowList() {
		if r.actor != draftActor {
			delta.raise(r.actor, r.LexRow)
			continue
		}

		row := writerState.Row(m.Actor)
		sum := row.V + r.V
		delta.Join(LexCounterOp{N: r.V}.Effect(m.Actor, &row)) // nil if increments and decrements cancel out
		m.clipped = m.clipped || row.V != sum
	}

	writerState.Join(delta)
	return orNil(delta), nil
}

// Effect implements Operation. It adds the draft's additions that the draft did not reset to the replica's row in writerState. It
// resets the amounts of other replicas that the draft observed.
func (c *ResetCounter) Effect(m *Minter, writerState *ResetCounter) (*ResetCounter, error) {
	if admitOnly(c, writerState, m) {
		return nil, nil
	}

	resets := slices.ContainsFunc(c.rowList(), func(a countEntry) bool { return a.sub == observedP || a.sub == observedN })
	m.noteDependent(resets)
	m.noteRowAddition()

	if resets && m.requiresSilo("amounts that a reset has observed cannot be told apart in the ledger's row") {
		for _, a := range c.rowList() {
			m.observesDevice(a.actor)
		}
		return nil, nil
	}

	if err := c.checkActors(m, writerState); err != nil || m.options.checkOnly {
		return nil, err
	}

	delta := &ResetCounter{}
	c.rowList().eachActor(func(a Actor, t countVector) bool {
		total, observed := rowsOf(t)
		if a == BlockActor { // resets the transaction's earlier additions, which are the latest in the row of m's actor
			if observed.P > 0 {
				delta.rows.raise(countKey{m.Actor, observedP}, writerState.rows.get(countKey{m.Actor, totalP}))
			}
			if observed.N > 0 {
				delta.rows.raise(countKey{m.Actor, observedN}, writerState.rows.get(countKey{m.Actor, totalN}))
			}

			return true
		}

		if a != draftActor { // the amounts of another actor that a reset has observed
			delta.rows.join(t, nil)
			return true
		}

		mustBeReplica(m.Actor)
		add := func(sub, n uint64) {
			if n > 0 {
				k := countKey{m.Actor, sub}
				delta.rows.raise(k, m.add(writerState.rows.get(k), n))
			}
		}

		add(totalP, total.P-min(total.P, observed.P))
		add(totalN, total.N-min(total.N, observed.N))
		return true
	})

	writerState.Join(delta)
	return orNil(delta), nil
}

// checkActors refuses additions under any replica id other than the draft's. It allows the amounts of other actors that a reset has
// observed.
func (c *ResetCounter) checkActors(m *Minter, writerState *ResetCounter) (err error) {
	c.rowList().eachActor(func(a Actor, t countVector) bool {
		row, storedRow := c.Row(a), writerState.Row(a)
		total, _ := rowsOf(t)
		if a == m.Actor || total != (CounterRow{}) {
			err = m.checkRow(a, row.P <= storedRow.P && row.N <= storedRow.N)
		}

		return err == nil
	})

	return err
}

// Observe implements Observer. It adds all known transfers of rights to the draft, because a replica's own row does not contain
// the transfers that it has received.
func (c *BoundedCounter) Observe(draft *BoundedCounter, _ int64) *BoundedCounter {
	out := draft.Clone()
	for _, r := range c.rowList() {
		if r.sub != 0 && r.sub != uint64(r.actor) {
			out.rows.raise(r.countKey, r.n)
		}
	}

	return out
}

// Effect implements Operation. The draft's decrements and transfers use up the rights that the replica has in writerState. If these
// are insufficient, the error is *NoRights. A draft may decrement by up to its counter's value, regardless of which replica has the
// rights; the rights are checked only here.
func (c *BoundedCounter) Effect(m *Minter, writerState *BoundedCounter) (*BoundedCounter, error) {
	if admitOnly(c, writerState, m) {
		return nil, nil
	}

	mustBeReplica(m.Actor)

	// A device may only increment, and only if the draft refers to no rights of a device.
	spends := func(r countEntry) bool {
		return r.actor == draftActor && r.sub != uint64(draftActor) || m.observesDevice(r.actor) || m.observesDevice(Actor(r.sub))
	}
	m.noteRowAddition()

	if slices.ContainsFunc(c.rowList(), spends) && m.requiresSilo("only a silo knows the rights to a bounded counter") {
		return nil, nil
	}
	if err := c.checkActors(m, writerState); err != nil || m.options.checkOnly {
		return nil, err
	}

	stateCopy := writerState.Clone() // work on a copy, so that the change is all or nothing
	delta := &BoundedCounter{}
	var transfers countVector

	// In the draft's row, sub is draftActor for increments, 0 for decrements, and the receiver for a transfer. Numbers of
	// other rows stay as they are, and count towards the rights if they concern m's actor.
	var op BoundedCounterOp
	for _, r := range c.rowList() {
		switch {
		case r.actor != draftActor:
			delta.rows.raise(r.countKey, r.n)
			if r.actor == m.Actor || r.sub == uint64(m.Actor) {
				stateCopy.addToSums(r.countKey, stateCopy.rows.raise(r.countKey, r.n))
			}
		case r.sub == uint64(draftActor):
			op.Inc = r.n
		case r.sub == 0:
			op.Dec = r.n
		default:
			transfers = append(transfers, r)
		}
	}

	m.add(stateCopy.rows.get(countKey{m.Actor, uint64(m.Actor)}), op.Inc) // only records an overflow; see Clipped
	opDelta, err := op.Effect(m.Actor, stateCopy)
	if err != nil {
		return nil, err
	}

	delta.Join(opDelta)
	for _, g := range transfers {
		opDelta, err = (BoundedCounterOp{Give: g.n, To: Actor(g.sub)}).Effect(m.Actor, stateCopy)
		if err != nil {
			return nil, err
		}
		delta.Join(opDelta)
	}

	writerState.Join(stateCopy)
	return boundedOf(delta.rows), nil
}

// checkActors refuses increments, decrements and transfers under any replica id other than the draft's. Outside CheckDraft it
// allows transfers by replicas other than m's, because Observe has added them.
func (c *BoundedCounter) checkActors(m *Minter, writerState *BoundedCounter) error {
	for _, r := range c.rowList() {
		isTransfer := r.sub != 0 && r.sub != uint64(r.actor)
		if isTransfer && r.actor != m.Actor && r.sub != uint64(draftActor) && !m.options.checkOnly {
			continue
		}
		if err := m.checkRow(r.actor, r.n <= writerState.rowList().get(r.countKey)); err != nil {
			return err
		}
	}

	return nil
}

// Observe implements Observer. The draft's write gets the timestamp now, or one just above that of the write that it
// replaces, if that is later.
func (r *Register[V]) Observe(draft *Register[V], now int64) *Register[V] {
	if draft.Actor() != draftActor {
		return draft
	}

	out := draft.Clone()
	out.stamp.timestamp = r.Prepare(RegisterOp[V]{}, draft.stamp.minTimestamp(now)).Timestamp
	return out
}

// minTimestamp returns the lowest timestamp for a draft's write: now, or a later timestamp that another replica has already
// assigned to it.
func (s stamp) minTimestamp(now int64) int64 {
	if s.timestamp == DraftTime {
		return now
	}
	return max(now, s.timestamp)
}

// Effect implements Operation. The write gets the id of the replica.
func (r *Register[V]) Effect(m *Minter, writerState *Register[V]) (*Register[V], error) {
	if r.IsEmpty() || admitOnly(r, writerState, m) {
		return nil, nil
	}

	s, err := r.stamp.withActor(m, m.options.checkOnly && r.LessOrEqual(writerState))
	if err != nil || m.options.checkOnly {
		return nil, err
	}

	out := r.Clone()
	out.stamp = s
	return out, nil
}

// withActor returns the stamp with m's actor in place of draftActor. It checks the stamp of any other actor with m.checkActor,
// where known reports whether the writer state has that write.
func (s stamp) withActor(m *Minter, known bool) (stamp, error) {
	switch {
	case s.actor != draftActor:
		return s, m.checkActor(s.actor, known)
	case s.timestamp == DraftTime && !m.options.checkOnly:
		return s, errNotObserved
	}

	return m.deviceSettings().stampFor(s.timestamp, m.Actor), nil
}

// Observe implements Observer. It does for each key what Register.Observe does.
func (m *RegisterMap[K, V]) Observe(draft *RegisterMap[K, V], now int64) *RegisterMap[K, V] {
	out := draft.emptyLike()
	for k, e := range draft.entryMap().all {
		if e.stamp.actor == draftActor {
			e.stamp.timestamp = e.stamp.minTimestamp(now)
			if current, ok := m.entryMap().get(k); ok {
				e.stamp.timestamp = nextStamp(e.stamp.timestamp, current.stamp.timestamp)
			}
		}

		out.put(k, e)
	}

	return out
}

// Effect implements Operation. The writes get the id of the replica.
func (m *RegisterMap[K, V]) Effect(minter *Minter, writerState *RegisterMap[K, V]) (_ *RegisterMap[K, V], err error) {
	if admitOnly(m, writerState, minter) {
		return nil, nil
	}

	out := m.emptyLike()
	for k, e := range m.entryMap().all {
		current, ok := writerState.entryMap().get(k)
		e.stamp, err = e.stamp.withActor(minter, ok && e.stamp.timestamp <= current.stamp.timestamp)
		if err != nil {
			return nil, err
		}

		out.put(k, e)
	}

	if minter.options.checkOnly {
		return nil, nil
	}

	return orNil(out), nil
}

// The deltas of the remaining types need no replica id, so a draft is its own delta.

// Effect implements Operation.
func (s *GSet[E]) Effect(*Minter, *GSet[E]) (*GSet[E], error) { return orNil(s), nil }

// Effect implements Operation.
func (s *TwoPhaseSet[E]) Effect(*Minter, *TwoPhaseSet[E]) (*TwoPhaseSet[E], error) {
	return orNil(s), nil
}

// Effect implements Operation.
func (f *GFlag) Effect(*Minter, *GFlag) (*GFlag, error) { return orNil(f), nil }

// Effect implements Operation.
func (r *MaxRegister[V]) Effect(*Minter, *MaxRegister[V]) (*MaxRegister[V], error) {
	return orNil(r), nil
}

// Effect implements Operation.
func (r *MinRegister[V]) Effect(*Minter, *MinRegister[V]) (*MinRegister[V], error) {
	return orNil(r), nil
}

// Effect implements Operation.
func (x *IVar[V]) Effect(*Minter, *IVar[V]) (*IVar[V], error) { return orNil(x), nil }

// Effect implements Operation.
func (g *TwoPhaseGraph[V]) Effect(*Minter, *TwoPhaseGraph[V]) (*TwoPhaseGraph[V], error) {
	return orNil(g), nil
}

// Effect implements Operation.
func (o *PartialOrder[E]) Effect(*Minter, *PartialOrder[E]) (*PartialOrder[E], error) {
	return orNil(o), nil
}
