package grains

import (
	"context"
	"fmt"
	"path"
	"reflect"
	"runtime/debug"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// CallInfo describes a call to an [Interceptor]. Its fields are:
//   - [wire.CallInfo.Grain] is the [ID] of the grain that is called.
//   - [wire.CallInfo.Method] is the name of the method.
//   - [wire.CallInfo.Traits] holds the directives of the method.
//   - [wire.CallInfo.Interface] is the name of the Go interface, if //grain:kind gives its grains another name.
//   - [wire.CallInfo.Incoming] is true if the call is about to run here, inside its turn, and false if it is about to be made.
//   - [wire.CallInfo.Caller] is the [ID] of the grain whose turn makes the call, or zero. For an incoming call, it is what the
//     caller claims.
//   - [wire.CallInfo.InBlock] is true if the call is made in a transaction.
//
// [wire.Traits] has the boolean fields ReadOnly, Reentrant, OneWay, Idempotent, Reminder, Durable and Stream, and prints as
// "readonly, reentrant".
type CallInfo = wire.CallInfo

// Interceptor is application code that runs around calls, for example for tracing, metrics, logging or checks. It calls next,
// which continues the call, and returns the error of next or a different error. Package grains/telemetry is built from
// interceptors alone.
//
//	func slow(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
//		start := time.Now()
//		err := next(ctx)
//		if d := time.Since(start); d > time.Second {
//			log.Print(c.Grain, c.Method, d)
//		}
//		return err
//	}
//
// [Arguments] and [Result] return copies of the call's values, at the cost of encoding and decoding them. An interceptor sees no
// calls of observers, and neither the elements nor the errors that an iterator yields.
//
// Interceptors are given to silos (Config.Incoming, Config.Outgoing) and to clients (Config.Outgoing); the first one
// of a list is the outermost. They run on the goroutine of the call, many at a time, and must not block for long. A
// node without interceptors pays nothing for them.
//
// An incoming interceptor runs on the silo that runs the call, inside the turn: no other turn of the grain begins
// meanwhile, unless the method allows it. It does not see calls that were refused before their turn (no lease,
// overload, a cycle, [ErrNoSuchMethod]). If it returns an error without calling next, the caller gets that error as
// if the method had returned it. A panic in it counts as a panic of the method ([ErrPanic]). The context that it
// passes to next must be derived from its own.
//
// An outgoing interceptor runs on the node where a client, a silo or a grain makes the call. It runs once, however
// often the call is sent, and next returns the error that the caller would get. Each time it calls next, a new call
// is made. Calling next again is safe after an [ErrNotExecuted], and for a method that is ReadOnly or Idempotent.
//
// A call of a grain on the same silo runs both kinds, with the outgoing interceptors around the incoming ones.
//
// An interceptor may run several times for what the application sees as one call. When a transaction is retried, its atomic block
// runs again, with all its calls. When the outcome of a call is unknown, and its method is ReadOnly or Idempotent, the call is
// sent again: incoming interceptors may see it twice, one after the other or even on two silos. When an interceptor returns
// inside a transaction, it is not yet known whether the transaction will commit.
type Interceptor = wire.Interceptor

// ErrNoResult is the error of [Result] before next has returned nil, for an iterator, and outside of interceptors.
var ErrNoResult = wire.ErrNoResult

// Result returns a copy of the result of the call that an [Interceptor] runs around. R is the type of the method's result. Pass
// it the interceptor's own context, after next has returned nil:
//
//	func audit(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
//		err := next(ctx)
//		if err != nil || c.Method != "Withdraw" {
//			return err
//		}
//
//		amount, argsErr := grains.Arguments[Cents](ctx)
//		balance, resultErr := grains.Result[Cents](ctx)
//		slog.Info("withdrawal", "account", c.Grain, "amount", amount, "balance", balance, "error", errors.Join(argsErr, resultErr))
//		return nil
//	}
//
// For a method without a result, R is struct{}. References in the result cannot be called.
func Result[R any](ctx context.Context) (result R, err error) {
	intercepted := wire.InterceptionOf(ctx)
	if intercepted == nil {
		return result, ErrNoResult
	}

	decoded, err := intercepted.Result()
	if err != nil || decoded == nil { // nil stands for a reference to a grain
		return result, err
	}

	result, ok := decoded.(R)
	if !ok {
		return result, fmt.Errorf("grains.Result: the result of this call has type %T, and not %v", decoded, reflect.TypeOf((*R)(nil)).Elem())
	}

	return result, nil
}

// Only returns an interceptor for calls of grains of one kind, G: Only[wine.User](audit). Calls of other grains skip
// it. Only panics if G is not a grain interface.
func Only[G interface{ GrainID() ID }](i Interceptor) Interceptor {
	t := reflect.TypeOf((*G)(nil)).Elem()
	if t.Kind() != reflect.Interface || t.Name() == "" {
		panic("grains: Only[" + t.String() + "]: name a grain interface, such as Only[wine.User]")
	}

	kind := kindOf(t)
	return func(ctx context.Context, c CallInfo, next func(context.Context) error) error {
		if c.Interface != kind && (c.Interface != "" || c.Grain.Kind() != kind) {
			return next(ctx)
		}
		return i(ctx, c, next)
	}
}

// kindOf returns the name that grainc gives the kind of a grain interface.
func kindOf(t reflect.Type) string {
	prefix, main := t.PkgPath(), "main."+t.Name()
	if t.String() != main {
		return t.String()
	}

	if prefix == "main" { // package main of this program; in a test binary, PkgPath is already its import path
		if info, ok := debug.ReadBuildInfo(); ok {
			prefix = info.Path
		}
	}

	return path.Base(prefix) + "." + t.Name()
}
