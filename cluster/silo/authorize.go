package silo

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/crdt/meter"
	grains "github.com/martinelli-go/martinelli/grains/host"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here is everything by which a client can change something: calls of grains, operations on variables,
// entries of the log. Silos are not asked about: what they send was asked about where it came in, but for the calls that
// they send on. About those the silo asks that runs them.

// denied asks Config.Authorize about what from wants. The rest of the request is in more.
func (s *run) denied(ctx context.Context, from actor.Peer, a wire.Access, more *wire.Asked) error {
	a.Principal = from.Principal
	return s.mayAccess(asking(ctx, from, more), a)
}

// asking returns the context of a hook. A peer without an address is a session. This silo has coordinated its block, and the
// rules have allowed each call and each write of that when it was made.
func asking(ctx context.Context, from actor.Peer, a *wire.Asked) context.Context {
	a.Origin = wire.Origin{Principal: from.Principal, Client: true, Session: from.Addr == "", Direct: true}
	return wire.Asking(ctx, a)
}

// mayAccess asks Config.Authorize. It returns nil, or an error that is wire.ErrDenied.
func (s *run) mayAccess(ctx context.Context, a wire.Access) error {
	if err := s.config.Authorize(ctx, a); err != nil {
		return fmt.Errorf("%v: %w: %w", a, err, wire.ErrDenied)
	}
	return nil
}

// asked says whether what from sends is asked about.
func (s *run) asked(from actor.Peer) bool { return !from.Silo && s.config.Authorize != nil }

// serveCall is the handler of link.ServiceCalls.
func (s *run) serveCall(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
	if from.Silo {
		return s.grains.Serve(ctx, b)
	}
	return s.grains.ServeClient(ctx, grains.Client{Addr: from.Addr, Principal: from.Principal}, b)
}

// authorize is what the host of grains asks; nil if there is nobody to ask.
func (s *run) authorize() func(context.Context, wire.Access) error {
	if s.config.Authorize == nil {
		return nil
	}
	return s.mayAccess
}

// serveVariables is the handler of link.ServiceVariables.
func (s *run) serveVariables(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
	if !s.isServing() && !variables.Written(b).IsZero() {
		return nil, errStarting
	}
	if s.asked(from) {
		if id := variables.Written(b); !id.IsZero() {
			if err := s.denied(ctx, from, wire.Access{Variable: id}, &wire.Asked{Op: variables.Operation(b)}); err != nil {
				return variables.Refused(err), nil
			}
		}
	}
	if err := s.variableUnreadable(ctx, from, b); err != nil {
		return variables.Refused(err), nil
	}
	return s.variables.ServeRequest(ctx, s.siloAt(from), b)
}

// formatOfChecks is the first form of entries with checks and patches.
const formatOfChecks = 5

// admitEntry returns the entry that is appended for a client, or why none may be.
func (s *run) admitEntry(ctx context.Context, from actor.Peer, entry []byte) ([]byte, error) {
	if err := meter.For(s.config.MaxMessage).Weigh(entry, func(b []byte) { _, _ = commit.DecodeEntry(b) }); err != nil {
		return nil, fmt.Errorf("the entry is refused, because %v. Split the block: %w: %w", err, wire.ErrTooLarge, wire.ErrNotExecuted)
	}
	commands, err := commit.DecodeEntry(entry)
	if err != nil {
		return nil, err
	}
	if form := commit.Form(entry); form >= formatOfChecks && form > s.membership.Format() {
		return nil, fmt.Errorf("a silo with a copy of the ledger does not know entries of form %d. Upgrade or remove it: %w", form, wire.ErrNotExecuted)
	}
	registers := false
	for i, c := range commands {
		var client uint64
		may := s.mayUse
		switch c := c.(type) {
		case commit.Register:
			if c.Owner = (commit.Owner{}); s.membership.Format() >= formatOfOwners {
				c.Owner = commit.OwnerOf(from.Principal)
			}
			commands[i], registers = c, true
		case commit.Decision:
			client = c.Attempt.ID.Client
			err = s.decisionDenied(ctx, from, c)
		case commit.Inquire:
			client, may = c.ID.Client, s.mayAsk
			err = s.blocks.MayInquire(ctx, c.ID)
		case commit.Confirm:
			client = c.Client
		case commit.End:
			client = c.Client
		default:
			return nil, fmt.Errorf("only silos say what they have logged, and who has left: %w", wire.ErrDenied)
		}
		if err == nil && client != 0 {
			err = may(ctx, from.Principal, client)
		}
		if err != nil {
			return nil, err
		}
	}
	if registers {
		entry = commit.EncodeEntry(commands...)
	}
	return entry, nil
}

// decisionDenied says why a client may not have a decision appended.
func (s *run) decisionDenied(ctx context.Context, from actor.Peer, d commit.Decision) error {
	if !d.Call.IsZero() {
		return fmt.Errorf("only silos say whose part a block is: %w", wire.ErrDenied)
	}
	if err := ownRecordsDenied(d); err != nil {
		return err
	}
	if err := s.checkDecision(d); err != nil || !s.asked(from) {
		return err
	}
	for i, o := range d.Ops {
		more := &wire.Asked{InBlock: true, Judged: from.Addr == "", Op: o.Op, Before: operationsOn(d.Ops[:i])}
		if err := s.denied(ctx, from, wire.Access{Variable: o.Variable}, more); err != nil {
			return err
		}
	}
	for _, w := range d.Writes {
		if err := s.denied(ctx, from, wire.Access{Grain: w.Key.Grain}, &wire.Asked{InBlock: true, Judged: from.Addr == ""}); err != nil {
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

// checkDecision refuses, before it is in the log, what a silo could not apply.
func (s *run) checkDecision(d commit.Decision) error {
	for _, o := range d.Ops {
		if err := variables.CheckID(o.Variable); err != nil {
			return err
		}
		if err := s.mayChange(o.Variable.Kind()); err != nil {
			return err
		}
		if err := s.mayApply(o.Variable, o.Op); err != nil {
			return err
		}
	}
	return variables.AdmitBlock(s.kinds, d.Ops)
}
