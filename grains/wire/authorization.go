package wire

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/crdt"
)

// A silo describes a request of a client or a device in an Asked before rules and hooks (Config.Authorize and AuthorizeRead)
// authorize it. Package gateway and other endpoints fill in the request, and cluster/internal/guard evaluates the rules and hooks.
// Packages rules and grains find the Asked in their context with AskedOf, and decode the operation or the arguments only if the
// application asks for them.
//
// One request may be checked several times. A gateway, the part of a silo that serves clients and devices, may check it before
// the body has arrived (Early), so that it need not receive a body that it would refuse anyway. The complete request is first
// checked with reads at the nearest replicas. Those replicas may lag, and a device discards a refused change permanently. So if a
// refusal is based on such a read (Doubt), the request is checked again with fresh reads.

// Asked is an authorization request. It is the context of a hook or a rule, and describes the request to be authorized. It holds
// the details that the types Access and Reading omit, because programs must be able to compare those two with ==. Its contents
// are decoded only on demand.
type Asked struct {
	context.Context
	Origin Origin
	Claims *Claims
	// InBlock reports whether the request is part of a transaction.
	InBlock bool
	// Judged reports whether rules have allowed every part of the transaction that is about to commit.
	Judged bool
	// Written holds the variables that the requester's connection has changed recently. Reads of those variables must show the
	// changes.
	Written Written

	// Variable and Op describe a write: the variable, and the encoded operation. The sender may have prepared Op, and is not
	// trusted.
	Variable ID
	Op       []byte
	// Before returns the operations on a variable that come before Op in the same transaction. It may be nil.
	Before func(ID) [][]byte
	// Names translates a range of dots that a device has created into the ranges that the ledger has assigned to them. It may be
	// nil.
	Names func(crdt.Run, func(crdt.Run)) error
	// Admits returns the reason why replicas would refuse or delay an operation of the device. It is nil unless a device has
	// pushed Op and the silo is repeating the check with fresh reads.
	Admits func(ctx context.Context, op []byte) error
	// Reads is called for each variable that is read at Place, from any goroutine. It may be nil.
	Reads func(ID)

	// Kind, Method and Args describe a call.
	Kind   Kind
	Method Handler
	Args   []byte

	// Weigh, if it is set, checks how much memory Op would take, and is called before Op is decoded. If it returns an error, Op
	// must not be decoded: see decode_limits.go.
	Weigh func() error
	// Early reports whether the check runs before Op and Args have arrived. Only the Who functions of rules are evaluated then.
	// Their refusal is final unless Looked is set.
	Early bool

	// View is the view that is read. Group is the encoded key whose rows are read, and nil for the whole view.
	View  string
	Group []byte

	// Place is where rules and hooks read variables. The silo sets it before the check.
	Place HookPlace
	// Looked is set when a rule or a hook has asked for Op or Args, so its decision may depend on them. Doubt is set when it has
	// read from a replica, which may be stale.
	Looked, Doubt atomic.Bool
}

// HookPlace is the engine through which rules and hooks read.
type HookPlace interface {
	Engine
	// Peek is like Read, but omits the changes that the requester has made recently or is making.
	Peek(ctx context.Context, variable ID, use func(Object)) error
}

type askedKey struct{}

// Asking makes the request a into a child context of ctx, and returns it.
func Asking(ctx context.Context, a *Asked) context.Context {
	a.Context = ctx
	return a
}

// AskedOf returns the request that is being authorized, given the context of a rule or a hook. It returns nil for other contexts.
func AskedOf(ctx context.Context) *Asked {
	a, _ := ctx.Value(askedKey{}).(*Asked)
	return a
}

// Value implements context.Context. It gives the hook the origin and the claims of the requester. Calls that the hook makes carry
// the request's values, but do not count as made directly by the client.
func (a *Asked) Value(key any) any {
	switch key.(type) {
	case askedKey:
		return a
	case InterceptionKey:
		return nil
	case OriginKey:
		return &Values{origin: a.Origin, claims: a.Claims}
	case ValuesKey:
		return ValuesOf(a.Context).Onward()
	}

	return a.Context.Value(key)
}

// Written is a set of variables, as a Bloom filter of 64 bits: Has may be true for a variable that was not added. It is sent
// between silos.
type Written uint64

// WrittenOf returns the set that contains only variable.
func WrittenOf(variable ID) Written {
	h := uint64(14695981039346656037) // FNV-1a
	for _, c := range []byte(variable.Kind() + "/" + variable.Key() + "/") {
		h = (h ^ uint64(c)) * 1099511628211
	}
	return 1 << ((h ^ h>>32) % 64)
}

// Has reports whether the variable may be in the set.
func (w Written) Has(variable ID) bool { return w != 0 && w&WrittenOf(variable) != 0 }

// ErrNoArguments is grains.ErrNoArguments.
var ErrNoArguments = errors.New("the request brings no arguments")

// Carrier is implemented by arguments of framework methods that contain a value of the application.
type Carrier interface {
	// Carried returns the value's encoding, and the Codec that k has for it.
	Carried(k Kind) (encoded []byte, codec any)
}

// Arguments decodes the arguments of a call: one value, or a struct of several. For a request that stores a durable call, it
// returns the arguments of the stored method. It sets Looked.
func (a *Asked) Arguments() (any, error) {
	a.Looked.Store(true)
	if a.Early {
		return nil, ErrNoArguments
	}

	method := a.Method
	args := a.Args
	if IsAboutReminders(method) {
		c, err := decodeReminderChange(args)
		if err != nil || !c.Post || c.clear { // Post marks a durable call
			return nil, ErrNoArguments
		}

		method = a.Kind.Grain().Method(c.Method)
		args = c.Args
	}

	if m, ok := method.(interface{ arguments([]byte) (any, error) }); ok {
		return m.arguments(args)
	}

	return nil, ErrNoArguments
}

func (m *Method[A, R]) arguments(b []byte) (any, error) {
	a, err := m.Args.Decode(b)
	if err != nil {
		return nil, &BadArguments{m.Name, err}
	}
	return a, nil
}

func (m *StreamMethod[A, R]) arguments(b []byte) (any, error) {
	p, err := decodePull(b)
	if err == nil && !p.first() {
		return nil, ErrNoArguments
	}

	var a A
	if err == nil {
		a, err = m.Args.Decode(p.args)
	}

	if err != nil {
		return nil, &BadArguments{m.Name, err}
	}

	return a, nil
}
