package silo

import (
	"context"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// serveView is the handler of link.ServiceView: the newest view, or nothing where who asks says that it has
// that one.
func (s *run) serveView(_ context.Context, _ actor.Peer, payload []byte) ([]byte, error) {
	t := s.views.Current()
	known, n := protowire.ConsumeVarint(payload)
	if n > 0 && len(payload) > n && payload[n] == link.ViewIfLeased && !s.membership.Standing().Leased(s.membership.now()) {
		return nil, actor.Refuse("this silo has no lease: others may have a newer membership")
	}
	if n > 0 && known >= t.Number {
		return nil, nil
	}
	return t.ForClients(s.membership.hasCopy).Append(nil), nil
}

// tell sends a notice about an attempt to the silo, or the coordinator, at addr.
func (s *run) tell(addr string, n link.Notice) {
	if addr == s.addr {
		s.told(addr, n)
		return
	}
	// One that is lost is asked for.
	_ = s.node.Notify(addr, link.ServiceBlocks, n.Append(nil))
}

// notice is the handler of link.ServiceBlocks. It must not wait: the reader of a connection calls it.
func (s *run) notice(from actor.Peer, payload []byte) {
	n, err := link.DecodeNotice(payload)
	if err != nil {
		s.log.Warn("a notice about an atomic block", "error", err)
		return
	}
	// Ids of attempts are no secrets: a client tells of those that it coordinates, and wounds none.
	if !from.Silo && s.isOthers(from.Principal, n.Attempt.ID.Client) {
		s.log.Debug("refused: a notice about another principal's atomic block", "from", from.Addr)
		return
	}
	if !from.Silo && (n.Kind == link.NoticeWound || !s.grains.Coordinates(from.Addr, n.Attempt)) {
		if n.Kind == link.NoticeAborted { // its call may still be on its way here
			s.grains.Over(from.Addr, n.Attempt)
			return
		}
		s.log.Debug("refused: a notice about somebody else's atomic block", "from", from.Addr)
		return
	}
	s.told(from.Addr, n)
}

func (s *run) told(from string, n link.Notice) {
	if n.Kind == link.NoticeWound {
		s.blocks.Wounded(from, n.Attempt)
		return
	}
	if n.Kind == link.NoticeAborted {
		s.grains.Over(from, n.Attempt)
	}
	s.grains.Tell(n)
}

// serveStatus is the handler of link.ServiceStatus.
func (s *run) serveStatus(_ context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	if !from.Silo {
		return nil, errSilosOnly
	}
	n, err := link.DecodeNotice(payload)
	if err != nil {
		return nil, err
	}
	return s.blocks.Status(n.Attempt).Append(nil), nil
}

// servePlan is the handler of link.ServicePlans.
func (s *run) servePlan(_ context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	if !from.Silo {
		return nil, errSilosOnly
	}
	return s.grains.ServePlan(from.Addr, payload)
}

// ask asks the coordinator at addr how far an attempt is.
func (s *run) ask(ctx context.Context, addr string, a commit.Attempt) (link.Notice, error) {
	return link.AskStatus(ctx, s.node, addr, a)
}
