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

// This file contains the rules about calls to grains, including the framework's grains that implement streams and sagas. The
// action of such a rule is the name of a method. A Which gets the call's decoded arguments as the request's only item.
// wire.AskedOf returns the request that is being authorized.

// Grain is a grain interface.
type Grain interface{ GrainID() grains.ID }

// kindOf returns the kind of the grains that get refers to. It only creates a reference, and calls no grain.
func kindOf[K comparable, G Grain](get func(grains.Caller, K) G) string {
	var key K
	return get(wire.NewCaller(nil), key).GrainID().Kind()
}

// allMethods returns the names of all methods of a grain.
func allMethods(k wire.Kind) (all []action, _ error) {
	for _, m := range k.Grain().Methods {
		if m != nil {
			all = append(all, action(m.Info().Name))
		}
	}

	return all, nil
}

// CallAll allows calling all methods of a grain, including those that you add later. get is the function that the code generator
// (grainc) writes, such as GetUser.
func CallAll[K comparable, G Grain](get func(grains.Caller, K) G, who Who[K]) Rule {
	return keyedRule[K, any]("CallAll", kindOf(get), allMethods, who)
}

// Call allows calling one method of a grain, and setting its reminder:
//
//	rules.Call(GetAccount, Account.Balance, rules.Owner)
func Call[K comparable, G Grain, M any](get func(grains.Caller, K) G, method M, who Who[K]) Rule {
	return keyedRule[K, any]("Call", kindOf(get), func(k wire.Kind) ([]action, error) { return methodOf[G](k, method) }, who)
}

// CallWith is like [Call], but allows only the arguments that which accepts. A is as for grains.Arguments: the type of the only
// argument, or a struct with a field for each argument.
func CallWith[K comparable, G Grain, M, A any](get func(grains.Caller, K) G, method M, who Who[K], which ...Which[K, A]) Rule {
	r := keyedRule("CallWith", kindOf(get), func(k wire.Kind) ([]action, error) {
		name, err := methodOf[G](k, method)
		if err == nil && !accepts(reflect.TypeOf((*M)(nil)).Elem(), reflect.TypeOf((*A)(nil)).Elem()) {
			err = fmt.Errorf("the arguments of %s do not match %v. Take its one argument, or a struct with an exported field for each",
				name[0], reflect.TypeOf((*A)(nil)).Elem())
		}

		return name, err
	}, who, which...)

	r.items = arguments[A]
	return r
}

// methodOf returns the method name in a method expression such as Account.Balance.
func methodOf[G Grain](k wire.Kind, method any) ([]action, error) {
	f := reflect.ValueOf(method)
	grain := reflect.TypeOf((*G)(nil)).Elem()
	if f.Kind() == reflect.Func && !f.IsNil() && f.Type().NumIn() >= 2 && f.Type().In(0) == grain {
		full := runtime.FuncForPC(f.Pointer()).Name()
		name := action(full[strings.LastIndexByte(full, '.')+1:])
		if all, _ := allMethods(k); slices.Contains(all, name) {
			return []action{name}, nil
		}
	}

	return nil, fmt.Errorf("%T is not a method of %v. Write it as %s.Name", method, grain, grain.Name())
}

// accepts reports whether grains.Arguments can return the arguments of a method expression as args.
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

func arguments[A any](ctx context.Context) (items, _ []any, err error) {
	args, err := grains.Arguments[A](ctx)
	if errors.Is(err, grains.ErrNoArguments) && wire.AskedOf(ctx).Method.Info().Stream {
		return nil, nil, nil // the arguments were checked when the method's iterator was opened
	}
	return []any{args}, nil, err
}

// InBlock allows a client to call a grain inside the client's own transaction (atomic block), if other rules allow the call
// itself. The client then holds the grain's lock while its transaction runs. It can also see a result and then abort, so that the
// call leaves no trace. Transactions that a method begins need no rule.
func InBlock[K comparable, G Grain](get func(grains.Caller, K) G, who Who[K]) Rule {
	return keyedRule[K, any]("InBlock", kindOf(get), fixedActions(actionLock), who)
}

// InBlockOf is [InBlock] for the runs of a saga, or for publishing to a stream. The client holds the lock of that run, or of that
// key of the stream.
func InBlockOf[K comparable, T any](v Declared[K, T], who Who[K]) Rule {
	name, _, _ := v.Declaration()
	return keyedRule[K, any]("InBlockOf", name, func(k wire.Kind) ([]action, error) {
		if k.Grain() == nil || k.Presence() != nil {
			return nil, errors.New("that is not a saga or a stream. A variable needs no rule for transactions")
		}
		return []action{actionLock}, nil
	}, who)
}

// Commit is [InBlock] for a client that connects to the port on which silos talk to each other. Such a client commits its
// transactions itself, and writes the grain's state and the durable calls that the grain stores. So it can store a state that no
// method would produce, and durable calls to any grain under any origin. Allow it only to your own programs.
func Commit[K comparable, G Grain](get func(grains.Caller, K) G, who Who[K]) Rule {
	return keyedRule[K, any]("Commit", kindOf(get), fixedActions(actionLock, actionCommit), who)
}

// payloadRule returns a rule about a framework method whose argument carries a value of the application, such as an event.
func payloadRule[K comparable, E any](name, kind string, actions func(wire.Kind) ([]action, error), who Who[K], which []Which[K, E]) Rule {
	r := keyedRule(name, kind, actions, who, which...)
	if len(which) > 0 {
		r.items = arguments[E]
	}
	return r
}

// Publish allows publishing events to a stream. [Read] allows reading them.
func Publish[K comparable, E any](stream Declared[K, E], who Who[K], which ...Which[K, E]) Rule {
	name, _, _ := stream.Declaration()
	return payloadRule("Publish", name, func(k wire.Kind) ([]action, error) {
		if k.Events() == nil {
			return nil, errors.New("that is not a stream")
		}
		return []action{"Publish", "PublishLater"}, nil
	}, who, which)
}

// Start allows starting runs of a saga. The request's key is the run's id. [Read] allows waiting for a run.
func Start[T any](saga txn.SagaOf[T], who Who[string], which ...Which[string, T]) Rule {
	kind, _, _ := saga.Declaration()
	return payloadRule("Start", kind, fixedActions("Start"), who, which)
}

// Signal allows sending one signal to runs of a saga.
func Signal[T, V any](saga txn.SagaOf[T], signal txn.SignalOf[V], who Who[string], which ...Which[string, V]) Rule {
	kind, _, _ := saga.Declaration()
	if who == nil {
		return payloadRule("Signal", kind, fixedActions("Signal"), who, which) // the resulting rule reports the nil Who
	}

	return payloadRule("Signal", kind, fixedActions("Signal"), func(ctx context.Context, r Request[string]) (bool, error) {
		if !wire.AskedOf(ctx).Early && !signal.IsAsked(ctx) { // the request is decoded, and is about another signal
			return false, nil
		}
		return who(ctx, r)
	}, which)
}

// Cancel allows cancelling runs of a saga.
func Cancel[T any](saga txn.SagaOf[T], who Who[string]) Rule {
	kind, _, _ := saga.Declaration()
	return keyedRule[string, any]("Cancel", kind, fixedActions("Cancel"), who)
}
