package roundtrip

import (
	"context"
	"fmt"
	"iter"
	"reflect"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file tests whole calls: through the generated stub, the encoders and the dispatch, into an implementation and back. The
// implementations in the randomly generated packages have no logic: each method calls Do, Give or Stream. tester.testCall puts a
// scriptedCall into the context, which tells those functions what to return and records their arguments. It then compares both
// sides, and checks that they share no memory. engine and activation are minimal fakes of a silo.

// engine hosts kinds, and sends every call through the encoders if remote is set. It is not safe for concurrent use.
type engine struct {
	wire.Engine
	remote bool
	kinds  map[string]wire.Kind
	active map[wire.ID]any
	// transparent reports whether the last call was to an interface with location transparency, whose local calls behave like
	// remote calls.
	transparent bool
}

func newEngine(kinds []wire.Kind) *engine {
	e := &engine{kinds: map[string]wire.Kind{}, active: map[wire.ID]any{}}
	for _, k := range kinds {
		e.kinds[k.Name()] = k
	}
	return e
}

// Call activates the grain if necessary, and runs the invocation c on it: directly, or if e.remote is set, through its
// encoded form.
func (e *engine) Call(ctx context.Context, id wire.ID, c wire.Invocation) error {
	kind := e.kinds[id.Kind()].Grain()
	impl := e.active[id]
	if impl == nil {
		core := wire.NewCore(id, activation{e, wire.NewStreams(0, func() {})})
		impl = kind.New(core.NewGrain())
		e.active[id] = impl
	}

	e.transparent = kind.Of != nil && kind.Of.Transparent
	if !e.remote {
		return c.Run(ctx, impl)
	}
	m := kind.Method(c.Method().Info().Number)
	reply, err := m.Serve(ctx, impl, c.AppendArgs(nil), nil)
	if err != nil {
		return c.DecodeError(wire.AppendError(nil, err, m.ErrorTable()))
	}

	if e.transparent && !c.Traits().Stream && !c.Traits().Durable && m.Info().Of != nil {
		checkSizeBound(m, "Args", c.AppendArgs(nil))
		checkSizeBound(m, "Result", reply)
	}
	return c.DecodeResult(reply)
}

// checkSizeBound panics if the generated bound for the arguments or the result of a method is less than the size of an encoding.
// part names the method's codec.
func checkSizeBound(m wire.Handler, part string, encoded []byte) {
	method := reflect.ValueOf(m).Elem()
	bound := wire.SmallMessage
	if size := method.FieldByName(part + "Size"); !size.IsNil() {
		decoded := method.FieldByName(part).FieldByName("Decode").Call([]reflect.Value{reflect.ValueOf(encoded)})
		bound = int(size.Call(decoded[:1])[0].Int())
	}

	if bound < len(encoded) {
		panic(fmt.Sprintf("%s of %s: the bound is %d, and the encoding has %d bytes: %x", part, m.Info().Name, bound, len(encoded), encoded))
	}
}

// activation is a fake of the services that a grain needs from its silo. Apart from streams, it does nothing. Its methods exist
// only to satisfy wire.Activation, which documents them.
type activation struct {
	*engine
	streams *wire.Streams
}

func (a activation) Streams() *wire.Streams { return a.streams }

func (activation) Panicked(method string, value any, stack []byte) error {
	return fmt.Errorf("%s: %v\n%s", method, value, stack)
}

func (activation) Yielded(context.Context) error { return nil }

func (activation) Aside(_ context.Context, wait func() error) error { return wait() }

func (activation) Keep(context.Context, func(error)) (release func()) { return func() {} }

func (activation) Deactivate() {}

func (activation) DeactivateFor(wire.DeactivationReason) {}

func (activation) KeepAlive(time.Duration) {}

func (activation) Tick(wire.Ticking) *wire.Timer { return wire.NewTimer(func() {}) }

func (activation) Save(context.Context, wire.Saved, bool) error { return nil }

func (activation) Restore(context.Context, wire.Saved) error { return nil }

func (activation) Look(context.Context, wire.Saved) error { return nil }

func (activation) Field(uint32, func() wire.Cell) wire.Cell { return nil }

func (activation) Schedulable(wire.Schedule) error { return nil }

func (activation) Touch(context.Context, wire.Cell, bool) error { return nil }

func (activation) Change(_ context.Context, d wire.Draft) error {
	_ = d.Take()
	return nil
}

// scriptedCall is one test call. The method records its name, its grain's key and its arguments in method, key and args. The
// other fields specify what it returns.
type scriptedCall struct {
	method  string
	key     any
	args    []any
	result  reflect.Value
	results []reflect.Value // the elements of a stream
	errs    []error         // one for each of results
	err     error
}

type scriptedCallKey struct{}

func (t *scriptedCall) record(method string, key any, args []any) {
	t.method = method
	t.key = key
	t.args = args
}

// Do is the body of a method that returns only an error. (Give is for a method with a result, and Stream for a method that
// returns a stream.) key is the grain's key, and args are all of the method's arguments.
func Do(ctx context.Context, method string, key any, args ...any) error {
	t := ctx.Value(scriptedCallKey{}).(*scriptedCall)
	t.record(method, key, args)
	return t.err
}

// Give is the body of a method with a result.
func Give[R any](ctx context.Context, method string, key any, args ...any) (r R, err error) {
	t := ctx.Value(scriptedCallKey{}).(*scriptedCall)
	t.record(method, key, args)
	if t.err == nil {
		reflect.ValueOf(&r).Elem().Set(t.result)
	}

	return r, t.err
}

// Stream is the body of a method that returns a stream.
func Stream[R any](ctx context.Context, method string, key any, args ...any) iter.Seq2[R, error] {
	t := ctx.Value(scriptedCallKey{}).(*scriptedCall)
	t.record(method, key, args)

	return func(yield func(R, error) bool) {
		for n, element := range t.results {
			var r R
			if t.errs[n] == nil {
				reflect.ValueOf(&r).Elem().Set(element)
			}

			if !yield(r, t.errs[n]) {
				return
			}
		}
	}
}

// testCall calls the nth method of an interface through its stub: once locally, and twice through the encoders.
func (t *tester) testCall(ref Ref, n int) {
	iface := reflect.TypeOf(ref.Get).Out(0)
	method := iface.Method(n)
	if method.Name == "GrainID" {
		return
	}

	for _, t.engine.remote = range []bool{false, true, true} {
		get := reflect.ValueOf(ref.Get)
		key := t.randomValue(get.Type().In(1))
		stub := get.Call([]reflect.Value{reflect.ValueOf(t.caller), key})[0]
		if t.engine.kinds[stub.Interface().(wire.Referrer).GrainID().Kind()].Grain() == nil {
			return // it is implemented in another package
		}

		script := &scriptedCall{}
		ctx := context.WithValue(context.Background(), scriptedCallKey{}, script)
		args := []reflect.Value{reflect.ValueOf(ctx)}
		for p := range method.Type.NumIn() - 1 {
			args = append(args, t.randomValue(method.Type.In(p+1)))
		}

		numResults := method.Type.NumOut()
		isStream := numResults == 1 && method.Type.Out(0) != errorType
		switch {
		case isStream:
			t.testStream(script, stub.Method(n).Call(args)[0])
		default:
			if t.r.IntN(3) == 0 {
				script.err = t.randomError(0)
			} else if numResults == 2 {
				script.result = t.randomValue(method.Type.Out(0))
			}

			out := stub.Method(n).Call(args)
			err, _ := out[numResults-1].Interface().(error)
			t.transfer = t.callTransfer("returned", false)

			if path := t.diffErrors(script.err, err, true); path != "" {
				t.fail("the method returns %v, and the call %v: they differ in %s", script.err, err, path)
			}

			if numResults == 2 && err == nil {
				t.requireSame(script.result, out[0], t.callTransfer("returned", false))
				if path := sharedMemory(script.result, out[0], 0); path != "" {
					t.fail("the result shares %s with the method's", path)
				}
			}
		}

		if script.method != method.Name {
			t.fail("the call reached method %q", script.method)
		}

		t.requireSame(key, reflect.ValueOf(script.key), transfer{text: "taken as the key of a grain", encoded: true})
		if len(script.args) != len(args)-1 {
			t.fail("the method got %d arguments of %d", len(script.args), len(args)-1)
		}

		for p, arg := range args[1:] {
			got := reflect.New(arg.Type()).Elem()
			if script.args[p] != nil {
				got.Set(reflect.ValueOf(script.args[p]))
			}

			t.requireSame(arg, got, t.callTransfer("passed", true))
			if path := sharedMemory(arg, got, 0); path != "" {
				t.fail("argument %d of the method shares %s with the caller's", p+1, path)
			}
		}
	}
}

// callTransfer returns the transfer for a value that is part of the current call. isArgument is true for an argument, and false
// for a result.
func (t *tester) callTransfer(description string, isArgument bool) transfer {
	if t.engine.remote {
		description += " over the wire"
	}
	return transfer{text: description, encoded: t.engine.remote || t.engine.transparent, isArgument: isArgument}
}

// testStream scripts random elements and errors, reads them from the iterator seq, and compares. Sometimes it stops early.
func (t *tester) testStream(script *scriptedCall, seq reflect.Value) {
	element := seq.Type().In(0).In(0)
	for range t.r.IntN(30) {
		err := error(nil)
		if t.r.IntN(6) == 0 {
			err = t.randomError(0)
		}
		script.results, script.errs = append(script.results, t.randomValue(element)), append(script.errs, err)
	}

	n, stop := 0, len(script.results)+1
	if t.r.IntN(3) == 0 {
		stop = 1 + t.r.IntN(stop)
	}

	seq.Call([]reflect.Value{reflect.MakeFunc(seq.Type().In(0), func(in []reflect.Value) []reflect.Value {
		err, _ := in[1].Interface().(error)
		if n == len(script.results) {
			t.fail("the stream has another element: %v (%v)", in[0], err)
		}

		t.transfer = t.callTransfer("an element of a stream", false)
		if path := t.diffErrors(script.errs[n], err, true); path != "" {
			t.fail("element %d of the stream is the error %v and arrives as %v: they differ in %s", n, script.errs[n], err, path)
		}
		if err == nil {
			t.requireSame(script.results[n], in[0], t.callTransfer("an element of a stream", false))
		}

		n++
		return []reflect.Value{reflect.ValueOf(n < stop)}
	})})

	if n < min(stop, len(script.results)) {
		t.fail("the stream ended after %d of %d elements", n, stop)
	}
}

// randomValue returns a random value of a type.
func (t *tester) randomValue(typ reflect.Type) reflect.Value {
	t.budget = 30
	v := reflect.New(typ).Elem()
	t.fill(v, 0)
	return v
}
