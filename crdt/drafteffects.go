package crdt

import (
	"slices"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// This file has Effect and Observe of the types that are no compositions; see draft.go. In each Effect the receiver is the
// draft, m has the identity under which it takes effect, and own is what that actor stores for itself. The steps are:
//
//  1. If m only inspects the draft (admitOnly, rules.walk), return without a delta.
//  2. Refuse changes under another actor than draftActor (m.admits, m.admitsRow). Only that actor knows which of its dots
//     are free and how far its row is. With rules.check, return here.
//  3. Make the delta. Types with dots replace the draft's dots by fresh ones. Counters add the draft's row to the actor's.
//     Registers put the actor into the stamp.
//
// On the way, Effect reports to its caller. m.depends says whether the draft wins only over what it has observed. For a
// device's change, m.addsToRow notes an addition, and m.requiresSilo that the change cannot be made offline. requiresSilo
// returns true only for a device's change, and Effect then gives up.

// renamedDots is Effect of a Set, and of the types that wrap one. It returns the draft s with fresh dots of m in place of
// those of draftActor.
func renamedDots[E comparable](s, own *Set[E], m *Minter) (*Set[E], error) {
	if s.IsEmpty() || admitOnly(s, own, m) {
		return nil, nil
	}

	if w := m.rules.walk; w != nil {
		s.closeGaps(w)
		return nil, nil
	}

	if err := observedOf(&s.ctx, m); err != nil {
		return nil, err
	}

	for d := range s.allKept {
		if err := m.admits(d.Actor, own.Context().Contains(d)); err != nil {
			return nil, err
		}
	}

	if m.rules.check {
		return nil, nil
	}

	out := &Set[E]{encode: s.encode}
	fresh := Context{}
	first := m.Next + 1

	live := make([]pair[E], 0, s.live.size())
	for d, k := range s.allKept {
		if d.Actor == draftActor {
			d = m.Mint()
			fresh.AddRun(Run{d.Actor, d.Counter, d.Counter})
		}

		live = append(live, pair[E]{d, k.v})
		if !m.withdraws() {
			out.note(d, k.as)
		}
	}

	order.By(live, func(a, b pair[E]) int { return a.dot.Compare(b.dot) }) // draftActor sorted last, but m's actor may not
	if !m.withdraws() {
		out.live.setFlat(live)
	}

	out.ctx = renamedContext(&s.ctx, &fresh, m)
	m.closeGap(&out.ctx, own.Context(), first)
	return orNil(out), nil
}

// observedOf refuses a draft's context if it has dots of m's actor that are not minted yet. A later add with such a dot
// would be dead at once.
func observedOf(c *Context, m *Minter) error {
	for r := range c.Runs() {
		if r.Actor == m.Actor && r.To > m.Next && !m.rules.check && m.Actor != BlockActor {
			return &NotWritten{m.Actor}
		}
	}

	return nil
}

// renamedContext returns the context of the delta: the fresh dots, and those that the draft has observed in c. It leaves out
// dots that the draft both made and removed. It translates observed dots of a device (names.go) and of the draft's own
// atomic block (late.go). It changes fresh.
func renamedContext(c, fresh *Context, m *Minter) (out Context) {
	for r := range c.Runs() {
		switch {
		case r.Actor == draftActor: // fresh has those that are still live
		case m.naming() != nil:
			m.naming().observe(fresh, r, m)
		case r.Actor == BlockActor:
			if own, made := m.translateBlockRun(r); made {
				fresh.AddRun(own)
			}
		default:
			out.push(r)
		}
	}

	out.Join(fresh)
	return out
}

// Effect implements Operation. The live dots of the draft become fresh ones.
func (s *Set[E]) Effect(m *Minter, own *Set[E]) (*Set[E], error) {
	m.depends(observes(s.Context()))
	return renamedDots(s, own, m)
}

// Effect implements Operation, as Set.Effect.
func (s *RWSet[E]) Effect(m *Minter, own *RWSet[E]) (*RWSet[E], error) {
	m.depends(true)
	out, err := renamedDots(s.marks(), own.marks(), m)
	return (*RWSet[E])(out), err
}

// Effect implements Operation, as Set.Effect.
func (f *EWFlag) Effect(m *Minter, own *EWFlag) (*EWFlag, error) {
	m.depends(!f.On()) // an enable wins whatever it has observed
	out, err := renamedDots(f.marks(), own.marks(), m)
	return (*EWFlag)(out), err
}

// Effect implements Operation, as Set.Effect.
func (f *DWFlag) Effect(m *Minter, own *DWFlag) (*DWFlag, error) {
	m.depends(true)
	out, err := renamedDots(f.marks(), own.marks(), m)
	return (*DWFlag)(out), err
}

// Effect implements Operation, as Set.Effect.
func (r *MVRegister[V]) Effect(m *Minter, own *MVRegister[V]) (*MVRegister[V], error) {
	m.depends(true)
	out, err := renamedDots(r.inner(), own.inner(), m)
	return r.wrap(out), err
}

// Effect implements Operation, as Set.Effect.
func (g *Graph[V]) Effect(m *Minter, own *Graph[V]) (*Graph[V], error) {
	m.depends(observes(g.items().Context()))
	out, err := renamedDots(g.items(), own.items(), m)
	return graphOf(out), err
}

// Effect implements Operation, as Set.Effect.
func (m *ORMap[K, S]) Effect(as *Minter, own *ORMap[K, S]) (*ORMap[K, S], error) {
	if m.IsEmpty() || admitOnly(m, own, as) {
		return nil, nil
	}

	as.depends(observes(m.Context()))
	if w := as.rules.walk; w != nil {
		m.closeGaps(w)
		return nil, nil
	}

	if err := observedOf(m.Context(), as); err != nil {
		return nil, err
	}

	for d := range m.store.Dots() {
		if err := as.admits(d.Actor, own.Context().Contains(d)); err != nil {
			return nil, err
		}
	}

	if as.rules.check {
		return nil, nil
	}

	out := &ORMap[K, S]{}
	fresh := Context{}
	first := as.Next + 1

	for d := range m.store.Dots() {
		to := d
		if d.Actor == draftActor {
			to = as.Mint()
			fresh.AddRun(Run{to.Actor, to.Counter, to.Counter})
		}

		if !as.withdraws() {
			out.store.Take(&m.store, d, to)
		}
	}

	out.store.keys.ctx = renamedContext(m.Context(), &fresh, as)
	as.closeGap(out.Context(), own.Context(), first)
	return orNil(out), nil
}

// The draft of a counter has its amounts in a row of draftActor. Effect adds them to the row of m's actor.

// Effect implements Operation. It adds the draft's additions to the replica's row in own.
func (c *Counter) Effect(m *Minter, own *Counter) (*Counter, error) {
	if admitOnly(c, own, m) {
		return nil, nil
	}

	m.addsToRow()
	for _, r := range c.list() {
		have := own.Row(r.actor)
		if err := m.admitsRow(r.actor, r.P <= have.P && r.N <= have.N); err != nil {
			return nil, err
		}
	}

	if m.rules.check {
		return nil, nil
	}

	delta := &Counter{}
	for _, r := range c.list() {
		if r.actor != draftActor {
			delta.raise(r.actor, r.P, r.N)
			continue
		}

		mustOwn(m.Actor)
		row := own.Row(m.Actor)
		if r.P > 0 {
			delta.raise(m.Actor, m.add(row.P, r.P), 0)
		}
		if r.N > 0 {
			delta.raise(m.Actor, 0, m.add(row.N, r.N))
		}
	}

	own.Join(delta)
	return orNil(delta), nil
}

// Effect implements Operation, as Counter.Effect.
func (c *GCounter) Effect(m *Minter, own *GCounter) (*GCounter, error) {
	if admitOnly(c, own, m) {
		return nil, nil
	}

	m.addsToRow()
	for _, r := range c.list() {
		if err := m.admitsRow(r.of, r.n <= own.list().get(r.number)); err != nil {
			return nil, err
		}
	}

	if m.rules.check {
		return nil, nil
	}

	delta := &GCounter{}
	for _, r := range c.list() {
		if r.of == draftActor {
			mustOwn(m.Actor)
			r = amount{number{of: m.Actor}, m.add(own.Row(m.Actor), r.n)}
		}
		delta.sum.add(delta.rows.raise(r.number, r.n))
	}

	own.Join(delta)
	return orNil(delta), nil
}

// Effect implements Operation, as Counter.Effect.
func (c *LexCounter) Effect(m *Minter, own *LexCounter) (*LexCounter, error) {
	if admitOnly(c, own, m) {
		return nil, nil
	}

	m.addsToRow()
	for _, r := range c.list() {
		if err := m.admitsRow(r.actor, r.compare(own.Row(r.actor)) <= 0); err != nil {
			return nil, err
		}
	}

	if m.rules.check {
		return nil, nil
	}

	delta := &LexCounter{}
	for _, r := range c.list() {
		if r.actor != draftActor {
			delta.raise(r.actor, r.LexRow)
			continue
		}

		row := own.Row(m.Actor)
		sum := row.V + r.V
		delta.Join(LexCounterOp{N: r.V}.Effect(m.Actor, &row)) // nil when what went up came down again
		m.clipped = m.clipped || row.V != sum
	}

	own.Join(delta)
	return orNil(delta), nil
}

// Effect implements Operation. It adds the draft's additions that the draft did not reset to the replica's row in
// own. It resets what the draft observed of others.
func (c *ResetCounter) Effect(m *Minter, own *ResetCounter) (*ResetCounter, error) {
	if admitOnly(c, own, m) {
		return nil, nil
	}

	resets := slices.ContainsFunc(c.list(), func(a amount) bool { return a.sub == observedP || a.sub == observedN })
	m.depends(resets)
	m.addsToRow()

	if resets && m.requiresSilo("amounts that a reset has observed cannot be told apart in the ledger's row") {
		for _, a := range c.list() {
			m.observesDevice(a.of)
		}
		return nil, nil
	}

	if err := c.admitted(m, own); err != nil || m.rules.check {
		return nil, err
	}

	delta := &ResetCounter{}
	c.list().actors(func(a Actor, t tally) bool {
		total, observed := rowsOf(t)
		if a == BlockActor { // resets the block's earlier additions, which are the latest in the row of m's actor
			if observed.P > 0 {
				delta.rows.raise(number{m.Actor, observedP}, own.rows.get(number{m.Actor, resetP}))
			}
			if observed.N > 0 {
				delta.rows.raise(number{m.Actor, observedN}, own.rows.get(number{m.Actor, resetN}))
			}

			return true
		}

		if a != draftActor { // what a reset has observed of another actor
			delta.rows.join(t, nil)
			return true
		}

		mustOwn(m.Actor)
		add := func(sub, n uint64) {
			if n > 0 {
				k := number{m.Actor, sub}
				delta.rows.raise(k, m.add(own.rows.get(k), n))
			}
		}

		add(resetP, total.P-min(total.P, observed.P))
		add(resetN, total.N-min(total.N, observed.N))
		return true
	})

	own.Join(delta)
	return orNil(delta), nil
}

// admitted refuses additions under other identities than the draft's. The amounts that a reset has observed of others are
// allowed.
func (c *ResetCounter) admitted(m *Minter, own *ResetCounter) (err error) {
	c.list().actors(func(a Actor, t tally) bool {
		row, have := c.Row(a), own.Row(a)
		total, _ := rowsOf(t)
		if a == m.Actor || total != (CounterRow{}) {
			err = m.admitsRow(a, row.P <= have.P && row.N <= have.N)
		}

		return err == nil
	})

	return err
}

// Observe implements Observer. It adds to the draft who gave rights to whom, because a replica's own row does not
// contain what others gave it.
func (c *BoundedCounter) Observe(draft *BoundedCounter, _ int64) *BoundedCounter {
	out := draft.Clone()
	for _, r := range c.list() {
		if r.sub != 0 && r.sub != uint64(r.of) {
			out.rows.raise(r.number, r.n)
		}
	}

	return out
}

// Effect implements Operation. What the draft decremented or gave uses up the rights that the replica has in own. If
// these are too few, the error is *NoRights. A draft may decrement as much as its counter holds, whoever has the
// rights; they are checked only here.
func (c *BoundedCounter) Effect(m *Minter, own *BoundedCounter) (*BoundedCounter, error) {
	if admitOnly(c, own, m) {
		return nil, nil
	}

	mustOwn(m.Actor)

	// A device may only increment, and only if the draft names no rights of a device.
	spends := func(r amount) bool {
		return r.of == draftActor && r.sub != uint64(draftActor) || m.observesDevice(r.of) || m.observesDevice(Actor(r.sub))
	}
	m.addsToRow()

	if slices.ContainsFunc(c.list(), spends) && m.requiresSilo("only a silo knows the rights to a bounded counter") {
		return nil, nil
	}
	if err := c.admitted(m, own); err != nil || m.rules.check {
		return nil, err
	}

	mine := own.Clone() // all of it is done, or nothing
	delta := &BoundedCounter{}
	var gifts tally

	// In the draft's row, sub is draftActor for increments, 0 for decrements, and the receiver for a transfer. Numbers of
	// other rows stay as they are, and count towards the rights if they concern m's actor.
	var op BoundedCounterOp
	for _, r := range c.list() {
		switch {
		case r.of != draftActor:
			delta.rows.raise(r.number, r.n)
			if r.of == m.Actor || r.sub == uint64(m.Actor) {
				mine.count(r.number, mine.rows.raise(r.number, r.n))
			}
		case r.sub == uint64(draftActor):
			op.Inc = r.n
		case r.sub == 0:
			op.Dec = r.n
		default:
			gifts = append(gifts, r)
		}
	}

	m.add(mine.rows.get(number{m.Actor, uint64(m.Actor)}), op.Inc) // only notes an overflow; see Clipped
	done, err := op.Effect(m.Actor, mine)
	if err != nil {
		return nil, err
	}

	delta.Join(done)
	for _, g := range gifts {
		done, err = (BoundedCounterOp{Give: g.n, To: Actor(g.sub)}).Effect(m.Actor, mine)
		if err != nil {
			return nil, err
		}
		delta.Join(done)
	}

	own.Join(mine)
	return boundedOf(delta.rows), nil
}

// admitted refuses increments, decrements and transfers under other identities than the draft's. Outside CheckDraft it
// allows transfers by other replicas than m's, because Observe has added those.
func (c *BoundedCounter) admitted(m *Minter, own *BoundedCounter) error {
	for _, r := range c.list() {
		gift := r.sub != 0 && r.sub != uint64(r.of)
		if gift && r.of != m.Actor && r.sub != uint64(draftActor) && !m.rules.check {
			continue
		}
		if err := m.admitsRow(r.of, r.n <= own.list().get(r.number)); err != nil {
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
	out.stamp.at = r.Prepare(RegisterOp[V]{}, draft.stamp.observed(now)).Timestamp
	return out
}

// observed returns the least timestamp for a draft's write: now, or a later one that another replica has given it already.
func (s stamp) observed(now int64) int64 {
	if s.at == DraftTime {
		return now
	}
	return max(now, s.at)
}

// Effect implements Operation. The write gets the id of the replica.
func (r *Register[V]) Effect(m *Minter, own *Register[V]) (*Register[V], error) {
	if r.IsEmpty() || admitOnly(r, own, m) {
		return nil, nil
	}

	s, err := r.stamp.of(m, m.rules.check && r.LessOrEqual(own))
	if err != nil || m.rules.check {
		return nil, err
	}

	out := r.Clone()
	out.stamp = s
	return out, nil
}

// of returns the stamp with m's actor in place of a draft's. It checks the stamp of any other actor with m.admits, and known
// says that own has that write.
func (s stamp) of(m *Minter, known bool) (stamp, error) {
	switch {
	case s.actor != draftActor:
		return s, m.admits(s.actor, known)
	case s.at == DraftTime && !m.rules.check:
		return s, errNotObserved
	}

	return m.naming().sign(s.at, m.Actor), nil
}

// Observe implements Observer. It does for each key what Register.Observe does.
func (m *RegisterMap[K, V]) Observe(draft *RegisterMap[K, V], now int64) *RegisterMap[K, V] {
	out := draft.like()
	for k, e := range draft.list().all {
		if e.stamp.actor == draftActor {
			e.stamp.at = e.stamp.observed(now)
			if held, ok := m.list().get(k); ok {
				e.stamp.at = nextStamp(e.stamp.at, held.stamp.at)
			}
		}

		out.put(k, e)
	}

	return out
}

// Effect implements Operation. The writes get the id of the replica.
func (m *RegisterMap[K, V]) Effect(as *Minter, own *RegisterMap[K, V]) (_ *RegisterMap[K, V], err error) {
	if admitOnly(m, own, as) {
		return nil, nil
	}

	out := m.like()
	for k, e := range m.list().all {
		held, ok := own.list().get(k)
		e.stamp, err = e.stamp.of(as, ok && e.stamp.at <= held.stamp.at)
		if err != nil {
			return nil, err
		}

		out.put(k, e)
	}

	if as.rules.check {
		return nil, nil
	}

	return orNil(out), nil
}

// The deltas of the remaining types need no identity, so a draft is its own delta.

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
