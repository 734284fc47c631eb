package silo

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// serveLeader is the handler of link.ServicePropose.
func (s *run) serveLeader(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	r, err := link.DecodeLeaderRequest(payload)
	if err != nil {
		return nil, err
	}
	if !from.Silo {
		if r.Op == link.OpLoad || r.Op == link.OpFollow || r.Op == link.OpForgo {
			return nil, errSilosOnly
		}
		for _, c := range r.Copies {
			if err := s.unreadable(ctx, from, wire.Reading{Variable: c.Variable}); err != nil {
				return (&link.LeaderReply{Status: link.LeaderDenied, Detail: err.Error()}).Append(nil), nil
			}
		}
		if r.Cut != (commit.ID{}) { // it replaces the cut of that block
			if err := s.mayUse(ctx, from.Principal, r.Cut.Client); err != nil {
				o := outcomeOf(nil, notAdmitted{err})
				return (&link.LeaderReply{Status: o.Status, Detail: o.Detail}).Append(nil), nil
			}
		}
		if r.Op == link.OpPropose {
			if r.Entry, err = s.admitEntry(ctx, from, r.Entry); err != nil {
				o := outcomeOf(nil, notAdmitted{err})
				return (&link.LeaderReply{Status: o.Status, Detail: o.Detail}).Append(nil), nil
			}
		}
		if r.Ledger = 0; s.shelf.Count > 0 { // this silo finds the ledgers that it concerns
			reply := s.blocks.Serve(ctx, r)
			reply.TakesAll = false
			return reply.Append(nil), nil
		}
		if r.Op == link.OpProposeAll && r.Ticket == 0 {
			admit := func(entry []byte) ([]byte, error) { return s.admitEntry(ctx, from, entry) }
			return s.proposeAll(ctx, s.group, s.ledger, &s.decisions, r.Proposals, admit).Append(nil), nil
		}
	}
	r.Pass = r.Pass && r.Op != link.OpProposeAll // the leader may not know it
	return s.peers.With(link.ServicePropose).PassOn(ctx, r, s.lead(ctx, r)).Append(nil), nil
}

// lead does what is asked of the leader of a ledger, if that is this silo.
func (s *run) lead(ctx context.Context, r *link.LeaderRequest) *link.LeaderReply {
	group, ledger, order, one := s.group, s.ledger, &s.decisions, s.shelf.replica(r.Ledger)
	if one != nil {
		group, ledger, order = one.group, one.ledger, &one.decisions
	} else if r.Ledger != 0 {
		return &link.LeaderReply{Status: link.LeaderElsewhere, Detail: "silo " + s.addr + " has no replica of the ledger"}
	}
	elsewhere := func() *link.LeaderReply {
		leader, _ := s.leaderIn(group)
		return &link.LeaderReply{Status: link.LeaderElsewhere, Leader: leader.ID, Addr: leader.Addr, Detail: "silo " + s.addr + " does not lead the ledger"}
	}
	switch r.Op {
	case link.OpPropose:
		reply := s.proposeAll(ctx, group, ledger, order, []link.Proposed{{Entry: r.Entry, Locked: r.Locked}}, nil)
		o := reply.Outcomes[0]
		if o.Status == link.LeaderElsewhere {
			return elsewhere()
		}
		reply.Status, reply.Result, reply.Detail, reply.Outcomes, reply.TakesAll = o.Status, o.Result, o.Detail, nil, true
		if group == s.group && o.Status == link.LeaderOK {
			s.tellOfEra(r.Entry, reply)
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
		// No leadership is confirmed: a stale answer makes a block fail that is tried again, no more.
		if !group.IsLeader() {
			return elsewhere()
		}
		if reply := s.cuts.Load(ledger, r); reply != nil {
			return reply
		}
		if err := ledger.Await(ctx, r.Key); err != nil {
			return &link.LeaderReply{Status: link.LeaderRefused, Detail: err.Error()}
		}
		version, value, _ := ledger.Get(r.Key)
		return &link.LeaderReply{Status: link.LeaderOK, Version: version, Value: value}
	case link.OpValidate:
		at, err := group.ReadIndex(ctx)
		if errors.Is(err, consensus.ErrNotLeader) {
			return elsewhere()
		}
		if err == nil {
			err = group.WaitApplied(ctx, at)
		}
		if err == nil {
			err = ledger.AwaitReads(ctx, r.Reads)
		}
		if err != nil {
			return &link.LeaderReply{Status: link.LeaderRefused, Detail: err.Error()}
		}
		if s.fsm.stopped.Load() {
			return elsewhere()
		}
		if r.Cut != (commit.ID{}) {
			return s.cuts.Take(ledger, r, s.config.MaxMessage/2)
		}
		// Checks that hold now also held when the reads were validated.
		reply := &link.LeaderReply{Status: link.LeaderOK, Stale: ledger.Validate(r.Reads)}
		if len(r.Checks) > 0 {
			reply.Since = ledger.Since(r.Checks, 0)
		}
		if reply.Since.Changed && !reply.Since.Missed && len(r.Copies) > 0 {
			reply.Since = ledger.Since(r.Copies, s.config.MaxMessage/2)
			reply.Since.Changed = true
		}
		return reply
	case link.OpFollow:
		if one == nil || !group.IsLeader() {
			return elsewhere()
		}
		return s.follow(ctx, one, r)
	}
	return &link.LeaderReply{Status: link.LeaderRefused, Detail: "an unknown operation: this silo is older than who asks"}
}

// ledgerLeader is who leads the log of the ledger, as far as this silo knows.
func (s *run) ledgerLeader() (link.LeaderAt, bool) { return s.leaderIn(s.group) }

func (s *run) leaderIn(group *consensus.Group) (link.LeaderAt, bool) {
	leader, ok := group.Leader()
	if !ok {
		return link.LeaderAt{}, false
	}
	addr, err := siloAddr(leader.Addr)
	if err != nil {
		s.log.Error("the address of the ledger's leader", "error", err)
	}
	return link.LeaderAt{ID: view.SiloID(leader.ID), Addr: addr}, true
}
