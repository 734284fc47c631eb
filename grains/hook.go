package grains

import (
	"context"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Origin describes who started a request. It can be set only by silos, and by those clients at the silos' own port that may commit
// transactions. Its fields are:
//   - [wire.Origin.Principal] is the principal of the client or device, or "" if it has none.
//   - [wire.Origin.Client] is true if a client or a device started the request, and false if a silo did.
//   - [wire.Origin.Session] is true if that client is connected through Silo.Edges or Silo.API, and not at the silos' own port.
//   - [wire.Origin.Direct] is true if that client made this call itself, with no grain in between.
type Origin = wire.Origin

// OriginOf returns the origin of the request that ctx serves. Pass it the context of a method, an interceptor, an authorization
// hook, a saga's step or a subscriber.
//
// Calls that a grain makes with that context keep the origin, with Direct cleared. A durable call has the origin that it was
// stored with, a saga's step has the origin of the saga's Start call, and an event has the origin of its Publish call. Reminders,
// timers, OnActivate and a silo's own code have the zero Origin. So does any request that has passed through a grain on a silo
// whose release lacks OriginOf.
//
// A dead letter keeps the origin of its durable call. A process has the zero Origin, and so has a reminder that a client has
// set.
func OriginOf(ctx context.Context) Origin { return wire.OriginOf(ctx) }

type hookCaller = wire.AtCaller

// Hook is the [Caller] through which a hook reads variables. The hooks are Config.Authorize, AuthorizeRead and Friends.Grant.
// Reads show what the requesting session has written. For a write in a transaction, they also show the transaction's earlier
// writes. If a hook refuses after it has read a variable, the silo calls the hook once more, and reads then show everything that
// has been committed. A hook should return the error of a failed read, so that the silo knows that the hook could not decide.
type Hook struct {
	hookCaller
	// InBlock reports whether the request is part of a transaction.
	InBlock bool
}

// HookOf returns the Hook for the context of a hook. With any other context, its reads and calls fail.
func HookOf(ctx context.Context) Hook {
	request := wire.AskedOf(ctx) // the request that is being authorized
	if request == nil {
		return Hook{}
	}
	return Hook{wire.NewCaller(request.Place), request.InBlock}
}

// ErrNoArguments is the error of [Arguments] for a request that has no arguments: a request that is not a call, that sets a
// reminder, or that asks for a later batch of an iterator.
var ErrNoArguments = wire.ErrNoArguments

// Arguments decodes the arguments of the call that a hook is asked about, or that an [Interceptor] runs around. A is the type of
// the method's one argument. For several arguments, it is a struct with one exported field per argument, in order:
//
//	pay, err := grains.Arguments[struct{ To AccountID; Amount Cents }](ctx)
//
// For Publish, A is the type of the stream's events. For a saga it is the type of the data, or of the signal. References among
// the arguments cannot be called.
//
// An interceptor gets a copy, so it cannot change the call. It gets [ErrNoArguments] for a request that stores a durable call,
// publishes an event or starts a saga. It sees the arguments of a durable call when the call is delivered.
func Arguments[A any](ctx context.Context) (args A, err error) {
	var decoded any
	request := wire.AskedOf(ctx)
	switch intercepted := wire.InterceptionOf(ctx); {
	case intercepted != nil:
		decoded, err = intercepted.Arguments()
	case request != nil:
		decoded, err = request.Arguments()
	default:
		err = ErrNoArguments
	}

	if err != nil {
		return args, err
	}

	// The argument of a framework method, such as Publish, is a wrapper around the application's encoded value.
	if wrapper, ok := decoded.(wire.Carrier); ok {
		encoded, codec := wrapper.Carried(request.Kind)
		if codec, ok := codec.(wire.Codec[A]); ok {
			return codec.Decode(encoded)
		}
	} else if typed, ok := decoded.(A); ok {
		return typed, nil
	} else if decoded == nil || copyArguments(reflect.ValueOf(&args).Elem(), reflect.ValueOf(decoded)) { // nil stands for a reference to a grain
		return args, nil
	}

	return args, fmt.Errorf("grains.Arguments: the arguments of this call are not of type %v. Name the type of the one argument, or a struct of all",
		reflect.TypeOf((*A)(nil)).Elem())
}

// copyArguments copies src, the struct in which a call's arguments are sent, to dest. It reports whether the types match.
func copyArguments(dest, src reflect.Value) bool {
	if src.Kind() != reflect.Struct {
		return false
	}

	if src.NumField() == 1 && src.Field(0).Type() == dest.Type() && src.Field(0).CanInterface() {
		dest.Set(src.Field(0))
		return true
	}

	if dest.Kind() != reflect.Struct || dest.NumField() != src.NumField() {
		return false
	}

	for i := range dest.NumField() {
		field, value := dest.Field(i), src.Field(i)
		if field.Type() != value.Type() || !field.CanSet() || !value.CanInterface() {
			return false
		}
		field.Set(value)
	}

	return true
}
