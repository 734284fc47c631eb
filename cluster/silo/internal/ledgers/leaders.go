package ledgers

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// All requests to the leader of a ledger end up in Lead: requests from other nodes through package requests, and this silo's own
// through Link. A silo that does not lead the ledger answers link.LeaderElsewhere, and names the leader if it knows one.
//
//	OpPropose      appends one entry, and answers with its result (leader_propose.go)
//	OpProposeAll   the same for several entries; with the ticket from an earlier reply, it asks for the outcomes that were left out
//	OpForgo        announces that an attempt will have no commit record, so the entries that wait for it may proceed
//	OpLoad         reads one state
//	OpValidate     reports whether a transaction's reads are still current, or begins a snapshot read (Cut)
//	OpTally        returns the transaction counts (txn_counts.go); the only request answered before this silo has compared them
//	OpRead         reads in bulk (leader_read.go)
//	OpFollow       returns the changes of an indexed field (leader_feed.go)
//	OpList         returns a page of some lists (leader_lists.go)
//
// A deposed leader may not know that it was deposed. So OpValidate, OpTally and OpList first confirm the leadership. The other
// reads may be stale. OpRead and OpFollow instead name a position, which the replica must have reached.

// LeadersConfig is what [Leaders] depends on.
type LeadersConfig struct {
	Self    *identity.Self
	Health  *health.Health
	Ledgers *Set
	// Format returns the newest format that the cluster may write.
	Format func() int

	// As in silo.Config.
	MaxMessage        int
	AcceptMixedCopies bool
}

// Leaders answers requests for the ledgers that this silo leads, and sends requests to the leader of any ledger.
type Leaders struct {
	LeadersConfig
	// Link sends requests to the leaders. The transaction coordinator stops it.
	Link *link.Leader

	snapshotReads txnhost.Cuts
	tickets       tickets
	decisions     decisionOrder // of ledger 0
	comparison    comparison
}

// NewLeaders returns the Leaders of an incarnation. It starts nothing.
func NewLeaders(c LeadersConfig) *Leaders {
	s := &Leaders{LeadersConfig: c}
	s.comparison.needed = c.Ledgers.Layout.Count > 0 && c.Self.Before.Number != 0 && c.Self.Store.Form() >= commit.TallyFormat
	s.Link = &link.Leader{
		Peers: c.Self.Peers.With(link.ServicePropose), Self: c.Self.ID, Local: s.Lead,
		Hint: c.Ledgers.ledgerLeader, Ledgers: c.Ledgers.Layout, HintOf: c.Ledgers.leaderOf,
	}

	// Gathers reports whether proposals are waiting to be sent. While they are, the log lets their batch carry the last commit to
	// the followers, instead of a separate request.
	c.Ledgers.LedgerLog.Expect(func() bool { return s.Link.Gathers(0) })
	return s
}

// Lead handles a request for the leader of a ledger, if this silo is that leader.
func (s *Leaders) Lead(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
	// replica is nil for ledger 0.
	group, ledger, order, replica := s.Ledgers.LedgerLog, s.Ledgers.Ledger, &s.decisions, s.Ledgers.Replica(r.Ledger)
	if replica != nil {
		group, ledger, order = replica.Group, replica.Ledger, &replica.decisions
	} else if r.Ledger != 0 {
		return &link.LeaderReply{Status: link.LeaderElsewhere, Detail: "silo " + s.Self.Addr + " has no replica of the ledger"}
	}

	elsewhere := func() *link.LeaderReply {
		leader, _ := s.Self.LeaderIn(group)
		return &link.LeaderReply{
			Status: link.LeaderElsewhere,
			Leader: leader.ID,
			Addr:   leader.Addr,
			Detail: "silo " + s.Self.Addr + " does not lead the ledger",
		}
	}

	if r.Op != link.OpTally && !s.mayAnswer(ctx, r.Ledger, group) {
		reply := elsewhere()
		if reply.Leader == s.Self.ID {
			reply.Detail = "silo " + s.Self.Addr + " has yet to compare the ledgers"
		}
		return reply
	}

	switch r.Op {
	case link.OpPropose:
		reply := s.proposeAll(ctx, group, ledger, order, []link.Proposed{{Entry: r.Entry, Locked: r.Locked}}, nil)
		o := reply.Outcomes[0]
		if o.Status == link.LeaderElsewhere {
			return elsewhere()
		}

		// TakesAll tells the caller that this silo supports OpProposeAll.
		reply.Status = o.Status
		reply.Result = o.Result
		reply.Detail = o.Detail
		reply.Outcomes = nil
		reply.TakesAll = true

		if group == s.Ledgers.LedgerLog && o.Status == link.LeaderOK {
			// Add what the proposer needs to know about the ledger's history: see package epochs.
			s.Ledgers.Eras.TellOfEra(r.Entry, reply)
		}

		return reply
	case link.OpProposeAll:
		if r.Ticket != 0 {
			return s.answerHeld(ctx, r.Ticket)
		}
		return s.proposeAll(ctx, group, ledger, order, r.Proposals, nil)
	case link.OpForgo:
		if !group.IsLeader() {
			return elsewhere()
		}
		order.Forgo(r.Forgone)
		return &link.LeaderReply{Status: link.LeaderOK}
	case link.OpLoad:
		// The leadership is not confirmed. A stale answer only makes a transaction fail its commit, and the transaction is
		// retried.
		if !group.IsLeader() {
			return elsewhere()
		}

		// A snapshot read gets the value that OpValidate has kept for it. PartOf cuts a reply down to the requested part.
		if reply := s.snapshotReads.Load(ledger, r); reply != nil {
			return r.PartOf(reply, s.MaxMessage)
		}

		// A prepared cross-ledger transaction that writes the state may have committed in another ledger already.
		if err := ledger.Await(ctx, r.Key); err != nil {
			return &link.LeaderReply{Status: link.LeaderRefused, Detail: err.Error()}
		}

		version, value, err := ledger.Load(r.Key)
		if err != nil { // this replica is shutting down
			return elsewhere()
		}

		return r.PartOf(&link.LeaderReply{Status: link.LeaderOK, Version: version, Value: value}, s.MaxMessage)
	case link.OpValidate, link.OpTally:
		readIndex, err := group.ReadIndex(ctx)
		if errors.Is(err, consensus.ErrNotLeader) {
			return elsewhere()
		}

		if err == nil {
			err = group.WaitApplied(ctx, readIndex)
		}
		if err == nil {
			err = ledger.AwaitReads(ctx, r.Reads)
		}

		if s.Ledgers.FSM.stopped.Load() || ledger.Halted() != nil {
			return elsewhere()
		}
		if err != nil {
			return &link.LeaderReply{Status: link.LeaderRefused, Detail: err.Error()}
		}
		if r.Op == link.OpTally {
			return &link.LeaderReply{Status: link.LeaderOK, Result: ledger.Tallies().Append(nil)}
		}
		if r.Cut != (commit.ID{}) {
			return s.withAbsence(ledger, r, s.snapshotReads.Take(ledger, r, s.MaxMessage/2))
		}

		// Reads refer to states, and Checks to variables. A check holds if no entry has changed its variable since it was read.
		// So checks that hold now also held when the reads were validated. With a size limit of 0, Since returns no deltas.
		reply := &link.LeaderReply{Status: link.LeaderOK, Stale: ledger.Validate(r.Reads)}
		if len(r.Checks) > 0 {
			reply.Since = ledger.Since(r.Checks, 0)
		}

		// A check has failed. Send the deltas that the caller's cached values of variables (r.Copies) lack, unless the ledger has
		// forgotten them.
		if reply.Since.Changed && !reply.Since.Missed && len(r.Copies) > 0 {
			reply.Since = ledger.Since(r.Copies, s.MaxMessage/2)
			reply.Since.Changed = true
		}

		return s.withAbsence(ledger, r, reply)
	case link.OpRead:
		if replica == nil || !group.IsLeader() {
			return elsewhere()
		}
		return s.read(ctx, replica, r.Entry)
	case link.OpFollow:
		if replica == nil || !group.IsLeader() {
			return elsewhere()
		}
		return s.answerPoll(ctx, replica, r)
	case link.OpList:
		if replica == nil {
			return elsewhere()
		}

		err := group.Barrier(ctx) // a new leader may still be applying its log
		if errors.Is(err, consensus.ErrNotLeader) || replica.FSM.stopped.Load() || ledger.Halted() != nil {
			return elsewhere()
		}
		if err != nil {
			return &link.LeaderReply{Status: link.LeaderRefused, Detail: err.Error()}
		}

		return s.list(replica, r.Entry)
	}

	return &link.LeaderReply{Status: link.LeaderRefused, Detail: "unknown operation: this silo is older than the caller"}
}

// askLedger asks the leader of a ledger.
func (s *Leaders) askLedger(ctx context.Context, number int, r *link.LeaderRequest) (*link.LeaderReply, error) {
	r.Ledger = number
	return s.Link.Do(ctx, r)
}

// CatchUp waits until this silo's replica of ledger 0 is up to date. To learn the current position, it appends a commit.Logged
// with position 0, which confirms nothing.
func (s *Leaders) CatchUp(ctx context.Context) error {
	reply, err := s.Link.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Logged{Silo: string(s.Self.ID)})})
	if err != nil {
		return err
	}
	return s.Ledgers.LedgerLog.WaitApplied(ctx, reply.Applied)
}

// CatchUpWithMembers waits until this silo's membership table is up to date.
func (s *Leaders) CatchUpWithMembers(ctx context.Context) error {
	leader, ok := s.Self.LeaderIn(s.Ledgers.MembershipLog)
	switch {
	case !ok:
		return errors.New("the membership log has no leader")
	case leader.ID == s.Self.ID:
		return s.Ledgers.MembershipLog.Barrier(ctx)
	}

	b, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: leader.Addr, Silo: true}, link.ServiceView, nil)
	if err != nil {
		return err
	}

	t, err := view.DecodeTable(b)
	if err != nil {
		return err
	}

	s.Self.AwaitView(ctx, t.Number)
	return ctx.Err()
}

// withAbsence adds commit.Ledger.Absence to the answer to a link.OpValidate, if there are several ledgers. The caller then asks
// each ledger twice, and compares. A state that is absent both times may have been written and deleted in between. Absence
// reports up to which position that may have happened.
func (s *Leaders) withAbsence(ledger *commit.Ledger, r *link.LeaderRequest, reply *link.LeaderReply) *link.LeaderReply {
	if s.Ledgers.Layout.Count > 0 {
		reply.Absence = ledger.Absence(r.Reads)
	}
	return reply
}
