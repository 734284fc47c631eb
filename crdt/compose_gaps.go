package crdt

import (
	"cmp"
	"math"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// Each part of a composition (a Pair, LexPair, GMap or struct with a Layout) has its own causal context, but one Minter allocates
// the dots of all parts. So a part's context gets a gap for each dot that went to another part, and grows with every change.
// Suppose that dots 1 and 3 go to part A, and dot 2 to part B. Then A has the runs 1 and 3. A delta that gives A the dot 2 as a
// dead dot (one without a value) merges them into one run, and changes no value.
//
// Only the actor that minted the dots may create that delta. From another replica's point of view, the gap may be a live dot that
// is still in transit, and the delta would remove it. Gaps are closed in two ways:
//
//   - Effect closes gaps with each change. Its argument writerState, the state that the actor stores for itself, has a context for each
//     part, with the dots that the actor has assigned to that part. trackDots collects the dots of all parts, and closeGap adds
//     the dots of the other parts to a part's delta.
//   - CloseGaps closes them later, from a whole state (gapWalk).
//
// An actor sometimes drops a part of its writer state: the second part of a LexPair, or an old key of a GMap (prune). dotRecord
// then keeps that part's dots for the other parts.

// CloseGaps returns the delta that closes the gaps which m's dots left in the contexts of a composition's parts, or nil if there
// are none. A gap takes 2 bytes in the encoding of the state. Join the delta, store it and send it, like any other delta. It
// changes no value. A replica that receives it before the changes themselves may have a key of a GMap early, with an empty value.
//
// Call it periodically if m is the Minter of several parts, and you change them through their mutators. It is not needed for
// drafts (see [Effect]), for an [ORMap], or if each part has a Minter of its own. The state must hold all changes for which m has
// minted dots: a live dot that it lacks would be removed.
//
// It costs a walk over all parts of a [Pair], a [LexPair], a [GMap] and a struct with a [Layout]. It leaves the first
// part of a LexPair alone, because a change there drops the second part.
//
// Variables of a cluster close their gaps automatically, with one exception: if transactions change a map of sets, only the 256
// keys that were changed last are kept free of gaps.
func CloseGaps[L Lattice[L]](state L, m *Minter) L {
	return orNil(closePart(state, &gapWalk{upTo: Dot{m.Actor, m.Next}}))
}

// LeaveGaps stops Effect with m from closing gaps, which saves bytes: deltas contain only the dots that they mint and remove, and
// the writer state stores no dots. It is for callers that use CloseGaps instead.
func (m *Minter) LeaveGaps() { m.options.leaveGaps = true }

// gapWalk visits the parts of a composition that have a context. It finds gaps, and collects the dots that the parts have seen.
// It also reaches the Layout inside a type from another package, so FineDigest, walkFields and Rename use it too.
type gapWalk struct {
	seen        Context // the dots that the parts have seen
	hasContent  bool    // some part holds something other than dead dots
	upTo        Dot     // the last dot of the actor whose gaps are closed; if zero, no gaps are closed
	recordDots  Context // if set, the first context that is visited yields these dots instead of gaps; see dotRecord
	layoutDelta any     // the delta that a Layout has just returned

	// layout is set by FineDigest. A Layout then visits no field, and instead calls layout with the function that computes its
	// digests.
	layout func(digestOf func(fine bool) []byte)
	// fields is set by walkFields. A Layout then lists its fields.
	fields *fieldWalk
	// rename is set by Rename. Each context is then changed in place.
	rename Renaming
}

// gapCloser is implemented by the types of this package that have dots.
type gapCloser[L any] interface {
	// closeGaps returns the delta that closes the gaps of the walk's actor, and adds the receiver's dots to w.seen.
	closeGaps(w *gapWalk) L
}

// closePart visits a part, and returns the delta that closes its gaps. For a type from another package it calls Effect with
// options.walk set, which leads to the type's Layout. It uses the result only if it is the same delta that the Layout returned.
func closePart[L Lattice[L]](part L, w *gapWalk) (none L) {
	if part.IsEmpty() {
		return none
	}
	if p, ok := any(part).(gapCloser[L]); ok {
		return p.closeGaps(w)
	}

	w.layoutDelta = nil
	if op, ok := any(part).(Operation[L]); ok {
		m := &Minter{Actor: draftActor, draft: true, options: effectOptions{checkOnly: true, walk: w}}
		if delta, err := op.Effect(m, none.Clone()); err == nil && w.layoutDelta != nil && any(delta) == w.layoutDelta {
			return delta
		}
	}

	w.hasContent = true
	return none
}

// visit visits one context. Usually it adds c to w.seen, and returns the gaps between the runs of w.upTo's actor. If w.rename is
// set, it changes c instead. If w.recordDots is set, it returns those dots, once.
func (w *gapWalk) visit(c *Context) (gaps Context) {
	if w.rename != nil {
		c.rename(w.rename)
		return gaps
	}

	w.seen.Join(c)
	if !w.recordDots.IsEmpty() {
		gaps = w.recordDots
		w.recordDots = Context{}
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
	w.hasContent = w.hasContent || s.Size() > 0
	return orNil(&Set[E]{ctx: w.visit(s.Context())})
}

func (s *RWSet[E]) closeGaps(w *gapWalk) *RWSet[E] { return (*RWSet[E])(s.inner().closeGaps(w)) }

func (f *EWFlag) closeGaps(w *gapWalk) *EWFlag { return (*EWFlag)(f.inner().closeGaps(w)) }

func (f *DWFlag) closeGaps(w *gapWalk) *DWFlag { return (*DWFlag)(f.inner().closeGaps(w)) }

func (r *MVRegister[V]) closeGaps(w *gapWalk) *MVRegister[V] { return r.wrap(r.inner().closeGaps(w)) }

func (g *Graph[V]) closeGaps(w *gapWalk) *Graph[V] { return graphOf(g.items().closeGaps(w)) }

func (m *ORMap[K, S]) closeGaps(w *gapWalk) *ORMap[K, S] {
	w.hasContent = w.hasContent || m.Size() > 0
	return deltaOf(Change[*MapStore[K, S]]{Context: w.visit(m.Context())})
}

func (p *Pair[A, B]) closeGaps(w *gapWalk) *Pair[A, B] {
	return pairOrNil(closePart(p.First(), w), closePart(p.Second(), w))
}

func (p *LexPair[A, B]) closeGaps(w *gapWalk) *LexPair[A, B] {
	if !w.recordDots.IsEmpty() {
		return nil // a delta of the second part would carry the first part too
	}

	seen, hasOnlyDots := onlyDots(p.First()) // read only: a change to the first part would drop the second
	w.seen.Join(&seen)
	w.hasContent = w.hasContent || !hasOnlyDots

	return p.secondDelta(closePart(p.Second(), w))
}

func (m *GMap[K, L]) closeGaps(w *gapWalk) *GMap[K, L] {
	out := m.emptyLike()
	for k, v := range m.entryMap().all {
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

	w.hasContent = w.hasContent || len(l.sideTable.get(s)) > 0 // fields that this build lacks may hold anything
	out := new(S)
	for _, f := range l.fields {
		f.closeGaps(s, w, out)
	}

	out = l.Delta(out)
	w.layoutDelta = any(out)
	return out
}

// mintedDots has the dots that a minter's actor has assigned to any part of one composition, through drafts.
type mintedDots struct {
	dots   Context
	stored func() Context // reads the dots that the writer state has; nil after the first call
}

// all returns the dots that the actor a has minted for parts. The first call adds the dots in the writer state, including those
// that dotRecord has stored under draftActor.
func (t *mintedDots) all(a Actor) *Context {
	if t.stored != nil {
		stored := t.stored()
		for _, actor := range []Actor{a, draftActor} {
			stored.within(Run{actor, 1, math.MaxUint64}, func(r Run) { t.dots.AddRun(Run{a, r.From, r.To}) })
		}
		t.stored = nil
	}

	return &t.dots
}

// trackDots makes the Effects of a composition's parts close gaps, until done is called. It does nothing for a type with a single
// context, in a nested call, or if m's options create no deltas or leave gaps.
func trackDots[L Lattice[L]](m *Minter, writerState L) (done func()) {
	if m == nil || m.options.leaveGaps || m.options.checkOnly || m.options.mintedDots != nil || m.Actor >= BlockActor {
		return func() {}
	}
	if _, hasSingleContext := any(writerState).(interface{ Context() *Context }); hasSingleContext {
		return func() {}
	}

	m.options.mintedDots = &mintedDots{stored: func() Context {
		seen, _ := onlyDots(writerState)
		return seen
	}}

	return func() { m.options.mintedDots = nil }
}

// closeGap adds dead dots to the context of a part's delta: the dots that m's actor has assigned to other parts since this part
// received its last dot. stored is the context that the actor stores for the part, and first is the counter of the delta's first new
// dot.
func (m *Minter) closeGap(delta, stored *Context, first uint64) {
	t := m.options.mintedDots
	if t == nil || first > m.Next { // gaps are not closed, or the delta has no new dot
		return
	}

	if last := stored.Max(m.Actor); last > 0 && last+1 < first {
		t.all(m.Actor).within(Run{m.Actor, last + 1, first - 1}, func(r Run) {
			delta.AddRun(r)
			stored.AddRun(r)
		})
	}

	fresh := Run{m.Actor, first, m.Next}
	stored.AddRun(fresh)
	t.dots.AddRun(fresh)
}

// onlyDots returns the dots that l has seen, and reports whether it holds nothing else.
func onlyDots[L Lattice[L]](l L) (seen Context, only bool) {
	var w gapWalk
	closePart(l, &w)
	return w.seen, !w.hasContent
}

// dotRecord is called when an actor drops a part of its writer state. Other parts still need that part's dots to close their gaps. So it
// returns a state of the same type that has only the dots which m's actor has minted so far, all dead. They are stored under
// draftActor, because closeGap would mistake dots of m's actor for the latest dots of the part that holds the record.
func dotRecord[L Lattice[L]](dropped L, m *Minter) (none L) {
	if m.options.mintedDots == nil {
		return none
	}

	w := gapWalk{}
	for r := range m.options.mintedDots.all(m.Actor).Runs() {
		w.recordDots.push(Run{draftActor, r.From, r.To})
	}

	return closePart(dropped, &w)
}

// maxTrackedKeys is how many keys a GMap in a writer state may have before prune drops some.
const maxTrackedKeys = 256

// prune shrinks m, which is a part of a writer state. It looks at the keys that hold only dots, and drops the half of them whose
// last dots are the oldest. The oldest remaining key stores the result of dotRecord, so that those dots stay known. When a
// dropped key gets a dot again, the gap before that dot stays.
func (m *GMap[K, L]) prune(minter *Minter) {
	type key struct {
		k    withRaw[K]
		v    L
		last uint64
	}

	var keys []key
	for _, e := range m.entries.sorted(m.keys) { // sorted, so that all replicas of the ledger drop the same keys
		if seen, only := onlyDots(e.value); only {
			keys = append(keys, key{e.key, e.value, seen.Max(minter.Actor)})
		}
	}

	order.StableBy(keys, func(a, b key) int { return cmp.Compare(a.last, b.last) })
	half := len(keys) / 2
	if record := dotRecord(keys[0].v, minter); !record.IsEmpty() {
		keys[half].v.Join(record)
	}

	for _, k := range keys[:half] {
		m.entries.delete(k.k)
	}
}
