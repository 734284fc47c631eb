package api

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Administrator calls grains and controls sagas through JSON, with the authority of the silo itself. No rule or quota applies,
// and errors are not redacted.
type Administrator struct {
	// Table has the methods and types of the silo's build.
	Table *transcode.Table

	caller *caller
}

// NewAdministrator returns an Administrator that serves all kinds, through a silo's own engine.
func NewAdministrator(kinds []wire.Kind, e wire.Engine, maxMessage int) *Administrator {
	h := &handler{
		Config: Config{MaxBody: maxMessage, Timeout: calling.DefaultTimeout}, Silo: Silo{Kinds: kinds, MaxMessage: maxMessage},
		table: transcode.Of(kinds), served: map[servedName]bool{},
	}

	h.addServed("*")
	return &Administrator{h.table, &caller{handler: h, data: front.Data{Engine: encodedCalls{e}, Table: h.table, Serves: h.serves}}}
}

// Serves reports whether a method can be called.
func (a *Administrator) Serves(kind, method string) bool {
	return a.caller.served[servedName{kind, method}]
}

// Do serves a "call", or a request that starts, signals, cancels, resumes or abandons a "saga". The error is a *front.Problem.
func (a *Administrator) Do(ctx context.Context, r *front.Request, emit front.Emit) (result []byte, err error) {
	switch {
	case r.Op == "call":
		result, err = a.caller.call(ctx, r, emit)
	case r.Op == "saga" && r.Method != "status" && !waitsForOthers(r):
		result, err = a.caller.saga(ctx, r)
	default:
		err = front.Wrong("op", "there is no such operation")
	}

	if err != nil {
		return nil, explain(err)
	}

	return result, nil
}

// encodedCalls is a silo's engine for calls whose arguments are encoded already. A grain on the same silo needs them decoded.
type encodedCalls struct{ wire.Engine }

func (e encodedCalls) Call(ctx context.Context, target wire.ID, inv wire.Invocation) error {
	hosted, _ := e.Hosted(target.Kind())
	method := hosted.Grain().Method(inv.Method().Info().Number)
	if method == nil || wire.IsAboutReminders(method) { // The methods for reminders use types of the framework.
		return e.Engine.Call(ctx, target, inv)
	}

	err := e.Engine.Call(ctx, target, encodedCall{inv, method})
	if refused, ok := errors.AsType[*wire.CallError](err); err == nil || ok && refused.To == target {
		return err
	}

	return front.Ran{Err: err} // Ran marks the error of a method that has run.
}

type encodedCall struct {
	wire.Invocation
	handler wire.Handler
}

func (c encodedCall) Method() wire.Handler { return c.handler }

func (c encodedCall) Run(ctx context.Context, impl any) error {
	result, err := c.handler.Serve(ctx, impl, c.AppendArgs(nil), nil)
	if err != nil {
		return wire.MethodError(err, c.handler.ErrorTable())
	}
	if c.Traits().OneWay { // The caller has already continued, and may be reading the result.
		return nil
	}

	return c.DecodeResult(result)
}
