package grains

import (
	"context"
	"fmt"
	"path"
	"reflect"
	"runtime/debug"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// CallInfo describes a call to an [Interceptor]. Its fields:
//
//	Grain    ID     // the grain that is called
//	Method   string // the method's name
//	Traits   Traits // what the directives of the method say
//	Incoming bool   // the call is about to run here, inside its turn; else it is about to be made
//	Caller   ID     // the grain whose turn makes the call, or zero; for an incoming call, as the caller states it
//	InBlock  bool   // the call is made in an atomic block
//
// Interface is the name of the Go interface, if //grain:kind gives its grains another.
//
// Traits has the fields ReadOnly, Reentrant, OneWay, Idempotent and Stream, all bool, and prints as "readonly,
// reentrant".
type CallInfo = wire.CallInfo

// Interceptor is application code that runs around calls, for example for tracing, metrics, logging or checks. It
// calls next, which continues the call, and returns the error of next or another one. Package grains/telemetry is
// written with nothing else.
//
//	func slow(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
//		began := time.Now()
//		err := next(ctx)
//		if d := time.Since(began); d > time.Second {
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
// A call of a grain on the same silo runs both, the outgoing ones around the incoming ones.
//
// An interceptor may run several times for what is one call to the application. When an atomic block is tried again,
// its function runs again, with all its calls. When the fate of a call is unknown, and its method is ReadOnly or
// Idempotent, the call is sent again: incoming interceptors may see it twice, one after the other or even on two
// silos. When an interceptor returns inside an atomic block, it is still open whether the block will commit.
type Interceptor = wire.Interceptor

// ErrNoResult is the error of [Result] before next has returned nil, for an iterator, and outside of interceptors.
var ErrNoResult = wire.ErrNoResult

// Result returns a copy of the result of the call that an [Interceptor] runs around. R is the type of the method's result. Give it
// the interceptor's own context, after next has returned nil:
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
// A method without a result has struct{}. References in the result cannot be called.
func Result[R any](ctx context.Context) (result R, err error) {
	intercepted := wire.InterceptionOf(ctx)
	if intercepted == nil {
		return result, ErrNoResult
	}

	decoded, err := intercepted.Result()
	if err != nil || decoded == nil { // nil is a reference or an error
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

// kindOf is the name that grainc gives the kind of a grain interface.
func kindOf(t reflect.Type) string {
	prefix, main := t.PkgPath(), "main."+t.Name()
	if t.String() != main {
		return t.String()
	}

	if prefix == "main" { // of this program; a test names it by its path
		if info, ok := debug.ReadBuildInfo(); ok {
			prefix = info.Path
		}
	}

	return path.Base(prefix) + "." + t.Name()
}
