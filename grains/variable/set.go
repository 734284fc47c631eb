package variable

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// SetHandle is a handle on an add-wins set: an element that is added and removed at the same time stays.
//
// The package comment says what its methods cost and which errors they return. Elements given to one call change
// together: no replica shows some of them without the others.
type SetHandle[E comparable] struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[E]
	base
}

// Set declares an add-wins set.
func Set[E comparable](name string, options ...Option) Var[*SetHandle[E]] {
	return Var[*SetHandle[E]]{declared[*SetHandle[E]]{Name: name}, chosen(options), func(p Place, id wire.ID) *SetHandle[E] {
		return &SetHandle[E]{base: at(p, id)}
	}}
}

// SetKind returns the kind of a set, for generated code.
func SetKind[E comparable](v Var[*SetHandle[E]], elem wire.Codec[E]) wire.Kind {
	return source(v, newSetLattice(elem), flow.SetElements(elem))
}

// SetKindBy returns the kind of a family of sets, for generated code.
func SetKindBy[K, E comparable](f Family[K, *SetHandle[E]], elem wire.Codec[E]) wire.Kind {
	return sourceBy(f, newSetLattice(elem), flow.SetElements(elem))
}

// Add adds elements. Elements that are already in the set are added again, so that a concurrent removal does not
// remove them.
func (s *SetHandle[E]) Add(ctx context.Context, e ...E) error {
	return s.mutate(ctx, crdt.SetOp[E]{Add: e})
}

// Remove removes what the nearest replica holds of the elements: an element that somebody else adds
// meanwhile stays.
func (s *SetHandle[E]) Remove(ctx context.Context, e ...E) error {
	return s.mutate(ctx, crdt.SetOp[E]{Remove: e})
}

// Assign makes the set hold the elements of seq: it adds what is missing and removes the rest. In the
// turn of a process it changes only what differs from the process's last Assign of this set, so that
// what others have removed stays removed, and what they have added stays.
func (s *SetHandle[E]) Assign(ctx context.Context, seq iter.Seq[E]) error {
	l, err := lattice[*setLattice[E]](s.base)
	if err != nil {
		return err
	}
	next := make(map[string]E)
	for e := range seq {
		next[string(l.elem.Append(nil, e))] = e
	}
	if r, ok := s.engine.(wire.Recorder); ok {
		return s.assignByDifference(ctx, l, r, next)
	}
	var op crdt.SetOp[E]
	last, err := s.All(ctx)
	if err != nil {
		return err
	}
	for e := range last {
		if b := string(l.elem.Append(nil, e)); has(next, b) {
			delete(next, b)
		} else {
			op.Remove = append(op.Remove, e)
		}
	}
	for _, b := range slices.Sorted(maps.Keys(next)) {
		op.Add = append(op.Add, next[b])
	}
	return s.mutate(ctx, op)
}

func has[K comparable, V any](m map[K]V, k K) bool {
	_, ok := m[k]
	return ok
}

// assignByDifference writes what differs from the process's record of what it has written.
//
// The set and the record are two variables, and each may reach another silo without the other: a process
// that moves there must neither leave behind what its predecessor wrote nor write again what somebody
// removed. So a write is on record before it is made, and what is to be taken back is on record as doubtful
// before that, and stays so, to be taken back again when a replica brings another write of it. Now and then
// a run asks all replicas, and the record forgets what none of them holds: see forgetter.
func (s *SetHandle[E]) assignByDifference(ctx context.Context, l *setLattice[E], r wire.Recorder, next map[string]E) error {
	written, doubtful, err := r.Outputs(ctx, s.id)
	if err != nil {
		return err
	}
	var op crdt.SetOp[E]
	var begun, done wire.OutputChange // before the write, and after it
	for _, b := range slices.Sorted(maps.Keys(next)) {
		if has(written, b) {
			continue
		}
		op.Add = append(op.Add, next[b])
		done.Written = append(done.Written, b)
		// Also what is doubtful already: that entry may be another run's, who takes it off the record.
		begun.Begun = append(begun.Begun, b)
	}
	back := map[string]E{} // to be taken back
	for _, record := range []map[string]struct{}{written, doubtful} {
		for b := range record {
			if has(next, b) {
				continue
			}
			// Another build may have written it. This one leaves alone what it cannot read, or cannot tell from its own output.
			switch e, err := l.elem.Decode([]byte(b)); {
			case err != nil && !unreadable(l.elem, []byte(b)):
				return fmt.Errorf("the record of what a process wrote to %s: %w", s.id, err)
			case err == nil && !has(next, string(l.elem.Append(nil, e))):
				back[b] = e
			}
		}
	}
	var ripe, seen []string
	f, forgets := r.(forgetter)
	if forgets && len(op.Add) > 0 { // only then the record grows
		ripe = f.Ripe(s.id, max(forgetAtLeast, len(written)))
	}
	var held map[string]struct{}
	writing := ctx
	if len(ripe) > 0 {
		// The write goes to all too, and takes along earlier removals that only one replica has.
		all := WithLevel(ctx, All)
		if held, err = s.heldOf(all, back); err == nil {
			writing = all
		} else {
			ripe = nil // a replica is away: the run goes on, and the record stays
		}
	}
	if len(ripe) == 0 {
		if held, err = s.heldOf(ctx, back); err != nil {
			return err
		}
	}
	for _, b := range slices.Sorted(maps.Keys(back)) {
		if has(held, b) {
			if op.Remove = append(op.Remove, back[b]); has(written, b) {
				seen = append(seen, b)
			}
		}
		// It stays on record as doubtful though it is removed: what is held may be there by an older
		// write than the one that the record speaks of, which a replica may still bring.
		if has(written, b) {
			begun.Doubted = append(begun.Doubted, b)
		}
	}
	// Before it is removed: were it still on record as written, and this run cut off, it would look as if
	// somebody else had removed it, and never come back.
	if len(begun.Begun)+len(begun.Doubted) > 0 {
		if err := r.RecordOutputs(ctx, s.id, begun); err != nil {
			return err
		}
	}
	if err := s.mutate(writing, op); err != nil {
		return err
	}
	if forgets {
		f.TookBack(s.id, seen)
	}
	if len(done.Written) == 0 {
		return nil
	}
	if err := r.RecordOutputs(ctx, s.id, done); err != nil || len(ripe) == 0 {
		return err
	}
	return f.Forget(ctx, s.id, slices.DeleteFunc(ripe, func(b string) bool { return !has(back, b) || has(held, b) || has(written, b) }))
}

// forgetter is a wire.Recorder that keeps its record short. That of a silo is one.
type forgetter interface {
	// TookBack says that elements were removed that were on record as written, and that the set held.
	TookBack(variable wire.ID, elems []string)
	// Ripe returns the doubtful elements of which no write is under way, if they are more than least.
	Ripe(variable wire.ID, least int) []string
	// Forget takes doubtful elements off the record.
	Forget(ctx context.Context, variable wire.ID, elems []string) error
}

// forgetAtLeast is how many doubtful elements are worth a request to all replicas.
const forgetAtLeast = 32

// heldOf returns those of the elements that the set holds. The process is run again when a replica brings one of them,
// and not when they are removed, as they will be.
func (s *SetHandle[E]) heldOf(ctx context.Context, of map[string]E) (map[string]struct{}, error) {
	held := map[string]struct{}{}
	if len(of) == 0 {
		return held, nil
	}
	texts := slices.Sorted(maps.Keys(of))
	some := make([]E, len(texts))
	for i, b := range texts {
		some[i] = of[b]
	}
	ctx = wire.WithConcern(ctx, func(learned wire.Object) bool {
		set, ok := learned.(interface{ state() *crdt.Set[E] })
		return !ok || slices.ContainsFunc(some, set.state().Contains)
	})
	all, err := holdsOf[*crdt.Set[E]](ctx, s.base, some)
	if err != nil {
		return nil, err
	}
	for i, b := range texts {
		if all[i] {
			held[b] = struct{}{}
		}
	}
	return held, nil
}

// All returns a copy of the elements, as they are now, in an order that equal sets share.
func (s *SetHandle[E]) All(ctx context.Context) (iter.Seq[E], error) {
	var all []E
	err := read(ctx, s.base, func(set *crdt.Set[E]) { all = slices.AppendSeq(make([]E, 0, set.Len()), set.All()) })
	return slices.Values(all), err
}

// Contains says whether the set holds e.
func (s *SetHandle[E]) Contains(ctx context.Context, e E) (held bool, err error) {
	return holds[*crdt.Set[E]](ctx, s.base, e)
}

// Len is how many elements the set holds.
func (s *SetHandle[E]) Len(ctx context.Context) (n int, err error) {
	return askFor(ctx, s.base, askLen, lengths, (*crdt.Set[E]).Len)
}

// Change removes and adds elements in one write, the removals first: the set then holds an element that is in both.
func (s *SetHandle[E]) Change(ctx context.Context, add, remove []E) error {
	return s.mutate(ctx, crdt.SetOp[E]{Add: add, Remove: remove})
}

func (s *SetHandle[E]) mutate(ctx context.Context, op crdt.SetOp[E]) error {
	l, err := lattice[*setLattice[E]](s.base)
	if err != nil || len(op.Add)+len(op.Remove) == 0 {
		return err
	}
	if len(op.Remove) > 0 && !l.sees.scalar {
		marked := crdt.SetOp[string]{Add: l.sees.encoded(op.Add), Remove: l.sees.marked(op.Remove)}
		return s.engine.Mutate(ctx, s.id, l.ops.Append(nil, marked))
	}
	scratch := wire.NewScratch()
	return s.engine.Mutate(ctx, s.id, scratch.Copy(crdt.AppendSetOp(scratch.Bytes(), op, l.elem)))
}

// setLattice is an add-wins set as hosts know it.
type setLattice[E comparable] struct {
	typed[*crdt.Set[E], crdt.SetOp[string]]
	elem wire.Codec[E]
	sees *sight[E]
}

func newSetLattice[E comparable](elem wire.Codec[E]) *setLattice[E] {
	type operation = crdt.SetOp[string]
	sees, elements := newSight(elem), crdt.EncodedCodec(elem)
	ops := wire.Codec[operation]{
		Append: func(b []byte, op operation) []byte { return crdt.AppendSetOp(b, op, elements) },
		Decode: func(b []byte) (operation, error) { return crdt.DecodeSetOp(b, elements) },
	}
	// An add replaces the same bytes only. The operation keeps its mask, because it may observe again in the ledger.
	observed := func(s *crdt.Set[E], op operation) []crdt.Dot {
		if s.Size() == 0 {
			return nil
		}
		removes, mask := unmarked(op.Remove)
		part := s.Encoded(elem, sees.among(mask, slices.Concat(op.Add, removes))...)
		if part.Size() == 0 {
			return nil
		}
		return part.Prepare(operation{Add: op.Add, Remove: sees.widened(mask, part.All(), removes)}).Observed
	}
	removes := func(op operation) bool { return len(op.Remove) > 0 }
	return &setLattice[E]{typed[*crdt.Set[E], operation]{
		states: crdt.SetCodec(elem), ops: ops, dotsOnly: !sees.scalar,
		shows:   func(s *crdt.Set[E]) bool { return s.Size() > 0 },
		answers: setAnswers(sees, (*crdt.Set[E]).Encoded), arguments: elem, mask: sees.mask,
		operations: &operator[*crdt.Set[E], *crdt.Set[string], operation]{
			ops: ops, deltas: crdt.SetCodec(verbatim), effect: minted(operation.Effect), observes: removes,
			rename: (*operation).Rename,
			admit:  func(op operation, s *crdt.Set[E], a *crdt.Admission) { admitSet(op, s, sees, len(op.Add) > 0, a) },
			prepare: func(s *crdt.Set[E], op operation, _ int64) operation {
				op.Observed = observed(s, op)
				return op
			},
			late: late(func(s *crdt.Set[E], op operation) operation {
				op.Observed = append(op.Observed, observed(s, op)...)
				return op
			}, removes),
		},

		plain:     func(s *crdt.Set[E], op []byte) bool { return addsNew(s, op, elem) },
		decodeAll: func(deltas [][]byte) (*crdt.Set[E], error) { return crdt.DecodeSets(deltas, elem) },
		shortcut: func(actor crdt.Actor, own, op []byte) (delta, newOwn []byte, ok bool) {
			m, err := decodeMinter(actor, own)
			if err != nil {
				return nil, nil, false
			}
			scratch := wire.NewScratch()
			if delta, ok = crdt.AppendSetAdd(scratch.Bytes(), op, &m, elem); !ok {
				scratch.Copy(delta) // gives it back
				return nil, nil, false
			}
			n := len(delta)
			both := scratch.Copy(m.Append(delta))
			return both[:n:n], both[n:], true
		},
	}, elem, sees}
}

// addsNew says whether an operation only adds one element that the set lacks, in the encoding that this build gives it.
func addsNew[E comparable](s *crdt.Set[E], encoded []byte, elem wire.Codec[E]) bool {
	op, err := crdt.DecodeSetOp(encoded, elem)
	if err != nil || len(op.Add) != 1 || len(op.Remove)+len(op.Observed) > 0 || s.Contains(op.Add[0]) {
		return false
	}
	scratch := wire.NewScratch()
	again := crdt.AppendSetOp(scratch.Bytes(), op, elem)
	same := bytes.Equal(again, encoded)
	scratch.Copy(again[:0]) // gives it back
	return same
}
