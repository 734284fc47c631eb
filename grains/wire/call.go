package wire

import (
	"context"
	"strings"
)

// This file is the path of an ordinary grain call. Generated code describes each method in a Method, and its stub calls Call.
// Call passes an Invocation to the engine. If the grain is on this silo, the engine calls Invocation.Run, which clones the
// arguments and the result. Otherwise it sends the encoded arguments, and the grain's silo passes them to Handler.Serve.

// Invocation is one call as an engine sees it, independent of its argument and result types.
type Invocation interface {
	// Method returns the called method.
	Method() Handler
	// Traits returns the traits of the method, as far as they apply to this call.
	Traits() Traits
	// Run calls impl, which implements the grain's interface, with clones of the arguments, and keeps a clone of the result. It
	// returns the method's error.
	Run(ctx context.Context, impl any) error
	// AppendArgs appends the encoding of the arguments.
	AppendArgs(b []byte) []byte
	// DecodeResult sets the result from its encoding.
	DecodeResult(b []byte) error
	// DecodeError turns the encoding of an error into the error.
	DecodeError(b []byte) error
}

// MethodInfo describes a method of a grain interface.
type MethodInfo struct {
	Number uint32
	Name   string
	Traits
	// Of is the interface that declares the method. It is nil in code that an older grainc generated.
	Of *Interface
}

// Traits are the properties that directives give to a method.
type Traits struct {
	// ReadOnly means that the method changes nothing. Calls of such methods of one grain may run concurrently, and a call whose
	// outcome is unknown is retried.
	ReadOnly bool
	// Reentrant means that other calls of the grain may run while the method waits for a call that it has made. That includes
	// calls that come back to the grain as a result.
	Reentrant bool
	// OneWay means that the caller does not wait for the method. See Send.
	OneWay bool
	// Idempotent means that running the method twice has the same effect as running it once. A call whose outcome is unknown is
	// retried.
	Idempotent bool
	// Reminder means that silos call the method on a schedule. See SetReminder.
	Reminder bool
	// Durable means that a call of the method is stored, and made at least once. See Post.
	Durable bool
	// Stream means that the method returns an iter.Seq2[R, error]. See StreamMethod.
	Stream bool
}

// String lists the traits that are set, such as "readonly, reentrant", or returns "none".
func (t Traits) String() string {
	var names []string
	for _, trait := range []struct {
		isSet bool
		name  string
	}{
		{t.ReadOnly, "readonly"}, {t.Reentrant, "reentrant"}, {t.OneWay, "oneway"}, {t.Idempotent,
			"idempotent"}, {t.Stream, "stream"}, {t.Reminder, "reminder"}, {t.Durable, "durable"},
	} {
		if trait.isSet {
			names = append(names, trait.name)
		}
	}

	if names == nil {
		return "none"
	}

	return strings.Join(names, ", ")
}

// String returns the method's name.
func (m MethodInfo) String() string { return m.Name }

// Interface is a grain interface as one build knows it.
type Interface struct {
	Kind string
	// Name is the name of the Go interface, such as "shop.Till", if it differs from Kind.
	Name string
	// Version is the value of the version directive, or 0 if there is none. It is informational.
	Version uint32
	// Fingerprint is a hash of the methods, their traits, and the shapes of their arguments and results. Interfaces with equal
	// fingerprints need no further compatibility check.
	Fingerprint uint64
	// Lineage is the fingerprint that the interface had when its numbers were first assigned. Interfaces of the same lineage are
	// compatible whatever else differs, because numbers keep their meaning. Interfaces of different lineages are not.
	Lineage uint64
	// Transparent reports whether grainc's lock file for the interface's package has the line "location transparent". A call to a grain
	// on the caller's own silo then behaves like a call to another silo. The setting is not sent and is not part of the
	// fingerprint, so builds with and without it work together.
	Transparent bool
}

// GoName returns i.Name, or "" if i is nil.
func (i *Interface) GoName() string {
	if i == nil {
		return ""
	}
	return i.Name
}

// Handler is a method of a grain interface as engines see it, independent of its argument and result types. *Method implements
// it.
type Handler interface {
	Info() MethodInfo
	// ResultCodec returns the Codec of the method's result, or EmptyCodec if the method returns only an error.
	ResultCodec() any
	// Serve decodes the arguments, calls impl and appends the encoding of the result to b.
	Serve(ctx context.Context, impl any, args, b []byte) ([]byte, error)
	ErrorTable() *ErrorTable
}

// Method describes one method of a grain interface, with the types of its arguments (a generated struct where there are several)
// and of its result. Generated code declares one such variable per method.
type Method[A, R any] struct {
	Number uint32
	Name   string
	Traits
	Of     *Interface
	Args   Codec[A]
	Result Codec[R]
	Errors *ErrorTable
	// Do calls the method on an implementation.
	Do func(ctx context.Context, impl any, a A) (R, error)
	// BindArgs and BindResult attach an engine to the grain references in a value, so that calls through them are made as
	// the receiver. Arguments get the engine of the called grain, and a result gets the caller's. They are nil if the type
	// holds no references. See RefType.
	BindArgs   func(e Engine, a A) A
	BindResult func(e Engine, r R) R
	// ArgsSize and ResultSize return an upper bound of the size of an encoding. They are nil without location transparency, and
	// for a type that never exceeds SmallMessage.
	ArgsSize   func(a A) int
	ResultSize func(r R) int
	// Limits are for a method that silos call by themselves.
	Limits Limits
	// Ordered is set, together with Traits.OneWay, for //grain:ordered. See IsOrdered.
	Ordered bool
	// Admit validates a call of a durable method, and returns an error to refuse it. The silo that is about to store the call
	// invokes it.
	Admit func(e Engine, to ID, a A) error
}

// String returns the method's name.
func (m *Method[A, R]) String() string { return m.Name }

// Info describes the method.
func (m *Method[A, R]) Info() MethodInfo {
	return MethodInfo{m.Number, m.Name, m.Traits, m.Of}
}

// ResultCodec returns the codec of the method's result.
func (m *Method[A, R]) ResultCodec() any { return m.Result }

// ErrorTable returns the table with which the method's errors are encoded and decoded.
func (m *Method[A, R]) ErrorTable() *ErrorTable { return m.Errors }

// Serve implements Handler.
func (m *Method[A, R]) Serve(ctx context.Context, impl any, args, b []byte) ([]byte, error) {
	a, err := m.Args.Decode(args)
	if err != nil {
		return nil, &BadArguments{m.Name, err}
	}

	if m.BindArgs != nil {
		a = m.BindArgs(engineOf(impl), a)
	}

	r, err := m.Do(ctx, impl, a)
	if err != nil {
		return nil, markInnerNotExecuted(ctx, err)
	}

	return encode(m.Result, b, r)
}

// call is the Invocation of a Method. It holds the arguments and the result as Go values.
type call[A, R any] struct {
	_      [0]func() // keeps the compiler from generating an equality function for each instantiation
	m      *Method[A, R]
	args   A
	result R
}

func (c *call[A, R]) Method() Handler            { return c.m }
func (c *call[A, R]) Traits() Traits             { return c.m.Traits }
func (c *call[A, R]) AppendArgs(b []byte) []byte { return c.m.Args.Append(b, c.args) }
func (c *call[A, R]) DecodeError(b []byte) error { return DecodeError(b, c.m.Errors) }
func (c *call[A, R]) DecodeResult(b []byte) (err error) {
	c.result, err = c.m.Result.Decode(b)
	return err
}

func (c *call[A, R]) Run(ctx context.Context, impl any) error {
	a, err := duplicate(c.m.Args, c.args)
	if err != nil {
		return &unsendableError{err}
	}

	if c.m.BindArgs != nil {
		a = c.m.BindArgs(engineOf(impl), a)
	}

	r, err := c.m.Do(ctx, impl, a)
	if err != nil {
		return localError(ctx, markInnerNotExecuted(ctx, err), c.m.Errors)
	}

	c.result, err = duplicate(c.m.Result, r)
	if err != nil {
		return MethodError(err, c.m.Errors)
	}

	if reply := keptReplyOf(ctx); reply != nil {
		reply.CompareReply(c.m.Result.Append(nil, c.result))
	}

	return nil
}

// Call makes a grain call on behalf of a stub's method.
func Call[A, R any](ctx context.Context, r Ref, m *Method[A, R], args A) (R, error) {
	var zero R
	c := &call[A, R]{m: m, args: args}
	e := r.resolveEngine()

	if m.ArgsSize != nil {
		if err := checkArguments(e, r.id, c, m.ArgsSize(args)); err != nil {
			return zero, unknownIfRetry(ctx, err, r.id, c)
		}
	}

	if err := callCheckingDepth(ctx, e, r.id, c); err != nil {
		return zero, unknownIfRetry(ctx, normalizeTooLarge(e, m.Of, err), r.id, c)
	}

	if m.ResultSize != nil {
		limit := limitBelow(e, m.ResultSize(c.result))
		if limit > 0 && len(m.Result.Append(nil, c.result)) > limit {
			return zero, resultTooLarge(r.id, m.Name, limit)
		}
	}

	if m.BindResult != nil {
		return m.BindResult(e, c.result), nil
	}
	return c.result, nil
}

// Describe returns the name of an invocation's method, and its traits, which must not be changed. It is for hosts. It
// returns a pointer for speed: Traits that are returned by value are stored byte by byte and loaded as a word, which stalls
// the processor.
func Describe(inv Invocation) (method string, traits *Traits) {
	if c, ok := inv.(describer); ok {
		method, traits, _ = c.describe()
		return method, traits
	}

	t := inv.Traits()
	return inv.Method().Info().Name, &t
}

// describer is implemented by every instantiation of call. result points to the field that holds the call's result.
type describer interface {
	describe() (method string, traits *Traits, result any)
}

func (c *call[A, R]) describe() (string, *Traits, any) { return c.m.Name, &c.m.Traits, &c.result }

// Send calls a one-way method. The stub of a method with //grain:oneway is
//
//	func (r userRef) Poke(ctx context.Context, a string) error {
//		return wire.Send(ctx, r.Ref, &methodUserPoke, a)
//	}
//
// where methodUserPoke is a Method[A, struct{}] with Traits.OneWay. Send returns once the call is on its way. Its error is nil or
// an ErrNotExecuted. The arguments are copied before it returns.
func Send[A any](ctx context.Context, r Ref, m *Method[A, struct{}], args A) error {
	args, err := duplicate(m.Args, args)
	if err != nil {
		return notSent(r.id, m.Name, err)
	}

	c := &call[A, struct{}]{m: m, args: args}
	e := r.resolveEngine()
	if m.ArgsSize != nil {
		if err := checkArguments(e, r.id, c, m.ArgsSize(args)); err != nil {
			return err
		}
	}

	return e.Call(ctx, r.id, c)
}
