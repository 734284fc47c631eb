package wire

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
)

// This file implements durable calls. Post, which the stub calls, stores one as a Reminder with Post set, in the transactional
// state of the calling or the called grain (reminder.go). The silo that stores it checks the limits with Admit. Package
// cluster/reminder later makes the call with Deliver, as often as needed. Every attempt carries the same call key, an idempotency
// key by which the method can detect a duplicate.

// A grain stores at most maxDurableCalls pending durable calls, with at most maxDurableCallBytes of arguments in total. A single
// call may exceed the byte limit.
const (
	maxDurableCalls     = 1024
	maxDurableCallBytes = 1 << 20
)

var errTooManyDurableCalls = fmt.Errorf("%d calls of durable methods wait at one grain already, or calls with %d bytes of arguments: %w",
	maxDurableCalls, maxDurableCallBytes, ErrOverloaded)

var errDurableCallTooLarge = fmt.Errorf("%w to be stored: keep large things in a grain, and pass their key: %w", ErrTooLarge, ErrNotExecuted)

// reservedScheduleBytes is the capacity that durable calls leave free for the scheduled reminders of their grain.
const reservedScheduleBytes = 16 << 10

// Admit returns an error if a grain cannot store r in addition to its existing reminders, the receiver. Together they may take up
// maxBytes. For a durable call it also calls Method.Admit of the called method.
func (all Reminders) Admit(e Engine, grain ID, r Reminder, maxBytes int) error {
	if r.Post {
		maxBytes -= reservedScheduleBytes
	}

	pendingCalls, argBytes, size := 0, len(r.Args), r.size()
	if size > maxBytes {
		return fmt.Errorf("%s has %d bytes, more than Config.MaxMessage allows: %w", r.Name, size, errDurableCallTooLarge)
	}

	for i := range all {
		size += all[i].size()
		if all[i].Post {
			pendingCalls++
			argBytes += len(all[i].Args)
		}
	}

	// size and argBytes include r, and pendingCalls does not. The first durable call of a grain may exceed maxDurableCallBytes.
	if size > maxBytes || r.Post && (pendingCalls >= maxDurableCalls || pendingCalls > 0 && argBytes > maxDurableCallBytes) {
		return errTooManyDurableCalls
	}
	if !r.Post {
		return nil
	}

	if !r.To.IsZero() {
		grain = r.To
	}

	if err := checkCallKeyFits(WithValues(context.Background(), r.Values), grain, r.Name); err != nil {
		return err
	}

	if k, _ := e.Hosted(grain.Kind()); k.Grain() != nil {
		if m, ok := k.Grain().Method(r.Method).(admitter); ok {
			return m.admit(e, grain, r.argsToAdmit(k))
		}
	}

	return nil
}

// size returns the length of the encoding, or a little more.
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

// checkCallKeyFits refuses a call if the values of ctx would exceed their limits with the call key, which each delivery adds to
// them.
func checkCallKeyFits(ctx context.Context, to ID, method string) error {
	// This tries the longest key. WithValue returns a context that has ended if the values exceed their limits.
	if withKey := WithValue(ctx, callKeyName, formatCallKey(0, math.MaxUint64)); withKey.Err() != nil {
		return Ended(withKey, to, method)
	}
	return nil
}

// Post stores a durable call on behalf of a stub's method, and returns. Silos retry the call until it succeeds or runs out of
// attempts. Inside a transaction, the call is made only if the transaction commits, and only after the commit. The stub of a
// method with //grain:durable is
//
//	func (r userRef) Charge(ctx context.Context, a int64) error {
//		return wire.Post(ctx, r.Ref, &methodUserCharge, a)
//	}
//
// A grain stores the durable calls that it makes itself, so it does not wait for the turn of the called grain, which may in turn
// be waiting for the caller. All other durable calls are stored by the called grain.
func Post[A any](ctx context.Context, r Ref, m *Method[A, struct{}], args A) error {
	b, err := encode(m.Args, nil, args)
	if err != nil {
		return notSent(r.id, m.Name, err)
	}
	if limit := limitBelow(r.resolveEngine(), len(b)); limit > 0 && m.Errors.isTransparent() {
		return argumentsTooLarge(r.id, m.Name, len(b), limit)
	}
	if err := checkCallKeyFits(ctx, r.id, m.Name); err != nil {
		return err
	}

	c := reminderChange{Reminder: Reminder{Method: numberAt(r.id, m.Info()), Name: m.Name, Post: true, Args: b, Values: ValuesOf(ctx).ForStorage()}}

	// A grain that calls another from its own turn stores the call itself. The Waiter of ctx is the activation that is running
	// the turn. If that grain cannot store the call, as in a readonly turn, the called grain stores it.
	caller := TurnOf(ctx)
	if activation, ok := r.resolveEngine().(Activation); ok && !caller.IsZero() && caller != r.id &&
		ctx.Value(WaiterKey{}) == any(activation) && hostsKindOf(activation, r.id) {
		c.To = r.id
		_, err := changeReminders(ctx, caller, activation, c)
		if !errors.Is(err, ErrReadOnly) && !errors.Is(err, ErrUnsupported) && !errors.Is(err, ErrTurnOver) {
			return err
		}

		c.To = ID{}
	}

	_, err = requestReminderChange(ctx, r, c)

	// The error names the method that the caller knows, and not remind.
	if call, ok := err.(*CallError); ok && call.Method == remind.Name {
		named := *call
		named.Method = m.Name
		return &named
	}

	return err
}

// hostsKindOf reports whether a silo knows the methods of a grain. Only then can it make a stored call to that grain.
func hostsKindOf(e Engine, id ID) bool {
	k, _ := e.Hosted(id.Kind())
	return k.Grain() != nil
}

// formatCallKey returns a call key, from a hash of the grain that stores the call, and the ID of its Reminder.
func formatCallKey(grain, call uint64) string { return fmt.Sprintf("%016x-%x", grain, call) }

// callKeyName is the name of the request value that holds the call key, which distinguishes the calls of a durable method.
const callKeyName = "martinelli.key"

// CallKeyOf returns the key of the durable call that ctx serves, which is the same in every attempt. It is "" for other calls.
func CallKeyOf(ctx context.Context) string {
	key, _ := ValueOf(ctx, callKeyName)
	return key
}

// WithoutCallKey returns a context with the request values of ctx, except for the call key. It has no origin.
func WithoutCallKey(ctx context.Context) context.Context {
	if CallKeyOf(ctx) == "" {
		return ctx
	}

	rest := *ValuesOf(ctx).From(Origin{})
	i, _ := rest.find(callKeyName)
	rest.size -= len(callKeyName) + len(rest.all[i].text)
	rest.all = slices.Delete(slices.Clone(rest.all), i, i+1)

	return WithValues(ctx, &rest)
}

// Deliver makes one attempt of the durable call r to the grain to. owner is the grain that has stored the call.
func Deliver(ctx context.Context, e Engine, owner, to ID, h Handler, r Reminder) error {
	return e.Call(WithPost(ctx, owner, r), to, &encodedCall{h: h, args: r.Args})
}

// WithPost returns a context with the values and the call key of the durable call r, which the grain owner has stored.
func WithPost(ctx context.Context, owner ID, r Reminder) context.Context {
	grain := fnv.New64a()
	_, _ = fmt.Fprintf(grain, "%s/%s", owner.Kind(), owner.Key())
	return WithValue(WithValues(ctx, r.Values), callKeyName, formatCallKey(grain.Sum64(), r.ID))
}

// encodedCall is a call whose arguments are already encoded.
type encodedCall struct {
	h            Handler
	args, result []byte
}

func (p *encodedCall) Method() Handler            { return p.h }
func (p *encodedCall) Traits() Traits             { return p.h.Info().Traits }
func (p *encodedCall) AppendArgs(b []byte) []byte { return append(b, p.args...) }
func (p *encodedCall) DecodeError(b []byte) error { return DecodeError(b, p.h.ErrorTable()) }

func (p *encodedCall) DecodeResult(b []byte) error {
	p.result = append([]byte(nil), b...)
	return nil
}

func (p *encodedCall) Run(ctx context.Context, impl any) (err error) {
	p.result, err = p.h.Serve(ctx, impl, p.args, nil)
	if err != nil {
		return localError(ctx, err, p.h.ErrorTable())
	}
	return nil
}
