package wire

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/crdt"
)

// Asked is the context of a hook or a rule. It has what Access and Reading leave out, because programs compare those.
// Nothing in it is decoded until somebody asks for it.
type Asked struct {
	context.Context
	Origin  Origin
	Claims  *Claims
	InBlock bool
	// Judged says that rules have allowed each part of the block that is about to commit.
	Judged  bool
	Written Written

	// Variable and Op are those of a write. Op may be prepared, by somebody who is not trusted.
	Variable ID
	Op       []byte
	// Before returns the earlier operations of the same block. It may be nil.
	Before func(ID) [][]byte
	// Names translates the dots of a device. It may be nil.
	Names func(crdt.Run, func(crdt.Run)) error
	// Admits says why replicas would refuse an operation of the device, or have it wait. It is nil unless Op is handed in.
	Admits func(ctx context.Context, op []byte) error
	// Reads is told of each variable that is read at Place, from any goroutine. It may be nil.
	Reads func(ID)

	// Kind, Method and Args are those of a call.
	Kind   Kind
	Method Handler
	Args   []byte

	// Weigh, if it is set, says why Op must not be decoded. It is called before that.
	Weigh func() error
	// Early says that Op and Args have not come yet. Only the Who of rules is asked, and a refusal counts unless it has Looked.
	Early bool

	// Group is the encoded key of the group of View that is read, and nil for the whole view.
	View  string
	Group []byte

	// Place is set by the silo before it asks.
	Place HookPlace
	// Looked is set when the answer may depend on Op or Args, and Doubt when it may depend on a replica that lags.
	Looked, Doubt atomic.Bool
}

// HookPlace is where hooks read.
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

// AskedOf returns what the hook of ctx is asked about, nil outside of hooks.
func AskedOf(ctx context.Context) *Asked {
	a, _ := ctx.Value(askedKey{}).(*Asked)
	return a
}

// Value implements context.Context. The calls of a hook are not the client's own.
func (a *Asked) Value(key any) any {
	switch key.(type) {
	case askedKey:
		return a
	case OriginKey:
		return &Values{origin: a.Origin, claims: a.Claims}
	case ValuesKey:
		return ValuesOf(a.Context).Onward()
	}
	return a.Context.Value(key)
}

// Written is a set of variables that may seem to have more than were added. It travels.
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

// Arguments decodes the arguments of a call: one value, or a struct of several. Those of a durable call are the method's own.
func (a *Asked) Arguments() (any, error) {
	if a.Looked.Store(true); a.Early {
		return nil, ErrNoArguments
	}
	called, args := a.Method, a.Args
	if IsAboutReminders(called) {
		c, err := decodeReminderChange(args)
		if err != nil || !c.Post || c.clear {
			return nil, ErrNoArguments
		}
		called, args = a.Kind.Grain().Method(c.Method), c.Args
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
