package wire

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
)

// A post is a durable call. Post, which the stub calls, stores it as a Reminder with Post set, in the transactional state of
// the calling or the called grain (reminder.go). The silo that stores it checks the limits with Admit. Package
// cluster/reminder later makes the call with Deliver, as often as needed. Each try carries the same call key, by which the
// method can tell a repetition.

// A grain keeps at most maxPosts calls of durable methods that have not succeeded, with maxPostBytes of arguments or one.
const (
	maxPosts     = 1024
	maxPostBytes = 1 << 20
)

var errPosts = fmt.Errorf("%d calls of durable methods wait at one grain already, or calls with %d bytes of arguments: %w",
	maxPosts, maxPostBytes, ErrOverloaded)

var errPostSize = fmt.Errorf("%w to be stored: keep large things in a grain, and pass their key: %w", ErrTooLarge, ErrNotExecuted)

// forSchedules is the room that calls leave to the schedules of their grain, in bytes.
const forSchedules = 16 << 10

// Admit returns why a grain that has the reminders all cannot store r too. Together they may take room bytes. For a durable
// call it also asks the method's own Admit.
func (all Reminders) Admit(e Engine, grain ID, r Reminder, room int) error {
	if r.Post {
		room -= forSchedules
	}

	posts, args, size := 0, len(r.Args), r.size()
	if size > room {
		return fmt.Errorf("%s has %d bytes, more than Config.MaxMessage allows: %w", r.Name, size, errPostSize)
	}

	for i := range all {
		size += all[i].size()
		if all[i].Post {
			posts++
			args += len(all[i].Args)
		}
	}

	// size and args include r, and posts does not. The first durable call of a grain may exceed maxPostBytes.
	if size > room || r.Post && (posts >= maxPosts || posts > 0 && args > maxPostBytes) {
		return errPosts
	}
	if !r.Post {
		return nil
	}

	if !r.To.IsZero() {
		grain = r.To
	}

	if err := roomForKey(WithValues(context.Background(), r.Values), grain, r.Name); err != nil {
		return err
	}

	if k, _ := e.Hosted(grain.Kind()); k.Grain() != nil {
		if m, ok := k.Grain().Method(r.Method).(admitter); ok {
			return m.admit(e, grain, r.argsToAdmit(k))
		}
	}

	return nil
}

// size is the length of the encoding, or a little more.
func (r *Reminder) size() int {
	n := 64 + len(r.Name) + len(r.Schedule.Cron) + len(r.Args) + len(r.To.Kind()) + len(r.To.Key())
	if r.Values != nil {
		n += r.Values.size + 9*len(r.Values.all) + 16 + len(r.Values.origin.Principal)
	}
	return n
}

type admitter interface {
	admit(e Engine, to ID, args []byte) error
}

func (m *Method[A, R]) admit(e Engine, to ID, args []byte) error {
	a, err := m.Args.Decode(args)
	if err != nil {
		return fmt.Errorf("the call is not stored: %w", &BadArguments{m.Name, err})
	}
	if m.Admit == nil {
		return nil
	}

	return m.Admit(e, to, a)
}

// roomForKey refuses a call if the values of ctx leave no room for the call key, which each delivery adds to them.
func roomForKey(ctx context.Context, to ID, method string) error {
	// This tries the longest key. WithValue returns a context that has ended if the values exceed their limits.
	if with := WithValue(ctx, postKey, keyOfPost(0, math.MaxUint64)); with.Err() != nil {
		return Ended(with, to, method)
	}
	return nil
}

// Post stores the call that a stub's method stands for, and returns. Silos make it until it succeeds or is given up. Inside an atomic
// block it is made if the block commits, and then. The stub of a method with //grain:durable is
//
//	func (r userRef) Charge(ctx context.Context, a int64) error {
//		return wire.Post(ctx, r.Ref, &methodUserCharge, a)
//	}
//
// A grain keeps the calls that it makes itself: it does not wait for the turn of the grain that it calls, which may wait
// for its own. The others are kept by the grain that is called.
func Post[A any](ctx context.Context, r Ref, m *Method[A, struct{}], args A) error {
	b, err := encode(m.Args, nil, args)
	if err != nil {
		return notSent(r.id, m.Name, err)
	}
	if limit := limitBelow(r.at(), len(b)); limit > 0 && m.Errors.isTransparent() {
		return argumentsTooLarge(r.id, m.Name, len(b), limit)
	}
	if err := roomForKey(ctx, r.id, m.Name); err != nil {
		return err
	}

	c := reminderChange{Reminder: Reminder{Method: numberAt(r.id, m.Info()), Name: m.Name, Post: true, Args: b, Values: ValuesOf(ctx).ForStorage()}}

	// A grain that calls another from its own turn stores the call itself. The Waiter of ctx is the activation whose turn it
	// is. If that grain cannot store the call, as in a readonly turn, the called grain does.
	caller := TurnOf(ctx)
	if own, ok := r.at().(Activation); ok && !caller.IsZero() && caller != r.id && ctx.Value(WaiterKey{}) == any(own) && hosts(own, r.id) {
		c.To = r.id
		_, err := changeReminders(ctx, caller, own, c)
		if !errors.Is(err, ErrReadOnly) && !errors.Is(err, ErrUnsupported) && !errors.Is(err, ErrTurnOver) {
			return err
		}

		c.To = ID{}
	}

	_, err = change(ctx, r, c)

	// The error names the method that the caller knows, and not remind.
	if call, ok := err.(*CallError); ok && call.Method == remind.Name {
		named := *call
		named.Method = m.Name
		return &named
	}

	return err
}

// hosts says whether a silo knows the methods of a grain. Only then can it make a stored call of one.
func hosts(e Engine, id ID) bool {
	k, _ := e.Hosted(id.Kind())
	return k.Grain() != nil
}

// keyOfPost returns a call key, from a hash of the grain that stores the call, and the ID of its Reminder.
func keyOfPost(grain, call uint64) string { return fmt.Sprintf("%016x-%x", grain, call) }

// postKey is the name of the value by which the calls of a durable method are told apart.
const postKey = "martinelli.key"

// CallKeyOf returns the key of the durable call that ctx serves, which is the same in each try. It is "" for other calls.
func CallKeyOf(ctx context.Context) string {
	key, _ := ValueOf(ctx, postKey)
	return key
}

// WithoutCallKey returns a context with the request values of ctx, except for the call key. It has no origin.
func WithoutCallKey(ctx context.Context) context.Context {
	if CallKeyOf(ctx) == "" {
		return ctx
	}

	rest := *ValuesOf(ctx).From(Origin{})
	i, _ := rest.find(postKey)
	rest.size -= len(postKey) + len(rest.all[i].text)
	rest.all = slices.Delete(slices.Clone(rest.all), i, i+1)

	return WithValues(ctx, &rest)
}

// Deliver makes one try of the durable call r, which the grain keeper has stored for the grain to.
func Deliver(ctx context.Context, e Engine, keeper, to ID, h Handler, r Reminder) error {
	return e.Call(WithPost(ctx, keeper, r), to, &posted{h: h, args: r.Args})
}

// WithPost returns a context with the values and the call key of the durable call r, which the grain keeper has stored.
func WithPost(ctx context.Context, keeper ID, r Reminder) context.Context {
	grain := fnv.New64a()
	_, _ = fmt.Fprintf(grain, "%s/%s", keeper.Kind(), keeper.Key())
	return WithValue(WithValues(ctx, r.Values), postKey, keyOfPost(grain.Sum64(), r.ID))
}

// posted is a call whose arguments are encoded.
type posted struct {
	h            Handler
	args, result []byte
}

func (p *posted) Method() Handler            { return p.h }
func (p *posted) Traits() Traits             { return p.h.Info().Traits }
func (p *posted) AppendArgs(b []byte) []byte { return append(b, p.args...) }
func (p *posted) DecodeError(b []byte) error { return DecodeError(b, p.h.ErrorTable()) }

func (p *posted) DecodeResult(b []byte) error {
	p.result = append([]byte(nil), b...)
	return nil
}

func (p *posted) Run(ctx context.Context, impl any) (err error) {
	p.result, err = p.h.Serve(ctx, impl, p.args, nil)
	if err != nil {
		return localError(ctx, err, p.h.ErrorTable())
	}
	return nil
}
