package wire

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
)

// A grain keeps at most maxPosts calls of durable methods that have not succeeded, with maxPostBytes of arguments or one.
const (
	maxPosts     = 1024
	maxPostBytes = 1 << 20
)

var errPosts = fmt.Errorf("%d calls of durable methods wait at one grain already, or calls with %d bytes of arguments: %w", maxPosts, maxPostBytes, ErrOverloaded)

// takes says why a call cannot be kept beside those that wait.
func (all Reminders) takes(r Reminder) error {
	posts, size := 0, len(r.Args)
	for _, r := range all {
		if r.Post {
			posts++
			size += len(r.Args)
		}
	}
	if posts >= maxPosts || posts > 0 && size > maxPostBytes {
		return errPosts
	}
	return nil
}

// Post stores the call that a stub's method stands for, and returns. Silos make it until it succeeds. Inside an atomic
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
	if with := WithValue(ctx, postKey, keyOfPost(0, math.MaxUint64)); with.Err() != nil { // no delivery would have room for it
		return Ended(with, r.id, m.Name)
	}
	c := reminderChange{Reminder: Reminder{Method: m.Number, Name: m.Name, Post: true, Args: b, Values: ValuesOf(ctx)}}
	if own, ok := r.at().(Activation); ok && ctx.Value(WaiterKey{}) == any(own) && TurnOf(ctx) != r.id && hosts(own, r.id) {
		c.To = r.id
		if _, err := changeReminders(ctx, TurnOf(ctx), own, c); !errors.Is(err, ErrReadOnly) && !errors.Is(err, ErrUnsupported) {
			return err
		}
		c.To = ID{}
	}
	_, err = change(ctx, r, c)
	return err
}

// hosts says whether a silo knows the methods of a grain. Only then can it make a stored call of one.
func hosts(e Engine, id ID) bool {
	k, _ := e.Hosted(id.Kind())
	return k.Grain() != nil
}

func keyOfPost(grain, call uint64) string { return fmt.Sprintf("%016x-%x", grain, call) }

// postKey is the name of the value by which the calls of a durable method are told apart.
const postKey = "martinelli.key"

// CallKeyOf returns what is the same in each try of the call that ctx serves, "" where it was not posted.
func CallKeyOf(ctx context.Context) string {
	key, _ := ValueOf(ctx, postKey)
	return key
}

// Deliver makes a call that a grain keeps.
func Deliver(ctx context.Context, e Engine, kept, to ID, h Handler, r Reminder) error {
	grain := fnv.New64a()
	_, _ = fmt.Fprintf(grain, "%s/%s", kept.Kind(), kept.Key())
	ctx = WithValue(WithValues(ctx, r.Values), postKey, keyOfPost(grain.Sum64(), r.ID))
	return e.Call(ctx, to, posted{h, r.Args})
}

// posted is a call whose arguments are encoded.
type posted struct {
	h    Handler
	args []byte
}

func (p posted) Method() Handler            { return p.h }
func (p posted) Traits() Traits             { return p.h.Info().Traits }
func (p posted) AppendArgs(b []byte) []byte { return append(b, p.args...) }
func (p posted) DecodeResult([]byte) error  { return nil }
func (p posted) DecodeError(b []byte) error { return DecodeError(b, p.h.ErrorTable()) }

func (p posted) Run(ctx context.Context, impl any) error {
	if _, err := p.h.Serve(ctx, impl, p.args, nil); err != nil {
		return MethodError(err, p.h.ErrorTable())
	}
	return nil
}
