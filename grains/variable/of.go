package variable

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Handle is a handle on a variable of any lattice: a type of package crdt, a struct of them, or a type of your own.
//
//	var Roads = variable.Of[*crdt.Graph[City]]("roads")
//
//	err := Roads.On(c).Mutate(ctx, func(g *crdt.Graph[City], as *crdt.Minter) (*crdt.Graph[City], error) {
//		return g.AddEdge(as, "Ghent", "Bruges")
//	})
//
// A change is made on this node, on a copy of the state. The result is a draft (package crdt): a delta without a
// replica id. It is sent to a replica, which puts its own id and time into it. So a lattice whose deltas carry dots,
// rows or timestamps must be a [crdt.Operation]. All types of package crdt are, and so are generated structs. Another
// lattice can be a variable too, if its deltas need no identity. But it cannot be part of another lattice, nor be
// changed in an atomic block: see [crdt.NoEffect] and [NotInBlock].
//
// Make deltas only with the minter, replica id and time of the draft, which Mutate gives. Any other delta is refused
// with a *crdt.ForeignChange, and so is a state in place of a delta.
type Handle[L crdt.Lattice[L]] struct{ base }

// Of declares a variable of the lattice L.
func Of[L crdt.Lattice[L]](name string, options ...Option) Var[*Handle[L]] {
	return declare(name, options, func(h Handle[L]) *Handle[L] { return &h })
}

// declare makes a variable whose handle is made of a plain one.
func declare[L crdt.Lattice[L], H any](name string, options []Option, wrap func(Handle[L]) H) Var[H] {
	return Var[H]{declared[H]{Name: name}, chosen(options), func(p Place, id wire.ID) H { return wrap(Handle[L]{at(p, id)}) }}
}

// OfKind returns the kind of a variable that Of declares, for generated code. The codec also makes the empty state.
func OfKind[L crdt.Lattice[L]](v Var[*Handle[L]], codec wire.Codec[L]) wire.Kind {
	return kindOf(v, newOf(codec))
}

// OfKindBy returns the kind of a family of variables that Of declares, for
// generated code.
func OfKindBy[K comparable, L crdt.Lattice[L]](f Family[K, *Handle[L]], codec wire.Codec[L]) wire.Kind {
	return kindBy(f, newOf(codec))
}

func kindOf[H any](v Var[H], l wire.Lattice) wire.Kind {
	return wire.NewVariable(v.Name, wire.VariableKind{Lattice: l, Replicas: v.options.replicas})
}

func kindBy[K comparable, H any](f Family[K, H], l wire.Lattice) wire.Kind {
	return wire.NewVariable(f.Name, wire.VariableKind{Lattice: l, Replicas: f.options.replicas, Family: true, Problem: f.problem})
}

// Value returns a copy of the state at the nearest replica.
func (h *Handle[L]) Value(ctx context.Context) (l L, err error) {
	err = h.Read(ctx, func(state L) { l = state.Clone() })
	return l, err
}

// Read calls use with the state at the nearest replica. If that is this node, the state is not copied. use must not
// change or keep it. It must not use variables either, because this one is locked meanwhile.
func (h *Handle[L]) Read(ctx context.Context, use func(L)) error { return read(ctx, h.base, use) }

// Mutate calls change with a copy of the state. change uses the type's mutators on the copy and returns the join of
// their deltas, or nil for no change. Mutate sends that delta. If change returns an error, nothing is sent, and
// Mutate returns the error as it is.
//
// Pass as to mutators that take a minter, as.Actor to those that take a replica id, and [crdt.DraftTime] to those
// that take a time. The replica that applies the delta puts its own id and time in their places. If the lattice is
// not a [crdt.Operation], as panics when it is used, and as.Actor is 0, which is no replica's id.
//
// The copy does not show how many rights the replica has to a bounded counter. as.Actor may take the whole value
// there, and Mutate returns a *crdt.NoRights if the replica has less.
//
// Mutate needs a copy of the state, which comes over the network if this node is not a replica. See Join for deltas
// that need no state. On an edge node, change may be called again if it requires the silos.
func (h *Handle[L]) Mutate(ctx context.Context, change func(l L, as *crdt.Minter) (delta L, err error)) error {
	for try := 1; ; try++ {
		if err := h.mutate(ctx, change); try == staleTries || !errors.Is(err, wire.ErrStale) {
			return err
		}
	}
}

// staleTries is how often a change is made that a device finds stale.
const staleTries = 3

func (h *Handle[L]) mutate(ctx context.Context, change func(l L, as *crdt.Minter) (delta L, err error)) error {
	delta, err := h.draft(ctx, wire.WriterOf(ctx, h.engine), change)
	if err != nil {
		return err
	}
	if l, err := lattice[*drafts[L]](h.base); err == nil && delta.IsEmpty() && performs[L]() && wire.BlockOf(ctx) != nil {
		// That there was nothing to change is true only while no other block has changed it.
		return h.engine.Mutate(ctx, h.id, l.ops.Append(nil, delta))
	}
	return h.Join(ctx, delta)
}

// draft calls change with a copy of the state, and with the pen of a writer.
func (h *Handle[L]) draft(ctx context.Context, w wire.Writer, change func(l L, as *crdt.Minter) (L, error)) (delta L, _ error) {
	state, err := h.Value(ctx)
	if err != nil {
		return delta, err
	}
	l, err := lattice[*drafts[L]](h.base)
	if err != nil || !l.sequences || !performs[L]() {
		return change(state, crdt.NewDraftOf[L]())
	}
	as := penOf(h.id, w).Draft()
	delta, err = change(state, as)
	if err == nil && w.Principal != "" && as.Inserts() && l.Sequences(l.ops.Append(nil, delta)).Online != "" {
		return h.draft(ctx, wire.Writer{}, change) // it goes to a replica, which takes no names of a device
	}
	return delta, err
}

// Join sends a delta that was made without the state: one of a type whose deltas need no identity, or a draft that
// mutators made of an empty state with crdt.NewDraft. If the delta has a change under another replica id, nothing is
// sent, and the error is a *crdt.ForeignChange.
func (h *Handle[L]) Join(ctx context.Context, delta L) error {
	l, err := lattice[*drafts[L]](h.base)
	if err != nil || delta.IsEmpty() {
		return err
	}
	if err := h.check(ctx, l, delta); err != nil {
		return err
	}
	return h.engine.Mutate(ctx, h.id, l.ops.Append(nil, delta))
}

// NotInBlock is the error of changing a variable in an atomic block if its lattice cannot put another replica's id
// and time into a change (crdt.Operation). That is needed because the ledger makes the changes of a block when the
// block commits.
//
// errors.As finds it in the error of the change, and in the error that Atomic returns there. If a grain's method on
// another silo returns it, only its text arrives, as for all errors except those of package grains and of the package
// of the grain's interface.
type NotInBlock struct {
	Variable wire.ID
	Type     string
}

// Error says which type and what to do.
func (e *NotInBlock) Error() string {
	return fmt.Sprintf("variable %s cannot be changed in an atomic block: %v, or change it after the block", e.Variable, &crdt.NoEffect{Type: e.Type})
}

// NotEverywhere is the error of changing a variable in an atomic block while the builds of some silos do not have it,
// as in the rolling upgrade that introduces the variable. Outside of blocks it can be changed meanwhile. errors.As
// finds it where it finds a [NotInBlock].
type NotEverywhere = wire.NotEverywhere

// drafts are states of type L that are changed by drafts.
type drafts[L crdt.Lattice[L]] = typed[L, L]

func newDrafts[L crdt.Lattice[L]](codec wire.Codec[L]) *drafts[L] {
	operations := &operator[L, L, L]{
		ops: codec, deltas: codec, prepare: crdt.Observe[L], admit: crdt.Admit[L],
		effect: func(draft L, actor crdt.Actor, own []byte, from origin) (delta L, newOwn []byte, err error) {
			if !performs[L]() {
				return draft, own, nil
			}
			k, err := decodeKept(codec, actor, own)
			if err != nil {
				return delta, nil, err
			}
			defer from.prepare(&k.minter, func(own []byte) (crdt.Minter, error) {
				before, err := decodeKept(codec, actor, own)
				return before.minter, err
			})()
			if from.past == nil && from.naming == nil || actor.OnDevice() {
				// Replicas close gaps from the state. Ledgers in which silos of ea1da76 take part make what those make.
				k.minter.LeaveGaps()
			}
			if !from.exact {
				k.minter.Replay()
			}
			if delta, err = crdt.Effect(draft, &k.minter, k.part); errors.As(err, new(*crdt.UnknownField)) {
				return delta, nil, fmt.Errorf("%w: %w", err, wire.ErrNotExecuted) // so the next replica is tried
			} else if errors.Is(err, crdt.ErrOverflow) {
				return delta, nil, errRowFull
			} else if err != nil {
				return delta, nil, err
			}
			if from.exact && k.minter.Clipped() {
				return delta, nil, errRowFull
			}
			return delta, k.append(codec), nil
		},
		late:   lateDraft[L],
		rename: func(draft *L, by crdt.Renaming) { crdt.Rename(*draft, by) },
	}
	return &drafts[L]{
		states: codec, ops: codec, shows: shows[L], operations: operations,
		closeGaps: func(state L, actor crdt.Actor, own []byte) (none L, err error) {
			k, err := decodeKept(codec, actor, own)
			if err != nil {
				return none, err
			}
			return crdt.CloseGaps(state, &k.minter), nil
		},
	}
}

// newOf returns a lattice of which nothing is known but its codec.
func newOf[L crdt.Lattice[L]](codec wire.Codec[L]) *drafts[L] {
	l := newDrafts(codec).withDots(true)
	l.sequences = true
	l.fields, l.changes = crdt.Fields[L](), func(op []byte) []string {
		draft, err := codec.Decode(op)
		if err != nil {
			return nil
		}
		return crdt.ChangedFields(draft)
	}
	return l
}

// withDots says whether dots of the type may support values that have fields. It returns t.
func (t *typed[L, O]) withDots(fields bool) *typed[L, O] {
	t.dotsOnly = fields
	return t
}

// lateDraft has a draft observe what blocks did before it. One that depends on what it was made of cannot.
func lateDraft[L crdt.Lattice[L]](draft L, past wire.Past) (L, error) {
	if err := unchanged(past, draft.IsEmpty() || crdt.Dependent(draft)); err != nil {
		return draft, err
	}
	if _, observes := any(draft).(crdt.Observer[L]); !observes {
		return draft, nil
	}
	states, err := past.States()
	for _, s := range states {
		draft = crdt.Observe(s.(interface{ state() L }).state(), draft, math.MinInt64)
	}
	return draft, err
}

// unchanged refuses a change that depends on its variable where a block has changed that since.
func unchanged(past wire.Past, depends bool) error {
	if !depends {
		return nil
	}
	changed, err := past.Changed()
	if err == nil && changed {
		err = wire.ErrMissed
	}
	return err
}

// performs says whether drafts of L can take effect.
func performs[L crdt.Lattice[L]]() bool {
	var none L
	_, ok := any(none).(crdt.Operation[L])
	return ok
}

// shows says whether a reader of a state sees anything, as far as the type can tell.
func shows[L crdt.Lattice[L]](l L) bool {
	if counted, ok := any(l).(interface{ Len() int }); ok {
		return counted.Len() > 0
	}
	return !l.IsEmpty()
}

// check refuses here, with an error that keeps its type, what no replica could do.
func (h *Handle[L]) check(ctx context.Context, l *drafts[L], draft L) error {
	inBlock := wire.BlockOf(ctx) != nil
	if !performs[L]() {
		if inBlock {
			return &NotInBlock{h.id, fmt.Sprintf("%T", draft)}
		}
		return nil
	}
	err := crdt.CheckDraft(draft, crdt.EmptyState(l.states))
	var foreign *crdt.ForeignChange
	if errors.As(err, &foreign) { // unless it is what a LexPair's first part held
		state, unread := h.Value(ctx)
		if unread != nil {
			return unread
		}
		err = crdt.CheckDraft(draft, state)
	}
	var mute *crdt.NoEffect
	switch {
	case err == nil:
		return nil
	case inBlock && errors.As(err, &mute):
		return &NotInBlock{h.id, mute.Type}
	case errors.Is(err, crdt.ErrOverflow):
		return fmt.Errorf("variable %s: %w: %w", h.id, err, wire.ErrTooLarge)
	}
	return fmt.Errorf("variable %s: %w", h.id, err)
}

// kept is what an actor keeps of a variable: its minter, and its part of the state.
type kept[L crdt.Lattice[L]] struct {
	minter crdt.Minter
	part   L
}

// keptRecord has the encodings of both.
type keptRecord struct {
	minter []byte `pb:"1"`
	part   []byte `pb:"2"`
}

func decodeKept[L crdt.Lattice[L]](codec wire.Codec[L], actor crdt.Actor, b []byte) (k kept[L], err error) {
	var r keptRecord
	if err = takeKeptRecord(b, &r); err == nil {
		k.minter, err = decodeMinter(actor, r.minter)
	}
	if err == nil && r.part != nil {
		k.part, err = codec.Decode(r.part)
	} else if err == nil {
		k.part = crdt.EmptyState(codec)
	}
	return k, err
}

// append returns nil for one who keeps nothing.
func (k kept[L]) append(codec wire.Codec[L]) []byte {
	var r keptRecord
	if k.minter.Next > 0 {
		r.minter = k.minter.Append(nil)
	}
	if !k.part.IsEmpty() {
		r.part = codec.Append(nil, k.part)
	}
	return putKeptRecord(nil, &r)
}
