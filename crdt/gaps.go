package crdt

import (
	"cmp"
	"math"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// Each part of a composition has its own context, but one minter makes the dots of all parts. So a part's context gets a gap
// for each dot that went to another part, and grows with every change. Say that dots 1 and 3 go to part A, and 2 to part B.
// Then A has the runs 1 and 3. A delta that gives A the dot 2, dead, makes them one run, and changes no value.
//
// Only the actor that minted the dots may make that delta. For other replicas, a live dot may still be on its way, and the
// delta would kill it. There are two ways:
//
//  - Effect closes gaps with each change. own has a context for each part, with the dots that the actor has given it.
//    trackDots collects those of all parts, and closeGap adds the others' dots to a part's delta.
//  - CloseGaps closes them later, from a whole state (gapWalk).
//
// An actor sometimes drops a part of own: the second part of a LexPair, or an old key of a GMap (prune). dotRecord then
// keeps that part's dots for the other parts.

// CloseGaps returns the delta that closes the gaps which m's dots left in the contexts of a composition's parts, or
// nil if there are none. A gap takes 2 bytes in the encoding of the state. Join the delta, store it and send it, like
// that of any change. It changes no value. A replica that hears of it before the changes has the key of a GMap early,
// with an empty value.
//
// Call it now and then if m is the Minter of several parts, and you change them by their mutators. It is not needed
// for drafts (see [Effect]), for an [ORMap], or if each part has a Minter of its own. The state must hold all changes
// for which m has minted dots: a live dot that it lacks would die.
//
// It costs a walk over all parts of a [Pair], a [LexPair], a [GMap] and a struct with a [Layout]. It leaves the first
// part of a LexPair alone, because a change there drops the second part.
//
// Variables of a cluster close their gaps by themselves, with one exception: if atomic blocks change a map of sets,
// only the 256 keys that were changed last are kept free of gaps.
func CloseGaps[L Lattice[L]](state L, m *Minter) L {
	return orNil(closePart(state, &gapWalk{upTo: Dot{m.Actor, m.Next}}))
}

// LeaveGaps stops Effect with m from closing gaps, which saves bytes: deltas name only the dots that they mint and remove,
// and own stores no dots. It is for callers that use CloseGaps instead.
func (m *Minter) LeaveGaps() { m.rules.gaps = true }

// gapWalk visits the parts of a composition that have a context. It finds gaps, and collects the dots that the parts have
// seen. It also reaches the Layout inside a type of another package, so FineDigest, walkFields and Rename use it too.
type gapWalk struct {
	seen Context // what the parts have seen
	more bool    // some part holds more than dead dots
	upTo Dot     // the last dot of the actor whose gaps are closed; zero: none are
	kept Context // if set, the first context that is visited yields these dots instead of gaps; see dotRecord
	made any     // the delta that a Layout has just returned

	// layout is set by FineDigest. A Layout then visits no field, and passes it the function that makes its digests.
	layout func(digestOf func(fine bool) []byte)
	// fields is set by walkFields. A Layout then lists its fields.
	fields *fieldWalk
	// rename is set by Rename. Each context is then changed in place.
	rename Renaming
}

// gapped is implemented by the types of this package that have dots.
type gapped[L any] interface {
	// closeGaps returns the delta that closes the gaps of the walk's actor, and adds what the receiver has seen.
	closeGaps(w *gapWalk) L
}

// closePart visits a part, and returns the delta that closes its gaps. For a type of another package it calls Effect with
// rules.walk set, which leads to the type's Layout. It uses the result only if that is the very delta which the Layout
// returned.
func closePart[L Lattice[L]](part L, w *gapWalk) (none L) {
	if part.IsEmpty() {
		return none
	}
	if p, ok := any(part).(gapped[L]); ok {
		return p.closeGaps(w)
	}

	w.made = nil
	if op, ok := any(part).(Operation[L]); ok {
		m := &Minter{Actor: draftActor, draft: true, rules: draftRules{check: true, walk: w}}
		if delta, err := op.Effect(m, none.Clone()); err == nil && w.made != nil && any(delta) == w.made {
			return delta
		}
	}

	w.more = true
	return none
}

// of visits one context. Usually it adds c to seen, and returns the gaps between the runs of upTo's actor. With rename set,
// it changes c instead. With kept set, it returns those dots, once.
func (w *gapWalk) of(c *Context) (gaps Context) {
	if w.rename != nil {
		c.rename(w.rename)
		return gaps
	}

	w.seen.Join(c)
	if !w.kept.IsEmpty() {
		gaps = w.kept
		w.kept = Context{}
		return gaps
	}

	last := uint64(0)
	c.within(Run{w.upTo.Actor, 1, w.upTo.Counter}, func(r Run) {
		if last > 0 {
			gaps.push(Run{r.Actor, last + 1, r.From - 1})
		}
		last = r.To
	})

	return gaps
}

func (s *Set[E]) closeGaps(w *gapWalk) *Set[E] {
	w.more = w.more || s.Size() > 0
	return orNil(&Set[E]{ctx: w.of(s.Context())})
}

func (s *RWSet[E]) closeGaps(w *gapWalk) *RWSet[E] { return (*RWSet[E])(s.marks().closeGaps(w)) }

func (f *EWFlag) closeGaps(w *gapWalk) *EWFlag { return (*EWFlag)(f.marks().closeGaps(w)) }

func (f *DWFlag) closeGaps(w *gapWalk) *DWFlag { return (*DWFlag)(f.marks().closeGaps(w)) }

func (r *MVRegister[V]) closeGaps(w *gapWalk) *MVRegister[V] { return r.wrap(r.inner().closeGaps(w)) }

func (g *Graph[V]) closeGaps(w *gapWalk) *Graph[V] { return graphOf(g.items().closeGaps(w)) }

func (m *ORMap[K, S]) closeGaps(w *gapWalk) *ORMap[K, S] {
	w.more = w.more || m.Size() > 0
	return deltaOf(Change[*MapStore[K, S]]{Context: w.of(m.Context())})
}

func (p *Pair[A, B]) closeGaps(w *gapWalk) *Pair[A, B] {
	return pairOrNil(closePart(p.First(), w), closePart(p.Second(), w))
}

func (p *LexPair[A, B]) closeGaps(w *gapWalk) *LexPair[A, B] {
	if !w.kept.IsEmpty() {
		return nil // a delta of the second part would carry the first part too
	}

	seen, only := onlyDots(p.First()) // only read: a change of the first part would drop the second
	w.seen.Join(&seen)
	w.more = w.more || !only

	return p.second(closePart(p.Second(), w))
}

func (m *GMap[K, L]) closeGaps(w *gapWalk) *GMap[K, L] {
	out := m.like()
	for k, v := range m.list().all {
		if gaps := closePart(v, w); !gaps.IsEmpty() {
			out.put(k, gaps)
		}
	}

	return orNil(out)
}

func (l *Layout[S]) closeGaps(s *S, w *gapWalk) *S {
	if w.layout != nil {
		w.layout(func(fine bool) []byte { return l.digest(s, fine) })
		return nil
	}

	if w.fields != nil {
		l.walkFields(s, *w.fields)
		return nil
	}

	w.more = w.more || len(l.sideTable.get(s)) > 0 // fields that this build lacks may hold anything
	out := new(S)
	for _, f := range l.fields {
		f.closeGaps(s, w, out)
	}

	out = l.Delta(out)
	w.made = any(out)
	return out
}

// mintedDots has the dots that a minter's actor has given to any part of one composition, by drafts.
type mintedDots struct {
	dots   Context
	stored func() Context // reads the dots that own has; nil after the first call
}

// all returns the dots that a has made for parts. The first call adds those in own, also those that dotRecord has stored
// under draftActor.
func (t *mintedDots) all(a Actor) *Context {
	if t.stored != nil {
		stored := t.stored()
		for _, of := range []Actor{a, draftActor} {
			stored.within(Run{of, 1, math.MaxUint64}, func(r Run) { t.dots.AddRun(Run{a, r.From, r.To}) })
		}
		t.stored = nil
	}

	return &t.dots
}

// trackDots makes the Effects of a composition's parts close gaps, until done is called. It does nothing for a type with a
// single context, in a nested call, or if m's rules make no deltas or leave gaps.
func trackDots[L Lattice[L]](m *Minter, own L) (done func()) {
	if m == nil || m.rules.gaps || m.rules.check || m.rules.mintedDots != nil || m.Actor >= BlockActor {
		return func() {}
	}
	if _, one := any(own).(interface{ Context() *Context }); one {
		return func() {}
	}

	m.rules.mintedDots = &mintedDots{stored: func() Context {
		seen, _ := onlyDots(own)
		return seen
	}}

	return func() { m.rules.mintedDots = nil }
}

// closeGap adds to the context of a part's delta, as dead, the dots that m's actor has given to other parts since this part
// got its last one. own is the context that the actor stores for the part, and first is the counter of the delta's first new
// dot.
func (m *Minter) closeGap(delta, own *Context, first uint64) {
	t := m.rules.mintedDots
	if t == nil || first > m.Next { // gaps are not closed, or the delta has no new dot
		return
	}

	if last := own.Max(m.Actor); last > 0 && last+1 < first {
		t.all(m.Actor).within(Run{m.Actor, last + 1, first - 1}, func(r Run) {
			delta.AddRun(r)
			own.AddRun(r)
		})
	}

	fresh := Run{m.Actor, first, m.Next}
	own.AddRun(fresh)
	t.dots.AddRun(fresh)
}

// onlyDots returns the dots that l has seen, and says whether it holds nothing else.
func onlyDots[L Lattice[L]](l L) (seen Context, only bool) {
	var w gapWalk
	closePart(l, &w)
	return w.seen, !w.more
}

// dotRecord is called when an actor drops a part of own. Other parts still need that part's dots to close their gaps. So it
// returns a state of the same type that has only the dots which m's actor has minted so far, all dead. They are stored under
// draftActor, because closeGap would take dots of m's actor for the last ones of that part.
func dotRecord[L Lattice[L]](dropped L, m *Minter) (none L) {
	if m.rules.mintedDots == nil {
		return none
	}

	w := gapWalk{}
	for r := range m.rules.mintedDots.all(m.Actor).Runs() {
		w.kept.push(Run{draftActor, r.From, r.To})
	}

	return closePart(dropped, &w)
}

// trackedKeys is how many keys a GMap in own may have before prune drops some.
const trackedKeys = 256

// prune looks at the keys for which own stores only dots, and drops the half whose last dots are the oldest. The next key
// takes over the record of their dots. When a dropped key gets a dot again, the gap before that dot stays.
func (m *GMap[K, L]) prune(as *Minter) {
	type key struct {
		k    kept[K]
		v    L
		last uint64
	}

	var keys []key
	for _, e := range m.entries.sorted(m.keys) { // in order, so that all replicas of the ledger drop the same keys
		if seen, only := onlyDots(e.value); only {
			keys = append(keys, key{e.key, e.value, seen.Max(as.Actor)})
		}
	}

	order.StableBy(keys, func(a, b key) int { return cmp.Compare(a.last, b.last) })
	half := len(keys) / 2
	if left := dotRecord(keys[0].v, as); !left.IsEmpty() {
		keys[half].v.Join(left)
	}

	for _, k := range keys[:half] {
		m.entries.delete(k.k)
	}
}
