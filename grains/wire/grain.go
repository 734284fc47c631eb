package wire

import (
	"context"
	"sync/atomic"
	"time"
)

// This file joins an application's grain struct to the host that runs it. The host makes a Core for each activation.
// Generated code makes the struct and calls Bind for each txn.State field. Such a field embeds a Slot, which has the
// committed value and the draft of the open atomic block. ReadSlot and UpdateSlot ask the host for the grain's lock (Touch),
// and an update then hands it a draft (Change). The host installs or discards the draft through Cell. saved.go has the
// fields of durable state.

// Activation is what a host gives one grain: an engine that knows whose calls these are, and the grain's
// transactional state.
type Activation interface {
	Engine
	// Touch locks the grain's transactional state for ctx's block, and loads c's current value. update says whether the
	// block will change it. Errors: ErrNoBlock, ErrOutsideBlock, that the block was aborted meanwhile, and for an update
	// ErrReadOnly. A read without a lock is answered with a *Given.
	Touch(ctx context.Context, c Cell, update bool) error
	// Change takes a draft that ctx's block made of a field that it has touched. Errors: as Touch, and
	// ErrNestedUpdate.
	Change(ctx context.Context, d Draft) error
	// Deactivate ends the activation when the turns that run have left.
	Deactivate()
	// DeactivateFor is Deactivate with another reason than the grain's own request.
	DeactivateFor(why DeactivationReason)
	// KeepAlive keeps the activation for d, whether or not it is called; 0 takes that back.
	KeepAlive(d time.Duration)
	// Tick begins a timer, which ends with the activation, or when it is stopped.
	Tick(t Ticking) *Timer
	// Save stores a field of durable state, or removes it where clear is set, in ctx's turn. Restore reads it again.
	Save(ctx context.Context, s Saved, clear bool) error
	Restore(ctx context.Context, s Saved) error
	// Look loads a record that nobody changes any more. A readonly turn may do it, too.
	Look(ctx context.Context, s Saved) error
	// Field returns the field of transactional state with that number. If there is none yet, the function makes it. Field
	// returns nil if the grain can keep no such state.
	Field(number uint32, made func() Cell) Cell
	// Schedulable says what is wrong with a schedule.
	Schedulable(s Schedule) error
}

// Cell is a field of transactional state as its host sees it. The host calls it for one block at a time,
// the one that holds the grain's lock.
type Cell interface {
	// Number is the field's locked number, Name its name in the code.
	Number() uint32
	Name() string
	// Load sets the current value from its encoding; nil is the initial value.
	Load(b []byte) error
	// Forget drops current value and draft.
	Forget()
	// Discard drops the draft.
	Discard()
	// Install makes the draft the current value.
	Install()
	// AppendDraft appends the draft's encoding to b.
	AppendDraft(b []byte) []byte
	// InUse says whether a read or an update is under way.
	InUse() bool
}

// Draft is what one update has made of a field of state.
type Draft interface {
	Cell
	// Take makes it the field's draft. It does not, and returns false, where the field has been updated since the
	// update began. The host calls it while the block holds the grain's lock.
	Take() bool
}

// Deletion is a draft of the initial value, of which nothing shall be stored. [Activation.Change] may refuse it with an ErrUnsupported.
type Deletion struct{ Draft }

// Core is the part of an activation that the grain's struct refers to. The host keeps it inside its own record of the
// activation, so that both take one allocation.
type Core struct {
	id         ID
	activation Activation
	bound      *fields // nil while there are none
}

// fields are those of a grain's struct that its host looks after.
type fields struct {
	cells    []Cell
	saved    []Saved
	expiries []*expiry // they stay after Fields
}

func (c *Core) fields() *fields {
	if c.bound == nil {
		c.bound = &fields{}
	}
	return c.bound
}

// ID names the grain.
func (c *Core) ID() ID { return c.id }

// Grain is embedded, unseen, by grains.Implements. It promotes GrainID alone.
type Grain struct {
	atCaller
	core *Core
}

type atCaller = AtCaller

// GrainID names the grain.
func (g *Grain) GrainID() ID {
	if g.core == nil { // made by hand
		return ID{}
	}
	return g.core.id
}

func (g *Grain) attach(to *Grain) { *g = *to }

func (g *Grain) self() *Core { return g.core }

// Implementation is the struct that implements a grain's interface, by embedding grains.Implements.
type Implementation interface {
	GrainID() ID
	self() *Core
}

// Deactivate ends g's activation; where no silo made g there is none.
func Deactivate(g Implementation) {
	if c := g.self(); c != nil {
		c.activation.Deactivate()
	}
}

// KeepAlive keeps g's activation.
func KeepAlive(g Implementation, d time.Duration) {
	if c := g.self(); c != nil {
		c.activation.KeepAlive(d)
	}
}

// NewCore returns what a new activation begins with.
func NewCore(id ID, a Activation) Core { return Core{id: id, activation: a} }

// NewGrain returns the argument for GrainKind.New, which makes an instance of the grain. It forgets the fields that were
// bound to an earlier instance.
func (c *Core) NewGrain() *Grain {
	c.bound = nil
	return &Grain{NewCaller(c.activation), c}
}

// Cells returns the fields of transactional state that were bound to the grain, until Fields has returned them.
func (g *Grain) Cells() []Cell { return g.core.fields().cells }

// Fields returns the fields of transactional and of durable state that were bound to the grain, in the order in which
// they are in the code. They are returned once.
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

// Slot is one field of transactional state; txn.State embeds it under an unexported name. It has nothing to do with the
// slots of the key space. It is not safe for concurrent use: a grain's turns, and the lock of its transactional state, keep
// callers apart.
type Slot[T any] struct {
	grain   *Core
	number  uint32
	name    string
	codec   Codec[T]
	initial *initialValue[T] // nil: the zero T
	value   T
	draft   T
	drafted bool
	updates uint32 // counts drafts
	users   int32  // reads and updates under way; atomic
}

// cell implements Cell. It is a type of its own, so that txn.State does not get these methods.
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

// Bind gives a field of state its number, name and codec. Generated code calls it for each before the
// activation is used.
func Bind[T any](g *Grain, number uint32, name string, field interface{ slot() *Slot[T] }, codec Codec[T]) {
	s := field.slot()
	if s.initial != nil {
		codec = s.initial.wrap(codec)
	}

	*s = Slot[T]{grain: g.core, number: number, name: name, codec: codec, initial: s.initial}
	g.core.fields().cells = append(g.core.fields().cells, cell[T]{s})
}

// ReadSlot returns a copy of the field's value as ctx's block sees it.
func ReadSlot[T any](ctx context.Context, field interface{ slot() *Slot[T] }) (T, error) {
	s := field.slot()
	atomic.AddInt32(&s.users, 1)
	defer atomic.AddInt32(&s.users, -1)

	if err := touch(ctx, s, false); err != nil {
		return given(s, err)
	}

	return s.codec.Copy(*current(s)), nil
}

// Given is returned by [Activation.Touch] to a read that shall see another value than the field's. Like io.EOF, it is no
// failure. Value is an encoding; nil is the initial value.
type Given struct{ Value []byte }

func (*Given) Error() string { return "the state is read without its lock" }

// given returns the value of a *Given, and any other error as it is.
func given[T any](s *Slot[T], err error) (zero T, _ error) {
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

	return s.codec.Copy(v), nil // it may share the ledger's memory
}

// update is one call of UpdateSlot or DeleteSlot. It implements Draft.
type update[T any] struct {
	cell[T]
	value T      // the copy that the caller's function changes
	made  T      // a copy of value, which becomes the draft
	after uint32 // Slot.updates when the update began
}

func (u *update[T]) Take() bool {
	s := u.Slot
	if s.updates != u.after {
		return false
	}

	s.updates++
	s.draft = u.made
	s.drafted = true

	return true
}

// UpdateSlot calls f with a copy of the field's value as ctx's block sees it, and makes what f leaves
// there the value, unless f returns an error.
func UpdateSlot[T any](ctx context.Context, field interface{ slot() *Slot[T] }, f func(*T) error) error {
	s := field.slot()
	atomic.AddInt32(&s.users, 1)
	defer atomic.AddInt32(&s.users, -1)

	if err := touch(ctx, s, true); err != nil {
		return err
	}

	u := &update[T]{cell: cell[T]{s}, value: s.codec.Copy(*current(s)), after: s.updates}
	if err := f(&u.value); err != nil {
		return err
	}

	u.made = s.codec.Copy(u.value) // f may have kept what it was given

	// If the field has a time to live, the same block sets its reminder anew (expire.go).
	if err := s.grain.renew(ctx, s.number, false); err != nil {
		return err
	}

	return s.grain.activation.Change(ctx, u)
}

// DeleteSlot makes the field absent for ctx's block.
func DeleteSlot[T any](ctx context.Context, field interface{ slot() *Slot[T] }) error {
	s := field.slot()
	atomic.AddInt32(&s.users, 1)
	defer atomic.AddInt32(&s.users, -1)

	if err := touch(ctx, s, true); err != nil {
		return err
	}

	u := &update[T]{cell: cell[T]{s}, after: s.updates}
	if s.initial != nil {
		u.made = s.codec.Copy(s.initial.value)
	}

	if err := s.grain.activation.Change(ctx, Deletion{u}); err != nil {
		return err
	}

	return s.grain.renew(ctx, s.number, true) // clears the reminder of its expiry, if it has one
}

func touch[T any](ctx context.Context, s *Slot[T], update bool) error {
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
