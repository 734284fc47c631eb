package crdt

import (
	"cmp"
	"math"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// The parts of a composition have a context each, and one minter makes the dots of all. So each part sees only some
// of them, and its context would get a gap for each dot that another part took. Whoever minted the dots is the only
// one who can tell that a gap is for good: another replica may be about to hear of a dot there. It says so by naming
// the dots of the gap, dead, in a delta. Effect does it as it goes, from what a replica stores of its own, and
// CloseGaps later, from a state.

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

// LeaveGaps has m's drafts take effect in fewer bytes: their deltas name no dot but those that they mint and end, and
// own holds none. It is for whoever calls CloseGaps.
func (m *Minter) LeaveGaps() { m.rules.gaps = true }

// gapWalk visits the parts of a composition that have a context.
type gapWalk struct {
	seen Context // what the parts have seen
	more bool    // some part holds more than the memory of dots
	upTo Dot     // the last dot of the actor whose gaps are closed; zero: none are
	kept Context // in place of gaps, the first part answers this
	made any     // what a Layout has just answered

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

// closePart visits a part. A type of another package is asked by its Effect, which gets to its Layout. What it makes
// of the Layout's answer is its own affair, and not taken.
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

// of returns the gaps in a context, and adds it to what was seen.
func (w *gapWalk) of(c *Context) (gaps Context) {
	if w.rename != nil {
		c.rename(w.rename)
		return gaps
	}
	w.seen.Join(c)
	if !w.kept.IsEmpty() {
		gaps, w.kept = w.kept, Context{}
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
		return nil // a first part would come with it
	}
	seen, only := onlyDots(p.First())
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
	w.more = w.more || len(l.annex.get(s)) > 0
	out := new(S)
	for _, f := range l.fields {
		f.closeGaps(s, w, out)
	}
	out = l.Delta(out)
	w.made = any(out)
	return out
}

// taken is which dots of a minter's actor the parts of a composition have got, by drafts.
type taken struct {
	dots   Context
	stored func() Context // what the replica stores of it, or nil once it was asked
}

// all returns the dots that a has made for parts.
func (t *taken) all(a Actor) *Context {
	if t.stored != nil {
		stored := t.stored()
		for _, of := range []Actor{a, draftActor} {
			stored.within(Run{of, 1, math.MaxUint64}, func(r Run) { t.dots.AddRun(Run{a, r.From, r.To}) })
		}
		t.stored = nil
	}
	return &t.dots
}

// tracks has the parts of a composition's draft name the gaps before their dots. done ends that.
func tracks[L Lattice[L]](m *Minter, own L) (done func()) {
	if m == nil || m.rules.gaps || m.rules.check || m.rules.taken != nil || m.Actor >= BlockActor {
		return func() {}
	}
	if _, one := any(own).(interface{ Context() *Context }); one {
		return func() {}
	}
	m.rules.taken = &taken{stored: func() Context {
		seen, _ := onlyDots(own)
		return seen
	}}
	return func() { m.rules.taken = nil }
}

// closeGap has a part's delta name, dead, the dots of m's actor that other parts got since this one got its last. own
// is what the actor stores of the part, and first the first of its new dots.
func (m *Minter) closeGap(delta, own *Context, first uint64) {
	t := m.rules.taken
	if t == nil || first > m.Next {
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

// memory returns what is left of dropped, which a replica stores of its own and has no use for any more: the dots that
// m's actor has made up to now, which other parts are still to be told. They are in nobody's name, because a part's last
// dot is looked for in the actor's.
func memory[L Lattice[L]](dropped L, m *Minter) (none L) {
	if m.rules.taken == nil {
		return none
	}
	w := gapWalk{}
	for r := range m.rules.taken.all(m.Actor).Runs() {
		w.kept.push(Run{draftActor, r.From, r.To})
	}
	return closePart(dropped, &w)
}

// trackedKeys is of how many keys of a GMap a replica stores which dots they got, if it stores nothing else of them.
const trackedKeys = 256

// prune drops half of the keys of which only dots are stored, those that got theirs first, and leaves their memory to
// the next key. When such a key gets a dot again, the gap before that stays.
func (m *GMap[K, L]) prune(as *Minter) {
	type key struct {
		k    kept[K]
		v    L
		last uint64
	}
	var keys []key
	for _, e := range m.entries.sorted(m.keys) { // in order, for the ledgers that must agree
		if seen, only := onlyDots(e.value); only {
			keys = append(keys, key{e.key, e.value, seen.Max(as.Actor)})
		}
	}
	order.StableBy(keys, func(a, b key) int { return cmp.Compare(a.last, b.last) })
	half := len(keys) / 2
	if left := memory(keys[0].v, as); !left.IsEmpty() {
		keys[half].v.Join(left)
	}
	for _, k := range keys[:half] {
		m.entries.delete(k.k)
	}
}
