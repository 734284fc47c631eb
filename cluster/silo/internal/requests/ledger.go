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

// This file handles requests to the leaders of the ledgers. A client proposes the entries of its own transactions, so each of its
// commands is first checked here: its size, its format, the owner of its id, and Config.Authorize. With several ledgers, this
// silo then routes a client's request to the ledgers that the request concerns.

// serveLeader is the handler of link.ServicePropose.
func (s *Server) serveLeader(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	r, err := link.DecodeLeaderRequest(payload)
	if err != nil {
		return nil, err
	}

	if !from.Silo {
		// These operations read stored states, or control the ledger. A client may only propose and validate.
		if r.Op == link.OpLoad || r.Op == link.OpFollow || r.Op == link.OpForgo || r.Op == link.OpList || r.Op == link.OpRead || r.Op == link.OpTally {
			return nil, identity.ErrSilosOnly
		}

		// Copies lists the variables that a read-only transaction has read. The reply to a validation may contain deltas of these
		// variables, so the client must be allowed to read them.
		for _, c := range r.Copies {
			if err := s.Policy.Unreadable(ctx, from, wire.Reading{Variable: c.Variable}); err != nil {
				return (&link.LeaderReply{Status: link.LeaderDenied, Detail: err.Error()}).Append(nil), nil
			}
		}

		if r.Cut != (commit.ID{}) { // the request replaces that transaction's snapshot read, so the transaction must be the client's own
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
		if s.Ledgers.Layout.Count > 0 { // this silo routes the request to the ledgers that it concerns
			reply := s.Hosts.Blocks.Serve(ctx, r)
			reply.TakesAll = false // do not advertise support for batches of proposals (OpProposeAll)
			return reply.Append(nil), nil
		}

		// OpProposeAll proposes a batch of entries. Each entry is admitted separately. A request with a Ticket appends nothing,
		// and only asks for the outcomes of entries that were proposed earlier.
		if r.Op == link.OpProposeAll && r.Ticket == 0 {
			admit := func(entry []byte) ([]byte, error) { return s.admitEntry(ctx, from, entry) }
			return s.Leaders.ProposeForClient(ctx, r.Proposals, admit).Append(nil), nil
		}
	}

	// The field Pass means that the sender cannot reach the leader, and asks this silo to forward the request. OpProposeAll is not
	// forwarded, because the leader may not support it.
	r.Pass = r.Pass && r.Op != link.OpProposeAll
	return s.Self.Peers.With(link.ServicePropose).PassOn(ctx, r, s.Leaders.Lead(ctx, r)).Append(nil), nil
}

// admitEntry returns the entry to append on behalf of a client, or an error if the client's entry is not allowed. A client may
// send five commands:
//
//	Register   requests a client number (the prefix of its ids); this silo sets the command's owner to the client's principal
//	Decision   commits a transaction
//	Inquire    asks for the outcome of a transaction, and aborts the transaction if it has none
//	Confirm    lets the ledger forget the client's outcomes up to a sequence number
//	End        lets the ledger forget the client
//
// All commands except Register name a client number, which must belong to the principal. Otherwise a client could obtain another
// client's replies, or abort its transactions. Inquire may also name a transaction that a silo has started.
func (s *Server) admitEntry(ctx context.Context, from actor.Peer, entry []byte) ([]byte, error) {
	// Decoding a small entry may allocate a lot of memory, so check that allocation against the limit first.
	if err := meter.For(s.MaxMessage).Weigh(entry, func(b []byte) { _, _ = commit.DecodeEntry(b) }); err != nil {
		return nil, fmt.Errorf("the entry is refused, because %v. Split the transaction: %w: %w", err, wire.ErrTooLarge, wire.ErrNotExecuted)
	}

	commands, err := commit.DecodeEntry(entry)
	if err != nil {
		return nil, err
	}
	if minFormat := commit.Form(entry); minFormat >= versions.FormatOfChecks && minFormat > s.Membership.Format() {
		return nil, fmt.Errorf("a silo with a copy of the ledger does not know entries of format %d. Upgrade or remove it: %w", minFormat, wire.ErrNotExecuted)
	}

	hasRegister := false
	for i, c := range commands {
		var client uint64
		authorize := s.Policy.MayUse
		switch c := c.(type) {
		case commit.Register:
			c.Owner = (commit.Owner{})
			if s.Membership.Format() >= versions.FormatOfOwners {
				c.Owner = commit.OwnerOf(from.Principal)
			}

			commands[i] = c
			hasRegister = true
		case commit.Decision:
			client = c.Attempt.ID.Client
			err = s.Policy.DecisionDenied(ctx, from, c)
		case commit.Inquire:
			client = c.ID.Client
			authorize = s.Policy.MayAsk
			err = s.Hosts.Blocks.MayInquire(ctx, c.ID)
		case commit.Confirm:
			client = c.Client
		case commit.End:
			client = c.Client
		default:
			return nil, fmt.Errorf("only silos may report what they have logged, and which silos have left: %w", wire.ErrDenied)
		}

		if err == nil && client != 0 {
			err = authorize(ctx, from.Principal, client)
		}

		if err != nil {
			return nil, err
		}
	}

	if hasRegister {
		entry = commit.EncodeEntry(commands...)
	}

	return entry, nil
}
