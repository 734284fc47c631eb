package wire

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/crdt"
)

// A silo puts a request of a client or a device into an Asked before it asks rules and hooks whether to allow it. Package
// gateway and other endpoints fill in the request, and cluster/internal/guard does the asking. Packages rules and grains
// find the Asked in their context with AskedOf, and decode the operation or the arguments only if the application wants
// them.
//
// One request may be asked about several times. A gateway may ask before the body has come (Early), so that it need not
// receive what it would refuse anyway. The whole request is first judged with reads at the nearest replicas. These may lag,
// and a device gives a refused change up for good. So a refusal that rests on such a read (Doubt) is asked about again, with
// fresh reads.

// Asked is the context of a hook or a rule, and describes the request that it decides about. It has what Access and Reading
// leave out so that programs can compare those with ==. Nothing in it is decoded until somebody asks for it.
type Asked struct {
	context.Context
	Origin Origin
	Claims *Claims
	// InBlock says that the request is a part of an atomic block.
	InBlock bool
	// Judged says that rules have allowed each part of the block that is about to commit.
	Judged bool
	// Written has the variables that the asker's session has changed lately. Reads of those must show the changes.
	Written Written

	// Variable and Op describe a write: the variable, and the encoded operation. The sender may have prepared Op, and is not
	// trusted.
	Variable ID
	Op       []byte
	// Before returns the operations on a variable that come before Op in the same block. It may be nil.
	Before func(ID) [][]byte
	// Names translates a range of dots that a device has made into the ranges that the ledger has made of them. It may be
	// nil.
	Names func(crdt.Run, func(crdt.Run)) error
	// Admits returns why replicas would refuse an operation of the device, or make it wait. It is nil unless a device has
	// handed Op in, and the silo asks again with fresh reads.
	Admits func(ctx context.Context, op []byte) error
	// Reads is told of each variable that is read at Place, from any goroutine. It may be nil.
	Reads func(ID)

	// Kind, Method and Args are those of a call.
	Kind   Kind
	Method Handler
	Args   []byte

	// Weigh, if it is set, is called before Op is decoded. Its error says that Op must not be decoded: see weigh.go.
	Weigh func() error
	// Early says that Op and Args have not come yet. Only the Who functions of rules are asked then. Their refusal is final
	// unless Looked is set.
	Early bool

	// View is the view that is read. Group is the encoded key whose rows are read, and nil for the whole view.
	View  string
	Group []byte

	// Place is where rules and hooks read variables. The silo sets it before it asks.
	Place HookPlace
	// Looked is set when a rule or a hook has asked for Op or Args, so its answer may depend on them. Doubt is set when it
	// has read a replica, which may lag.
	Looked, Doubt atomic.Bool
}

// HookPlace is the engine through which rules and hooks read.
type HookPlace interface {
	Engine
	// Peek is Read without the changes that the asker has made lately, or is making.
	Peek(ctx context.Context, variable ID, use func(Object)) error
}

type askedKey struct{}

// Asking returns a as a context below ctx.
func Asking(ctx context.Context, a *Asked) context.Context {
	a.Context = ctx
	return a
}

// AskedOf returns the request that a rule or a hook with that context decides about. It is nil for other contexts.
func AskedOf(ctx context.Context) *Asked {
	a, _ := ctx.Value(askedKey{}).(*Asked)
	return a
}

// Value implements context.Context. It gives the hook the origin and the claims of the asker. Calls that the hook makes
// carry the request's values, but do not count as made directly by the client.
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

// WrittenOf returns the set of one variable.
func WrittenOf(variable ID) Written {
	h := uint64(14695981039346656037) // FNV-1a
	for _, c := range []byte(variable.Kind() + "/" + variable.Key() + "/") {
		h = (h ^ uint64(c)) * 1099511628211
	}
	return 1 << ((h ^ h>>32) % 64)
}

// Has says whether the variable may be in the set.
func (w Written) Has(variable ID) bool { return w != 0 && w&WrittenOf(variable) != 0 }

// ErrNoArguments is grains.ErrNoArguments.
var ErrNoArguments = errors.New("the request brings no arguments")

// Carrier is the argument of a method of the framework that carries a value of the application.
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

	called := a.Method
	args := a.Args
	if IsAboutReminders(called) {
		c, err := decodeReminderChange(args)
		if err != nil || !c.Post || c.clear {
			return nil, ErrNoArguments
		}

		called = a.Kind.Grain().Method(c.Method)
		args = c.Args
	}

	if m, ok := called.(interface{ arguments([]byte) (any, error) }); ok {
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
