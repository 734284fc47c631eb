package wire

import (
	"context"
	"errors"
	"reflect"
	"sync/atomic"
)

// CallInfo describes a call to an interceptor.
type CallInfo struct {
	// Grain is the called grain. Method is the name of the called method, and Traits are its traits.
	Grain  ID
	Method string
	Traits Traits
	// Interface is the name of the Go interface, if the kind directive gives its grains a different name.
	Interface string
	// Incoming is true if the call is about to run here, inside its turn. Otherwise the call is about to be sent, to this silo or
	// another.
	Incoming bool
	// Caller is the grain whose turn makes the call, or zero if the call is not made in a turn. For an incoming call it is the
	// value that the sender claims, and the sender may be a client.
	Caller ID
	// InBlock reports whether the call is made in a transaction.
	InBlock bool
}

// Interceptor is middleware that runs around calls; see grains.Interceptor.
type Interceptor func(ctx context.Context, c CallInfo, next func(context.Context) error) error

// ErrNoResult is grains.ErrNoResult.
var ErrNoResult = errors.New("the call has no result here: ask in an interceptor, after next has returned nil")

// InterceptionKey is the key of the *Interception in the context of an interceptor.
type InterceptionKey struct{}

// Interception is one call on its way through interceptors, and is also their context. The arguments and the result are copied
// only on demand.
type Interception struct {
	context.Context
	interceptors []Interceptor
	info         CallInfo
	method       Handler
	call         any // holds the arguments and the result: an Invocation, or a host's call that arrived encoded

	// An incoming call sets run. An outgoing call sets engine and send instead, which avoids allocating a closure.
	run    func(context.Context) error
	engine Engine
	send   func(ctx context.Context, e Engine, to ID, inv Invocation) error

	succeeded atomic.Bool // the last attempt returned nil
}

// encodedResulter is a call whose result is encoded.
type encodedResulter interface{ EncodedResult() []byte }

// InterceptIncoming calls run with the interceptors around it, the first one outermost. call holds the arguments and the result
// of method.
func InterceptIncoming(ctx context.Context, interceptors []Interceptor, c CallInfo, method Handler, call any, run func(context.Context) error) error {
	i := &Interception{Context: ctx, interceptors: interceptors, info: c, method: method, call: call, run: run}
	return i.proceed(i, 0)
}

// InterceptOutgoing calls send with the interceptors around it. send gets e, to and inv. caller is the grain whose turn makes the
// call, or zero.
func InterceptOutgoing(
	ctx context.Context, interceptors []Interceptor, e Engine, caller, to ID, inv Invocation, send func(context.Context, Engine, ID, Invocation) error,
) error {
	method := inv.Method()
	info := method.Info()
	c := CallInfo{Grain: to, Method: info.Name, Interface: info.Of.GoName(), Traits: inv.Traits(), Caller: caller, InBlock: BlockOf(ctx) != nil}

	i := &Interception{Context: ctx, interceptors: interceptors, info: c, method: method, call: inv, engine: e, send: send}
	return i.proceed(i, 0)
}

// Intercept makes a call, with the interceptors around it, the first one outermost.
//
// Deprecated: Use [InterceptIncoming], which lets interceptors read the arguments and the result.
func Intercept(ctx context.Context, interceptors []Interceptor, c CallInfo, call func(context.Context) error) error {
	if len(interceptors) == 0 {
		return call(ctx)
	}

	return interceptors[0](ctx, c, func(ctx context.Context) error { return Intercept(ctx, interceptors[1:], c, call) })
}

// MakeCall makes a call, with the outgoing interceptors around it.
//
// Deprecated: Use [InterceptOutgoing].
func MakeCall(ctx context.Context, interceptors []Interceptor, caller, to ID, inv Invocation, call func(context.Context) error) error {
	send := func(ctx context.Context, _ Engine, _ ID, _ Invocation) error { return call(ctx) }
	return InterceptOutgoing(ctx, interceptors, nil, caller, to, inv, send)
}

// proceed calls the interceptor with that index, or makes the call after the last one.
func (i *Interception) proceed(ctx context.Context, next int) (err error) {
	if next < len(i.interceptors) {
		return i.interceptors[next](ctx, i.info, func(ctx context.Context) error { return i.proceed(ctx, next+1) })
	}

	if ctx == context.Context(i) { // Hosts have fast paths for their own contexts.
		ctx = i.Context
	}

	i.succeeded.Store(false)
	if i.run != nil {
		err = i.run(ctx)
	} else {
		err = i.send(ctx, i.engine, i.info.Grain, i.call.(Invocation))
	}
	i.succeeded.Store(err == nil)

	return err
}

// Value implements context.Context.
func (i *Interception) Value(key any) any {
	if _, own := key.(InterceptionKey); own {
		return i
	}

	return i.Context.Value(key)
}

// InterceptionOf returns the intercepted call, given the context of an interceptor. It returns nil for the context of an
// authorization hook or a turn.
func InterceptionOf(ctx context.Context) *Interception {
	i, _ := ctx.Value(InterceptionKey{}).(*Interception)
	return i
}

// typedMethod returns the method as generated code declares it. The JSON API and gRPC make their calls with Encoded values
// instead.
func (i *Interception) typedMethod(decoded any) (_ Handler, differs bool) {
	if _, isEncoded := decoded.(Encoded); !isEncoded || i.engine == nil {
		return nil, false
	}

	kind, _ := i.engine.Hosted(i.info.Grain.kind)
	if kind.grain == nil {
		return nil, false
	}

	method := kind.grain.Method(i.method.Info().Number)
	return method, method != nil
}

// Arguments returns a copy of the arguments: one value, or a struct of several.
func (i *Interception) Arguments() (_ any, err error) {
	defer recoverEncodingPanic(&err)

	call, hasArguments := i.call.(interface{ AppendArgs([]byte) []byte })
	if !hasArguments || IsAboutReminders(i.method) {
		return nil, ErrNoArguments
	}

	encoded := call.AppendArgs(nil)
	args, err := argumentsOf(i.method, encoded)
	if typed, differs := i.typedMethod(args); differs {
		args, err = argumentsOf(typed, encoded)
	}
	if _, isFrameworkCall := args.(Carrier); isFrameworkCall {
		return nil, ErrNoArguments
	}

	return args, err
}

func argumentsOf(method Handler, encoded []byte) (any, error) {
	decoder, ok := method.(argumentDecoder)
	if !ok {
		return nil, ErrNoArguments
	}

	return decoder.arguments(encoded)
}

// Result returns a copy of the result. It uses reflection, so that applications compile no code for it.
func (i *Interception) Result() (_ any, err error) {
	defer recoverEncodingPanic(&err)

	codec := i.method.ResultCodec()
	if !i.succeeded.Load() || codec == nil {
		return nil, ErrNoResult
	}
	if _, isEmpty := codec.(Codec[struct{}]); isEmpty {
		return struct{}{}, nil
	}

	encoded, ok := encodeResult(i.call, codec)
	if !ok {
		return nil, ErrNoResult
	}

	result, err := decodeWith(codec, encoded)
	if typed, differs := i.typedMethod(result); differs {
		return decodeWith(typed.ResultCodec(), encoded)
	}

	return result, err
}

// encodeResult returns the encoding of the result that a call has kept. codec is the Codec of its method's result.
func encodeResult(call, codec any) (_ []byte, ok bool) {
	switch call := call.(type) {
	case *embeddedCall:
		return encodeResult(call.Invocation, codec)
	case *ifActiveCall:
		return encodeResult(call.Invocation, codec)
	case encodedResulter:
		return call.EncodedResult(), true
	case describer:
		_, _, result := call.describe()
		in := []reflect.Value{reflect.ValueOf([]byte(nil)), reflect.ValueOf(result).Elem()}
		return reflect.ValueOf(codec).FieldByName("Append").Call(in)[0].Bytes(), true
	}

	return nil, false
}

// decodeWith calls the Decode of a Codec of any type.
func decodeWith(codec any, encoded []byte) (any, error) {
	out := reflect.ValueOf(codec).FieldByName("Decode").Call([]reflect.Value{reflect.ValueOf(encoded)})
	err, _ := out[1].Interface().(error)

	return out[0].Interface(), err
}
