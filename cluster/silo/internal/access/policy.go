package access

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/guard"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The Policy checks every way in which a client can change something: grain calls, operations on variables, and log entries.
// Requests from a silo are not checked, because the silo that first received them has done that. The exception is a call that a
// silo forwards: the silo that runs the call checks it.

// Config is what [Policy] depends on.
type Config struct {
	Self   *identity.Self
	Kinds  map[string]wire.Kind
	Ledger *commit.Ledger // ledger 0
	Builds *versions.Builds

	// As in silo.Config.
	Authorize     func(context.Context, wire.Access) error
	AuthorizeRead func(context.Context, wire.Reading) error
}

// Policy checks the requests of clients against the hooks (Authorize and AuthorizeRead) and the ledger.
type Policy struct {
	Config
	owners ownerCache
}

// New returns the Policy of an incarnation. It starts nothing.
func New(c Config) *Policy {
	return &Policy{Config: c}
}

// Denied asks Config.Authorize whether the sender may perform the access a. details has the rest of the request, which hooks and
// rules find in their context. It returns nil if the access is allowed. Call it only if Authorize is set.
func (s *Policy) Denied(ctx context.Context, from actor.Peer, a wire.Access, details *wire.Asked) error {
	a.Principal = from.Principal
	return s.mayAccess(hookContext(ctx, from, details), a)
}

// hookContext returns the context for a hook, which identifies the sender. A sender without an address is a session: the WebSocket
// connection of a device or a client.
func hookContext(ctx context.Context, from actor.Peer, a *wire.Asked) context.Context {
	a.Origin = wire.Origin{Principal: from.Principal, Client: true, Session: from.Addr == "", Direct: true}
	if a.Origin.Session {
		a.Claims = wire.ClaimsOf(ctx)
	}
	return wire.Asking(ctx, a)
}

// mayAccess asks Config.Authorize, and also refuses the variables that only silos may use. It returns nil, or an error that is
// wire.ErrDenied.
func (s *Policy) mayAccess(ctx context.Context, a wire.Access) error {
	if err := s.Authorize(ctx, a); err != nil {
		return wire.Denied(a, err)
	}
	return guard.ClosedVariable(a.Variable)
}

// Asked reports whether Config.Authorize must be called for the requests of the sender from.
func (s *Policy) Asked(from actor.Peer) bool { return !from.Silo && s.Authorize != nil }

// ForGrains returns the hook for the grain host, or nil without Config.Authorize.
func (s *Policy) ForGrains() func(context.Context, wire.Access) error {
	if s.Authorize == nil {
		return nil
	}
	return s.mayAccess
}

// DecisionDenied returns the reason why a client may not append the commit record of a transaction, or nil. It asks
// Config.Authorize about each variable and each grain that the transaction changes.
func (s *Policy) DecisionDenied(ctx context.Context, from actor.Peer, d commit.Decision) error {
	// The field Call would make the transaction count as an effect of some other call.
	if !d.Call.IsZero() {
		return fmt.Errorf("only silos may attribute a transaction to a call: %w", wire.ErrDenied)
	}
	if err := checkSiloRecords(d); err != nil {
		return err
	}
	if err := s.CheckDecision(d); err != nil || !s.Asked(from) {
		return err
	}

	// Judged means that the rules have already been checked. That is so for the transactions of a session: this silo coordinates
	// them, and the rules have allowed each call and write when it was made. So only the hook is asked again. Before gives the
	// hook the transaction's earlier operations on a variable.
	for i, o := range d.Ops {
		details := &wire.Asked{InBlock: true, Judged: from.Addr == "", Op: o.Op, Before: operationsOn(d.Ops[:i])}
		if err := s.Denied(ctx, from, wire.Access{Variable: o.Variable}, details); err != nil {
			return err
		}
	}

	for _, w := range d.Writes {
		if err := s.Denied(ctx, from, wire.Access{Grain: w.Key.Grain}, &wire.Asked{InBlock: true, Judged: from.Addr == ""}); err != nil {
			return err
		}
	}

	return nil
}

// operationsOn returns a function that picks the operations of a variable.
func operationsOn(all []commit.Operation) func(wire.ID) [][]byte {
	return func(id wire.ID) (ops [][]byte) {
		for _, o := range all {
			if o.Variable == id {
				ops = append(ops, o.Op)
			}
		}

		return ops
	}
}

// CheckDecision rejects a decision (the commit record of a transaction) that a silo could not apply, before it is in the log. An
// example is an operation on a variable or a field that the build of some member lacks. It checks the transactions of silos too.
func (s *Policy) CheckDecision(d commit.Decision) error {
	for _, o := range d.Ops {
		if err := variablehost.CheckID(o.Variable); err != nil {
			return err
		}
		if err := s.Builds.MayChange(o.Variable.Kind()); err != nil {
			return err
		}
		if err := s.Builds.MayApply(o.Variable, o.Op); err != nil {
			return err
		}
	}

	return variablehost.AdmitBlock(s.Kinds, d.Ops)
}

// checkSiloRecords refuses a client's transaction that writes the key from which the secrets for authentication between devices
// are derived (ledgers.PeerKeyRecord), or another record that only silos write, whatever Config.Authorize allows.
func checkSiloRecords(d commit.Decision) error {
	for _, w := range d.Writes {
		if w.Key.Grain.Kind() == ledgers.PeerKeyRecord.Grain.Kind() || ledgers.IsOwnRecord(w.Key) {
			return fmt.Errorf("only silos write %v: %w", w.Key.Grain, wire.ErrDenied)
		}
	}

	return nil
}
