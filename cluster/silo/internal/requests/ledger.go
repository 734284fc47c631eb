package requests

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file takes the requests for the leaders of the ledgers. A client proposes the entries of its own atomic blocks, so
// each of its commands is checked here first: its size, its format, the owner of its id, and Config.Authorize. With several
// ledgers, this silo then routes a client's request to the ledgers that it concerns.

// serveLeader is the handler of link.ServicePropose.
func (s *Server) serveLeader(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	r, err := link.DecodeLeaderRequest(payload)
	if err != nil {
		return nil, err
	}

	if !from.Silo {
		// These operations read stored states, or steer the ledger. A client may only propose and validate.
		if r.Op == link.OpLoad || r.Op == link.OpFollow || r.Op == link.OpForgo || r.Op == link.OpList || r.Op == link.OpRead || r.Op == link.OpTally {
			return nil, identity.ErrSilosOnly
		}

		// The reply to a validation may have deltas of these variables, so the client must be allowed to read them.
		for _, c := range r.Copies {
			if err := s.Policy.Unreadable(ctx, from, wire.Reading{Variable: c.Variable}); err != nil {
				return (&link.LeaderReply{Status: link.LeaderDenied, Detail: err.Error()}).Append(nil), nil
			}
		}

		if r.Cut != (commit.ID{}) { // it replaces the snapshot read of that block, which must be the client's own
			if err := s.Policy.MayUse(ctx, from.Principal, r.Cut.Client); err != nil {
				return ledgers.NotAdmitted(err).Append(nil), nil
			}
		}

		if r.Op == link.OpPropose {
			r.Entry, err = s.admitEntry(ctx, from, r.Entry)
			if err != nil {
				return ledgers.NotAdmitted(err).Append(nil), nil
			}
		}

		r.Ledger = 0
		if s.Ledgers.Layout.Count > 0 { // this silo finds the ledgers that it concerns
			reply := s.Hosts.Blocks.Serve(ctx, r)
			reply.TakesAll = false // so the client sends no OpProposeAll
			return reply.Append(nil), nil
		}

		// Each entry is admitted by itself. A request with a ticket appends nothing, and only asks for outcomes.
		if r.Op == link.OpProposeAll && r.Ticket == 0 {
			admit := func(entry []byte) ([]byte, error) { return s.admitEntry(ctx, from, entry) }
			return s.Leaders.ProposeForClient(ctx, r.Proposals, admit).Append(nil), nil
		}
	}

	// With Pass, the asker cannot reach the leader, and has this silo forward the request. The leader may not know OpProposeAll.
	r.Pass = r.Pass && r.Op != link.OpProposeAll
	return s.Self.Peers.With(link.ServicePropose).PassOn(ctx, r, s.Leaders.Lead(ctx, r)).Append(nil), nil
}

// admitEntry returns the entry that is appended for a client, or why none may be. A client may send five commands:
//
//	Register   asks for a client number; this silo writes the principal into it as the owner, whatever it had
//	Decision   commits a block
//	Inquire    asks for the outcome of a block, and aborts it if it has none
//	Confirm    lets the ledger forget the client's outcomes up to a sequence
//	End        lets the ledger forget the client
//
// All but Register name a client number, which must be the principal's. Otherwise a client could get another's replies, or
// end its blocks. Inquire may also name a block that a silo has begun.
func (s *Server) admitEntry(ctx context.Context, from actor.Peer, entry []byte) ([]byte, error) {
	// A small entry may decode to much memory, so that is bounded first.
	if err := meter.For(s.MaxMessage).Weigh(entry, func(b []byte) { _, _ = commit.DecodeEntry(b) }); err != nil {
		return nil, fmt.Errorf("the entry is refused, because %v. Split the block: %w: %w", err, wire.ErrTooLarge, wire.ErrNotExecuted)
	}

	commands, err := commit.DecodeEntry(entry)
	if err != nil {
		return nil, err
	}
	if form := commit.Form(entry); form >= versions.FormatOfChecks && form > s.Membership.Format() {
		return nil, fmt.Errorf("a silo with a copy of the ledger does not know entries of form %d. Upgrade or remove it: %w", form, wire.ErrNotExecuted)
	}

	registers := false
	for i, c := range commands {
		var client uint64
		may := s.Policy.MayUse
		switch c := c.(type) {
		case commit.Register:
			c.Owner = (commit.Owner{})
			if s.Membership.Format() >= versions.FormatOfOwners {
				c.Owner = commit.OwnerOf(from.Principal)
			}

			commands[i] = c
			registers = true
		case commit.Decision:
			client = c.Attempt.ID.Client
			err = s.Policy.DecisionDenied(ctx, from, c)
		case commit.Inquire:
			client = c.ID.Client
			may = s.Policy.MayAsk
			err = s.Hosts.Blocks.MayInquire(ctx, c.ID)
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
