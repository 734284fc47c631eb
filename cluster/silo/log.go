package silo

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// serveLeader is the handler of link.ServicePropose.
func (s *run) serveLeader(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	r, err := link.DecodeLeaderRequest(payload)
	if err != nil {
		return nil, err
	}
	if !from.Silo {
		if r.Op == link.OpLoad || r.Op == link.OpFollow {
			return nil, errSilosOnly
		}
		for _, c := range r.Copies {
			if err := s.unreadable(ctx, from, wire.Reading{Variable: c.Variable}); err != nil {
				return (&link.LeaderReply{Status: link.LeaderDenied, Detail: err.Error()}).Append(nil), nil
			}
		}
		if r.Op == link.OpPropose {
			if r.Entry, err = s.admitEntry(ctx, from, r.Entry); err != nil {
				reply := link.LeaderReply{Status: link.LeaderDenied, Detail: err.Error()}
				if errors.Is(err, wire.ErrNotExecuted) {
					reply.Status = link.LeaderRefused
				}
				return reply.Append(nil), nil
			}
		}
		if r.Ledger = 0; s.shelf.Count > 0 { // this silo finds the ledgers that it concerns
			return s.blocks.Serve(ctx, r).Append(nil), nil
		}
	}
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
		if err := commit.Known(r.Entry); err != nil {
			return &link.LeaderReply{Status: link.LeaderRefused, Detail: err.Error()}
		}
		result, err := proposeInOrder(ctx, group, ledger, order, r)
		switch {
		case err == nil:
			return &link.LeaderReply{Status: link.LeaderOK, Result: result, Applied: ledger.Pos(), Now: time.Now().UnixNano()}
		case errors.Is(err, consensus.ErrNotLeader):
			return elsewhere()
		case errors.Is(err, consensus.ErrInDoubt):
			return &link.LeaderReply{Status: link.LeaderInDoubt, Detail: err.Error()}
		case errors.As(err, new(*consensus.TooLarge)):
			return &link.LeaderReply{Status: link.LeaderTooLarge, Detail: err.Error()}
		}
		return &link.LeaderReply{Status: link.LeaderRefused, Detail: err.Error()}
	case link.OpLoad:
		// No leadership is confirmed: a stale answer makes a block fail that is tried again, no more.
		if !group.IsLeader() {
			return elsewhere()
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

// proposeInOrder appends an entry, and returns its result.
func proposeInOrder(ctx context.Context, group *consensus.Group, ledger *commit.Ledger, order *blocks.Order, r *link.LeaderRequest) (_ []byte, err error) {
	if !r.Locked || !group.IsLeader() || ctx.Err() != nil {
		return group.Propose(ctx, r.Entry)
	}
	var p *consensus.Pending
	order.Submit(ctx, ledger, r.Entry, func() { p, err = group.Submit(r.Entry) })
	if err != nil {
		return nil, err
	}
	return p.Wait(ctx)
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
