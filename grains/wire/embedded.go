package wire

import (
	"context"
	"fmt"
	"strconv"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// This file lets a grain be called through an interface that its own interface embeds. Suppose that the grain interface
// Business embeds the interface Account. The two interfaces have different method numbers, and in different packages also
// different field numbers and error tables.
//
// RefType.Bind therefore gives a received reference the stub of its own kind wherever it can: if the receiver's package knows
// the kind, or its node hosts it. Such a reference is like one from the generated function GetBusiness.
//
// Any other receiver of the reference gets Account's stub on an embeddedEngine. Its calls use Account's encodings, and a method
// number that is derived from Account's. The grain's silo finds Account's handler under that number. A silo that lacks it refuses
// the call.

// embeddedMethods is the first of the derived method numbers. The numbers of the framework's own methods are below it.
const embeddedMethods = 1 << 30

// embeddedNumber returns the number under which a method is called at a grain of another kind. It stays the same while the
// interface keeps its kind and its lock file, in which grainc records the numbers of methods.
func embeddedNumber(method MethodInfo) uint32 {
	name := method.Of.Kind + "/" + strconv.FormatUint(method.Of.Lineage, 16) + "/" + strconv.FormatUint(uint64(method.Number), 10)
	return embeddedMethods + uint32(xxh3.HashString(name)%embeddedMethods)
}

// numberAt returns the number under which a method is called at a grain. The method may belong to an interface that the grain's
// interface embeds.
func numberAt(grain ID, method MethodInfo) uint32 {
	if method.Of == nil || method.Of.Kind == "" || method.Of.Kind == grain.kind {
		return method.Number
	}

	return embeddedNumber(method)
}

// Embedding returns k, whose grains can then be called through other interfaces. stub creates a reference of k's own interface,
// and each list has the methods of one other interface. It is for generated code.
//
//go:noinline
func (k Kind) Embedding(stub func(Ref) Referrer, interfaces ...[]Handler) Kind {
	grain := *k.grain
	grain.stub = stub
	grain.embedded = map[uint32]Handler{}

	for _, methods := range interfaces {
		for _, method := range methods {
			grain.embed(method)
		}
	}

	k.grain = &grain

	return k
}

// embed makes a method of another interface callable, if the kind has a method of the same name and directives. Callers act on
// the directives that they know, for example by retrying. Only reentrancy may differ, because it concerns the grain alone.
func (k *GrainKind) embed(method Handler) {
	info := method.Info()
	own := k.methodNamed(info.Name)
	if own == nil || info.Of == nil {
		return
	}

	served := own.Info()
	info.Reentrant = served.Reentrant
	if info.Traits != served.Traits || IsOrdered(method) != IsOrdered(own) {
		return
	}

	served.Number = embeddedNumber(info)
	if _, taken := k.embedded[served.Number]; taken {
		k.embedded[served.Number] = nil // two hashes collide, so both calls are refused
		return
	}

	k.embedded[served.Number] = &embeddedMethod{Handler: method, info: served}
}

// methodNamed returns a method of the kind's own interface, or nil.
func (k *GrainKind) methodNamed(name string) Handler {
	for _, method := range k.Methods {
		if method != nil && method.Info().Name == name {
			return method
		}
	}

	return nil
}

// embeddedMethod is a method of an embedded interface, as the grain's silo serves it. Rules and interceptors see the grain's own
// method.
type embeddedMethod struct {
	Handler
	info MethodInfo
}

func (m *embeddedMethod) Info() MethodInfo { return m.info }

// Joins is StreamMethod.Joins: it reports whether a call for the next elements of an iterator needs no turn of its own.
func (m *embeddedMethod) Joins(streams *Streams, args []byte) bool {
	stream, ok := m.Handler.(interface{ Joins(*Streams, []byte) bool })
	return ok && stream.Joins(streams, args)
}

// argumentDecoder is a generated Handler, which decodes the arguments of clients for limits and rules.
type argumentDecoder interface {
	checkDecodedSize(k Kind, args []byte, s meter.Scale) error
	arguments(args []byte) (any, error)
}

func (m *embeddedMethod) checkDecodedSize(k Kind, args []byte, s meter.Scale) error {
	return m.Handler.(argumentDecoder).checkDecodedSize(k, args, s)
}

func (m *embeddedMethod) arguments(args []byte) (any, error) {
	return m.Handler.(argumentDecoder).arguments(args)
}

// embeddedEngine makes the calls of a stub whose grain is of another kind.
type embeddedEngine struct{ Engine }

// Call implements Engine.
func (e embeddedEngine) Call(ctx context.Context, to ID, inv Invocation) error {
	if IsAboutReminders(inv.Method()) {
		return e.Engine.Call(ctx, to, inv)
	}

	// A node that hosts the grain's kind would have given the reference the stub of that kind, if the kind embedded this
	// interface.
	info := inv.Method().Info()
	if info.Of == nil || hostsKindOf(e.Engine, to) {
		return notEmbedded(to, info)
	}

	// The derived number includes the lineage (see Interface), so the silo must not compare this interface with the grain's own.
	sent := &embeddedMethod{Handler: inv.Method(), info: MethodInfo{Number: embeddedNumber(info), Name: info.Name, Traits: info.Traits}}
	err := e.Engine.Call(ctx, to, &embeddedCall{Invocation: inv, method: sent})

	callErr, ok := err.(*CallError)
	if ok && callErr.Cause == ErrNoSuchMethod && callErr.To == to && !callErr.PassedOn {
		return notEmbedded(to, info)
	}

	return err
}

// MaxChange forwards to the wrapped engine, so that MaxChangeOf sees through the wrapper.
func (e embeddedEngine) MaxChange() int { return MaxChangeOf(e.Engine) }

// notEmbedded is the error of a call through an interface that the grain's silo does not associate with the grain's kind.
func notEmbedded(to ID, method MethodInfo) error {
	interfaceName := "another interface"
	if method.Of != nil {
		interfaceName = method.Of.Kind
	}

	const advice = "the grain's build cannot call this method through %s. Embed that interface in %s, run go generate, and upgrade the silos"

	return &CallError{To: to, Method: method.Name, Cause: ErrNoSuchMethod, Detail: fmt.Sprintf(advice, interfaceName, to.kind)}
}

// embeddedCall is an invocation under its derived number.
type embeddedCall struct {
	Invocation
	method Handler
}

func (c *embeddedCall) Method() Handler { return c.method }

// storedMethod returns the method that a reminderChange refers to, or nil. A reminder has no arguments that could be misread, so
// its method's name is enough, even if the kind's generated code lists no embedded interfaces.
func (k *GrainKind) storedMethod(c *reminderChange) Handler {
	method := k.embedded[c.Method]
	if method != nil || c.Post { // Post marks a durable call, which has arguments
		return method
	}

	own := k.methodNamed(c.Name)
	if own == nil || !own.Info().Reminder {
		return nil
	}

	return own
}

// toOwnMethod rewrites a change that names a method of an embedded interface. What a grain stores then depends only on its
// own lock file.
func (c *reminderChange) toOwnMethod(e Engine, grain ID) error {
	if c.Method < embeddedMethods {
		return nil
	}

	kind, _ := e.Hosted(grain.kind)
	var method Handler
	if kind.grain != nil {
		method = kind.grain.storedMethod(c)
	}
	if method == nil {
		return notEmbedded(grain, MethodInfo{Name: c.Name})
	}

	c.Name = method.Info().Name
	c.Method = kind.grain.methodNamed(c.Name).Info().Number
	if !c.Post {
		return nil
	}

	// The handler decodes the arguments and calls the grain's own stub, which encodes them again.
	var recorder durableCallRecorder
	_, err := method.Serve(context.Background(), kind.grain.stub(Ref{&recorder, grain}), c.Args, nil)
	if err != nil {
		return fmt.Errorf("the call is not stored: %w", err)
	}
	c.Args = recorder.args

	return nil
}

// durableCallRecorder is an engine that keeps the arguments of a durable call, and does not store the call.
type durableCallRecorder struct {
	unboundEngine
	args []byte
}

// Call implements Engine.
func (r *durableCallRecorder) Call(_ context.Context, to ID, inv Invocation) error {
	if inv.Method().Info().Number != reservedMethods {
		return notEmbedded(to, inv.Method().Info())
	}

	change, err := decodeReminderChange(inv.AppendArgs(nil))
	r.args = change.Args

	return err
}
