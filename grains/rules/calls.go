package rules

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the rules about calls: of grains, and of the framework's grains behind streams and sagas. The action of such
// a rule is the name of a method. A Which gets the call's decoded arguments as the request's only part.

// Grain is a grain interface.
type Grain interface{ GrainID() grains.ID }

// kindOf returns the kind of the grains that get refers to. It makes a reference, and no call.
func kindOf[K comparable, G Grain](get func(grains.Caller, K) G) string {
	var key K
	return get(wire.NewCaller(nil), key).GrainID().Kind()
}

// methods returns the names of all methods of a grain.
func methods(k wire.Kind) (all []action, _ error) {
	for _, m := range k.Grain().Methods {
		if m != nil {
			all = append(all, action(m.Info().Name))
		}
	}

	return all, nil
}

// CallAll allows calling all methods of a grain, also those that you add later. get is the function that grainc writes, such
// as GetUser.
func CallAll[K comparable, G Grain](get func(grains.Caller, K) G, who Who[K]) Rule {
	return keyed[K, any]("CallAll", kindOf(get), methods, who)
}

// Call allows calling one method of a grain, and setting its reminder:
//
//	rules.Call(GetAccount, Account.Balance, rules.Owner)
func Call[K comparable, G Grain, M any](get func(grains.Caller, K) G, method M, who Who[K]) Rule {
	return keyed[K, any]("Call", kindOf(get), func(k wire.Kind) ([]action, error) { return methodOf[G](k, method) }, who)
}

// CallWith is [Call] for some arguments. A is as for grains.Arguments: the type of the one argument, or a struct of all.
func CallWith[K comparable, G Grain, M, A any](get func(grains.Caller, K) G, method M, who Who[K], which ...Which[K, A]) Rule {
	r := keyed("CallWith", kindOf(get), func(k wire.Kind) ([]action, error) {
		name, err := methodOf[G](k, method)
		if err == nil && !accepts(reflect.TypeOf((*M)(nil)).Elem(), reflect.TypeOf((*A)(nil)).Elem()) {
			err = fmt.Errorf("the arguments of %s are no %v. Take its one argument, or a struct with an exported field for each",
				name[0], reflect.TypeOf((*A)(nil)).Elem())
		}

		return name, err
	}, who, which...)

	r.parts = arguments[A]
	return r
}

// methodOf returns the name in an expression such as Account.Balance.
func methodOf[G Grain](k wire.Kind, method any) ([]action, error) {
	f := reflect.ValueOf(method)
	grain := reflect.TypeOf((*G)(nil)).Elem()
	if f.Kind() == reflect.Func && !f.IsNil() && f.Type().NumIn() >= 2 && f.Type().In(0) == grain {
		full := runtime.FuncForPC(f.Pointer()).Name()
		name := action(full[strings.LastIndexByte(full, '.')+1:])
		if all, _ := methods(k); slices.Contains(all, name) {
			return []action{name}, nil
		}
	}

	return nil, fmt.Errorf("%T is no method of %v. Write it as %s.Name", method, grain, grain.Name())
}

// accepts says whether grains.Arguments can return the arguments of a method expression as args.
func accepts(method, args reflect.Type) bool {
	// A server-streaming method of a gRPC service takes its request and a stream, and no context.
	if method.NumIn() == 3 && method.In(1).Kind() != reflect.Interface {
		return method.In(1) == args
	}

	const first = 2 // after the grain and the context
	if method.NumIn() == first+1 && method.In(first) == args {
		return true
	}
	if method.NumIn() <= first+1 || args.Kind() != reflect.Struct || args.NumField() != method.NumIn()-first {
		return false
	}
	for i := range args.NumField() {
		if f := args.Field(i); f.Type != method.In(first+i) || !f.IsExported() {
			return false
		}
	}
	return true
}

func arguments[A any](ctx context.Context) (given, _ []any, err error) {
	args, err := grains.Arguments[A](ctx)
	if errors.Is(err, grains.ErrNoArguments) && wire.AskedOf(ctx).Method.Info().Stream {
		return nil, nil, nil // they were allowed when the stream began
	}
	return []any{args}, nil, err
}

// InBlock allows making the calls of a grain that other rules allow inside the client's own atomic block. The client then holds
// the grain's lock while its block runs. It can also see a result and then abort, so the call leaves no trace. Blocks that a
// method begins need no rule.
func InBlock[K comparable, G Grain](get func(grains.Caller, K) G, who Who[K]) Rule {
	return keyed[K, any]("InBlock", kindOf(get), always(locks), who)
}

// InBlockOf is [InBlock] for the runs of a saga, or for publishing to a stream. The client holds the lock of that run, or of that
// key of the stream.
func InBlockOf[K comparable, T any](v Declared[K, T], who Who[K]) Rule {
	name, _, _ := v.Declaration()
	return keyed[K, any]("InBlockOf", name, func(k wire.Kind) ([]action, error) {
		if k.Grain() == nil || k.Presence() != nil {
			return nil, errors.New("that is no saga and no stream. A variable needs no rule for blocks")
		}
		return []action{locks}, nil
	}, who)
}

// Commit is [InBlock] for a client at the silos' port, which commits its blocks itself. Such a client writes the grain's state
// and its stored calls. So it can store what no method would, and durable calls of any grain under any origin. Allow it only
// to your own programs.
func Commit[K comparable, G Grain](get func(grains.Caller, K) G, who Who[K]) Rule {
	return keyed[K, any]("Commit", kindOf(get), always(locks, commits), who)
}

// carrying returns a rule about a method of the framework that carries a value of the application.
func carrying[K comparable, E any](name, kind string, actions func(wire.Kind) ([]action, error), who Who[K], which []Which[K, E]) Rule {
	r := keyed(name, kind, actions, who, which...)
	if len(which) > 0 {
		r.parts = arguments[E]
	}
	return r
}

// Publish allows publishing events to a stream. [Read] allows reading them.
func Publish[K comparable, E any](stream Declared[K, E], who Who[K], which ...Which[K, E]) Rule {
	name, _, _ := stream.Declaration()
	return carrying("Publish", name, func(k wire.Kind) ([]action, error) {
		if k.Events() == nil {
			return nil, errors.New("that is no stream")
		}
		return []action{"Publish", "PublishLater"}, nil
	}, who, which)
}

// Start allows starting runs of a saga. The request's key is the run's id. [Read] allows waiting for a run.
func Start[T any](saga txn.SagaOf[T], who Who[string], which ...Which[string, T]) Rule {
	kind, _, _ := saga.Declaration()
	return carrying("Start", kind, always("Start"), who, which)
}

// Signal allows sending one signal to runs of a saga.
func Signal[T, V any](saga txn.SagaOf[T], signal txn.SignalOf[V], who Who[string], which ...Which[string, V]) Rule {
	kind, _, _ := saga.Declaration()
	if who == nil {
		return carrying("Signal", kind, always("Signal"), who, which) // it says what is wrong
	}

	return carrying("Signal", kind, always("Signal"), func(ctx context.Context, r Request[string]) (bool, error) {
		if !wire.AskedOf(ctx).Early && !signal.IsAsked(ctx) {
			return false, nil
		}
		return who(ctx, r)
	}, which)
}

// Cancel allows cancelling runs of a saga.
func Cancel[T any](saga txn.SagaOf[T], who Who[string]) Rule {
	kind, _, _ := saga.Declaration()
	return keyed[string, any]("Cancel", kind, always("Cancel"), who)
}
