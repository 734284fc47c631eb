package wire

import (
	"context"
	"sync/atomic"
	"time"
)

// This file connects an application's grain struct to the host that runs it. The host creates a Core for each activation.
// Generated code creates the struct and calls Bind for each txn.State field. Such a field embeds a Slot, which holds the
// committed value and the draft (the uncommitted value) of the open transaction. ReadSlot and UpdateSlot ask the host for the
// grain's lock (Touch), and an update then passes a draft to the host (Change). The host installs or discards the draft through
// Cell. The fields of durable state are in saved.go.

// Activation is the host's side of one grain. It is an engine that makes calls on behalf of that grain, and it manages the
// grain's transactional state.
type Activation interface {
	Engine
	// Touch locks the grain's transactional state for the transaction of ctx, and loads c's current value. update is true if the
	// transaction will change the value. Touch returns ErrNoBlock, ErrOutsideBlock, an error if the transaction has been aborted
	// in the meantime, and, for an update, ErrReadOnly. A read without a lock is answered with a *Given.
	Touch(ctx context.Context, c Cell, update bool) error
	// Change accepts a draft that the transaction of ctx has created for a field that it has locked with Touch. It returns the
	// errors of Touch, and ErrNestedUpdate.
	Change(ctx context.Context, d Draft) error
	// Deactivate ends the activation once the running turns have finished.
	Deactivate()
	// DeactivateFor is like Deactivate, with a reason other than the grain's own request.
	DeactivateFor(reason DeactivationReason)
	// KeepAlive keeps the activation for d, whether or not it is called. A d of 0 cancels that.
	KeepAlive(d time.Duration)
	// Tick starts a timer, which ends with the activation, or when it is stopped.
	Tick(t Ticking) *Timer
	// Save stores a field of durable state in the turn of ctx, or removes it if clear is set. Restore reloads the field.
	Save(ctx context.Context, s Saved, clear bool) error
	Restore(ctx context.Context, s Saved) error
	// Look loads a record that no longer changes. A readonly turn may call it too.
	Look(ctx context.Context, s Saved) error
	// Field returns the field of transactional state with that number. If there is none yet, it calls create. Field returns nil
	// if the grain cannot have such state.
	Field(number uint32, create func() Cell) Cell
	// Schedulable returns an error if a schedule is invalid.
	Schedulable(s Schedule) error
}

// Cell is a field of transactional state as its host sees it. The host calls it for one transaction at a time: the one that holds
// the grain's lock.
type Cell interface {
	// Number returns the field's number in grainc's lock file, and Name its name in the code.
	Number() uint32
	Name() string
	// Load sets the current value from its encoding; nil is the initial value.
	Load(b []byte) error
	// Forget drops the current value and the draft.
	Forget()
	// Discard drops the draft.
	Discard()
	// Install makes the draft the current value.
	Install()
	// AppendDraft appends the draft's encoding to b.
	AppendDraft(b []byte) []byte
	// InUse reports whether a read or an update is under way.
	InUse() bool
}

// Draft is the uncommitted value that one update has produced for a field of state.
type Draft interface {
	Cell
	// Take makes this value the field's draft. If the field has been updated since this update began, it does nothing and returns
	// false. The host calls it while the transaction holds the grain's lock.
	Take() bool
}

// Deletion is a draft that resets a field to its initial value, so that nothing is stored for it. [Activation.Change] may refuse
// it with an ErrUnsupported.
type Deletion struct{ Draft }

// Core is the part of an activation that the grain's struct refers to. The host keeps it inside its own record of the
// activation, so that both take one allocation.
type Core struct {
	id         ID
	activation Activation
	bound      *fields // nil while no field is bound
}

// fields holds the fields of a grain's struct that its host manages.
type fields struct {
	cells    []Cell
	saved    []Saved
	expiries []*expiry // kept after Grain.Fields has returned the others
}

func (c *Core) fields() *fields {
	if c.bound == nil {
		c.bound = &fields{}
	}
	return c.bound
}

// ID returns the grain's identity.
func (c *Core) ID() ID { return c.id }

// Grain is embedded by grains.Implements under an unexported name. GrainID is the only method that it promotes.
type Grain struct {
	atCaller
	core *Core
}

type atCaller = AtCaller

// GrainID returns the grain's identity.
func (g *Grain) GrainID() ID {
	if g.core == nil { // the struct was not created by a silo
		return ID{}
	}
	return g.core.id
}

func (g *Grain) attach(source *Grain) { *g = *source }

func (g *Grain) self() *Core { return g.core }

// Implementation is the struct that implements a grain's interface, by embedding grains.Implements.
type Implementation interface {
	GrainID() ID
	self() *Core
}

// Deactivate ends g's activation. It does nothing if g was not created by a silo.
func Deactivate(g Implementation) {
	if c := g.self(); c != nil {
		c.activation.Deactivate()
	}
}

// KeepAlive keeps g's activation for d.
func KeepAlive(g Implementation, d time.Duration) {
	if c := g.self(); c != nil {
		c.activation.KeepAlive(d)
	}
}

// NewCore returns the Core of a new activation.
func NewCore(id ID, a Activation) Core { return Core{id: id, activation: a} }

// NewGrain returns the argument for GrainKind.New, which creates an instance of the grain. It forgets the fields that were bound
// to an earlier instance.
func (c *Core) NewGrain() *Grain {
	c.bound = nil
	return &Grain{NewCaller(c.activation), c}
}

// Cells returns the fields of transactional state that were bound to the grain, until Fields has returned them.
func (g *Grain) Cells() []Cell { return g.core.fields().cells }

// Fields returns the fields of transactional and of durable state that were bound to the grain, in declaration order. Only the
// first call returns them.
func (g *Grain) Fields() ([]Cell, []Saved) {
	b := g.core.bound
	if b == nil {
		return nil, nil
	}

	g.core.bound = nil
	if b.expiries != nil {
		g.core.bound = &fields{expiries: b.expiries}
	}

	return b.cells, b.saved
}

// Slot is one field of transactional state; txn.State embeds it under an unexported name. It has nothing to do with the slots of
// the key space. It is not safe for concurrent use: a grain's turns, and the lock of its transactional state, serialize its
// callers.
type Slot[T any] struct {
	grain   *Core
	number  uint32
	name    string
	codec   Codec[T]
	initial *initialValue[T] // nil means the zero value of T
	value   T
	draft   T
	drafted bool
	updates uint32 // the number of drafts so far
	users   int32  // the number of reads and updates in progress; accessed atomically
}

// cell implements Cell. It is a separate type, so that txn.State does not get these methods.
type cell[T any] struct{ *Slot[T] }

func (c cell[T]) Number() uint32 { return c.number }

func (c cell[T]) Name() string { return c.name }

func (c cell[T]) Load(b []byte) error {
	c.Forget()
	if b == nil {
		if c.initial != nil {
			c.value = c.codec.Copy(c.initial.value)
		}
		return nil
	}

	v, err := c.codec.Decode(b)
	if err != nil {
		return At(c.name, err)
	}

	c.value = v
	return nil
}

func (c cell[T]) Forget() {
	var zero T
	c.value = zero
	c.Discard()
}

func (c cell[T]) Discard() {
	var zero T
	c.draft, c.drafted = zero, false
}

func (c cell[T]) Install() {
	if c.drafted {
		c.value = c.draft
	}
	c.Discard()
}

func (c cell[T]) InUse() bool { return atomic.LoadInt32(&c.users) > 0 }

func (c cell[T]) AppendDraft(b []byte) []byte { return c.codec.Append(b, c.draft) }

func (s *Slot[T]) slot() *Slot[T] { return s }

// Bind gives a field of state its number, name and codec. Generated code calls it for each field before the activation is used.
func Bind[T any](g *Grain, number uint32, name string, field interface{ slot() *Slot[T] }, codec Codec[T]) {
	s := field.slot()
	if s.initial != nil {
		codec = s.initial.wrap(codec)
	}

	*s = Slot[T]{grain: g.core, number: number, name: name, codec: codec, initial: s.initial}
	g.core.fields().cells = append(g.core.fields().cells, cell[T]{s})
}

// ReadSlot returns a copy of the field's value as the transaction of ctx sees it.
func ReadSlot[T any](ctx context.Context, field interface{ slot() *Slot[T] }) (T, error) {
	s := field.slot()
	atomic.AddInt32(&s.users, 1)
	defer atomic.AddInt32(&s.users, -1)

	if err := lockAndLoad(ctx, s, false); err != nil {
		return decodeSuppliedValue(s, err)
	}

	return s.codec.Copy(*current(s)), nil
}

// Given is returned by [Activation.Touch] for a read that must see a value other than the field's own. Like io.EOF, it is not a
// failure. Value is an encoding; nil means the initial value.
type Given struct{ Value []byte }

func (*Given) Error() string { return "the state is read without its lock" }

// decodeSuppliedValue returns the value that err holds if it is a *Given, and any other error unchanged.
func decodeSuppliedValue[T any](s *Slot[T], err error) (zero T, _ error) {
	g, ok := err.(*Given)
	if !ok {
		return zero, err
	}
	if g.Value == nil && s.initial != nil {
		return s.codec.Copy(s.initial.value), nil
	}
	if g.Value == nil {
		return zero, nil
	}

	v, err := s.codec.Decode(g.Value)
	if err != nil {
		return zero, &DecodeFailure{Err: At(s.name, err)}
	}

	return s.codec.Copy(v), nil // copied, because v may share the ledger's memory
}

// update is one call of UpdateSlot or DeleteSlot. It implements Draft.
type update[T any] struct {
	cell[T]
	value          T      // the copy that the caller's function changes
	newDraft       T      // a copy of value, which becomes the draft
	updatesAtStart uint32 // Slot.updates when the update began
}

func (u *update[T]) Take() bool {
	s := u.Slot
	if s.updates != u.updatesAtStart {
		return false
	}

	s.updates++
	s.draft = u.newDraft
	s.drafted = true

	return true
}

// UpdateSlot calls f with a copy of the field's value as the transaction of ctx sees it. Unless f returns an error, the modified
// copy becomes the field's value.
func UpdateSlot[T any](ctx context.Context, field interface{ slot() *Slot[T] }, f func(*T) error) error {
	s := field.slot()
	atomic.AddInt32(&s.users, 1)
	defer atomic.AddInt32(&s.users, -1)

	if err := lockAndLoad(ctx, s, true); err != nil {
		return err
	}

	u := &update[T]{cell: cell[T]{s}, value: s.codec.Copy(*current(s)), updatesAtStart: s.updates}
	if err := f(&u.value); err != nil {
		return err
	}

	u.newDraft = s.codec.Copy(u.value) // f may have kept a reference to its argument

	// If the field has a time to live, the same transaction resets its reminder (expire.go).
	if err := s.grain.renew(ctx, s.number, false); err != nil {
		return err
	}

	return s.grain.activation.Change(ctx, u)
}

// DeleteSlot deletes the field's value in the transaction of ctx.
func DeleteSlot[T any](ctx context.Context, field interface{ slot() *Slot[T] }) error {
	s := field.slot()
	atomic.AddInt32(&s.users, 1)
	defer atomic.AddInt32(&s.users, -1)

	if err := lockAndLoad(ctx, s, true); err != nil {
		return err
	}

	u := &update[T]{cell: cell[T]{s}, updatesAtStart: s.updates}
	if s.initial != nil {
		u.newDraft = s.codec.Copy(s.initial.value)
	}

	if err := s.grain.activation.Change(ctx, Deletion{u}); err != nil {
		return err
	}

	return s.grain.renew(ctx, s.number, true) // clears the field's expiry reminder, if it has one
}

func lockAndLoad[T any](ctx context.Context, s *Slot[T], update bool) error {
	if s.grain == nil {
		return ErrUnbound
	}
	return s.grain.activation.Touch(ctx, cell[T]{s}, update)
}

func current[T any](s *Slot[T]) *T {
	if s.drafted {
		return &s.draft
	}
	return &s.value
}
