package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/conceal"
	"github.com/martinelli-go/martinelli/cluster/internal/guard"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Guest is a node that has a session with this silo. Its fields do not change.
type Guest struct {
	// Principal is who the application has found the node to be.
	Principal string
	Session   *session.Session
	// Every is the interval at which authorization is asked again.
	Every time.Duration
	// Authorize and AuthorizeRead are those of the silo's Config; nil allows everything. Use MayWrite and MayRead.
	Authorize     func(context.Context, wire.Access) error
	AuthorizeRead func(context.Context, wire.Reading) error

	claims atomic.Pointer[wire.Claims] // nil if its login has none

	noBlocks  bool          // as in Config
	blockTime time.Duration // as in Config
	refused   atomic.Bool   // the session has ended because the application has refused its login

	errors       *conceal.Filter
	activity     *activity.Log
	visitor      *Visitor         // nil unless the guest is a visitor
	sessionQuota *sessionQuota    // nil: it has no quota
	written      recentVariables  // those that the guest has changed lately
	rechecked    *recentVariables // Host.rechecked; it may be nil
	marked       bool             // it is a device that keeps marks
	era          uint64           // the ledger's era that its welcome has named
}

// MayWrite asks whether the guest may change a variable. A refusal is wire.ErrDenied, and wraps the hook's error.
func (g *Guest) MayWrite(ctx context.Context, variable wire.ID) error {
	if variable.Kind() == record.Name || builtin.Is(variable.Kind()) {
		return fmt.Errorf("no session writes %v: %w", variable, wire.ErrDenied)
	}
	if g.Authorize == nil {
		return nil
	}

	a := wire.Access{Principal: g.Principal, Variable: variable}
	return wire.Denied(a, g.Authorize(g.asking(ctx, variable), a))
}

// MayRead asks whether the guest may read something; it sets r.Principal. A refusal is wire.ErrDenied, and wraps the
// hook's error.
func (g *Guest) MayRead(ctx context.Context, r wire.Reading) error {
	if err := cmp.Or(guard.Closed(r.View), guard.ClosedVariable(r.Variable)); err != nil {
		return err
	}
	if g.AuthorizeRead == nil {
		return nil
	}

	r.Principal = g.Principal
	about := r.Variable
	if r.View != "" {
		about = wire.NewID(r.View, "")
	}

	return wire.Denied(r, g.AuthorizeRead(g.asking(ctx, about), r))
}

// keptReason is reasonOf for the receipt of a change. The ledger keeps that for long, so it leaves the principal out.
func keptReason(err error) string {
	if d, is := errors.AsType[*wire.Denial](err); is {
		err = d.Why
	}
	return reasonOf(err)
}

// Part is something that a silo does for its guests. If it has a method Close() or Close() error, that is called when
// the silo's incarnation ends, after the last detach.
type Part interface {
	// Attach registers the part's handlers. The session has not started yet. Detach may be nil. It is called once, when
	// the session has ended; handlers may still be running then.
	Attach(g *Guest) (detach func())
}
