package grains

import (
	"context"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Origin says who has begun a request. Only silos set it, and clients at the silos' port that may commit atomic blocks. Its
// fields:
//
//	Principal string // of the client or device; "" if it has none
//	Client    bool   // a client or a device has begun it, and not a silo
//	Session   bool   // that client is connected through Silo.Edges or Silo.API, and not at the silos' own port
//	Direct    bool   // that client has made this call itself: no grain stands between
type Origin = wire.Origin

// OriginOf returns who has begun the request that ctx serves. Give it the context of a method, an interceptor, a hook, a
// saga's step or a subscriber.
//
// Calls that a grain makes with that context keep the origin, without Direct. A durable call has the origin that it was
// stored with, a saga's step that of Start, and an event that of Publish. Reminders, timers, OnActivate and a silo's own code
// have the zero Origin. So has all that has passed through a grain on a silo of a release without OriginOf.
//
// A dead letter keeps the origin of its durable call. A process has the zero Origin, and so has a reminder that a client has
// set.
func OriginOf(ctx context.Context) Origin { return wire.OriginOf(ctx) }

type hookCaller = wire.AtCaller

// Hook is the [Caller] through which a hook reads variables. The hooks are Config.Authorize, AuthorizeRead and
// Friends.Grant. Reads show what the asking session has written. For a write in an atomic block they show the block's
// earlier writes too. If a hook refuses after it has read a variable, the silo asks the hook once more, and reads then show
// all that anybody has committed. A hook should return the error of a read: then the silo knows that the hook could not
// decide.
type Hook struct {
	hookCaller
	// InBlock says that the request is a part of an atomic block.
	InBlock bool
}

// HookOf returns the Hook for the context of a hook. With any other context, its reads and calls fail.
func HookOf(ctx context.Context) Hook {
	a := wire.AskedOf(ctx)
	if a == nil {
		return Hook{}
	}
	return Hook{wire.NewCaller(a.Place), a.InBlock}
}

// ErrNoArguments is the error of [Arguments] for a request that has none. Such a request is no call, sets a reminder, or asks for a
// later batch of an iterator.
var ErrNoArguments = wire.ErrNoArguments

// Arguments decodes the arguments of the call that a hook is asked about, or that an [Interceptor] runs around. A is the type of
// the method's one argument. For several it is a struct with one exported field for each, in their order:
//
//	pay, err := grains.Arguments[struct{ To AccountID; Amount Cents }](ctx)
//
// For Publish, A is the type of the stream's events. For a saga it is that of the data, or of the signal. References among
// the arguments cannot be called.
//
// An interceptor gets a copy, so it cannot change the call. It gets [ErrNoArguments] for a request that stores a durable call,
// publishes an event or starts a saga. It sees the arguments of a durable call when that is delivered.
func Arguments[A any](ctx context.Context) (args A, err error) {
	var decoded any
	asked := wire.AskedOf(ctx)
	switch intercepted := wire.InterceptionOf(ctx); {
	case intercepted != nil:
		decoded, err = intercepted.Arguments()
	case asked != nil:
		decoded, err = asked.Arguments()
	default:
		err = ErrNoArguments
	}

	if err != nil {
		return args, err
	}

	if carrier, ok := decoded.(wire.Carrier); ok {
		encoded, codec := carrier.Carried(asked.Kind)
		if codec, ok := codec.(wire.Codec[A]); ok {
			return codec.Decode(encoded)
		}
	} else if same, ok := decoded.(A); ok {
		return same, nil
	} else if decoded == nil || fill(reflect.ValueOf(&args).Elem(), reflect.ValueOf(decoded)) { // nil is a reference
		return args, nil
	}

	return args, fmt.Errorf("grains.Arguments: the arguments of this call are no %v. Name the type of the one argument, or a struct of all",
		reflect.TypeOf((*A)(nil)).Elem())
}

// fill copies the struct in which several arguments travel, if the types fit.
func fill(to, from reflect.Value) bool {
	if from.Kind() != reflect.Struct {
		return false
	}

	if from.NumField() == 1 && from.Field(0).Type() == to.Type() && from.Field(0).CanInterface() {
		to.Set(from.Field(0))
		return true
	}

	if to.Kind() != reflect.Struct || to.NumField() != from.NumField() {
		return false
	}

	for i := range to.NumField() {
		field, value := to.Field(i), from.Field(i)
		if field.Type() != value.Type() || !field.CanSet() || !value.CanInterface() {
			return false
		}
		field.Set(value)
	}

	return true
}
