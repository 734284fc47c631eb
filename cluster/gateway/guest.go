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

// Guest describes the remote node of a session with this silo: a client, a device, or the caller behind an API session. Its
// fields do not change.
type Guest struct {
	// Principal is the identity that the application has determined for the node.
	Principal string
	Session   *session.Session
	// Every is the interval at which authorization is checked again.
	Every time.Duration
	// Authorize and AuthorizeRead come from the silo's Config; nil allows everything. Use MayWrite and MayRead.
	Authorize     func(context.Context, wire.Access) error
	AuthorizeRead func(context.Context, wire.Reading) error

	claims atomic.Pointer[wire.Claims] // nil if its login has none

	noTransactions bool          // Config.NoBlocks
	txnTimeout     time.Duration // Config.BlockTime
	loginRefused   atomic.Bool   // the session has ended because the application has refused its login

	errors       *conceal.Filter
	activity     *activity.Log
	apiSession   *Visitor         // nil unless this Guest belongs to an API session
	sessionQuota *sessionQuota    // nil: it has no quota
	written      recentVariables  // the variables that the node changed recently
	rechecked    *recentVariables // Host.rechecked; it may be nil
	keepsMarkers bool             // the node is a device that sent history markers (history_markers.go) in the handshake, and gets new ones
	restoreEpoch uint64           // the ledger's restore epoch (it changes at each rollback) that was sent in the handshake
}

// MayWrite asks whether the node may change a variable. A refusal is wire.ErrDenied, and wraps the hook's error.
func (g *Guest) MayWrite(ctx context.Context, variable wire.ID) error {
	if variable.Kind() == record.Name || builtin.Is(variable.Kind()) {
		return fmt.Errorf("no session writes %v: %w", variable, wire.ErrDenied)
	}
	if g.Authorize == nil {
		return nil
	}

	a := wire.Access{Principal: g.Principal, Variable: variable}
	return wire.Denied(a, g.Authorize(g.hookContext(ctx, variable), a))
}

// MayRead asks whether the node may read something; it sets r.Principal. A refusal is wire.ErrDenied, and wraps the
// hook's error.
func (g *Guest) MayRead(ctx context.Context, r wire.Reading) error {
	// These two functions refuse the views and variables that only silos may read.
	if err := cmp.Or(guard.Closed(r.View), guard.ClosedVariable(r.Variable)); err != nil {
		return err
	}
	if g.AuthorizeRead == nil {
		return nil
	}

	r.Principal = g.Principal
	target := r.Variable
	if r.View != "" {
		target = wire.NewID(r.View, "")
	}

	return wire.Denied(r, g.AuthorizeRead(g.hookContext(ctx, target), r))
}

// receiptReason is reasonOf for the reason that the ledger stores in a receipt, its record of a device's refused change. The ledger
// keeps receipts for a long time, so the text omits the principal.
func receiptReason(err error) string {
	if d, ok := errors.AsType[*wire.Denial](err); ok {
		err = d.Why
	}
	return reasonOf(err)
}

// Part is a service that a silo provides to its nodes. If it has a method Close() or Close() error, the method is called when
// the silo's incarnation ends, after the last detach.
type Part interface {
	// Attach registers the part's handlers. The session has not started yet. Detach may be nil. It is called once, when
	// the session has ended; handlers may still be running then.
	Attach(g *Guest) (detach func())
}
