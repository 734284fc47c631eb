package hosts

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file carries the messages about attempts of atomic blocks. The coordinator of blocks sends through tell and ask.
// Package requests passes the notices that arrive to Told.

// tell sends a notice about an attempt to the silo, or the coordinator, at addr.
func (s *Hosts) tell(addr string, n link.Notice) {
	if addr == s.Self.Addr {
		s.Told(addr, n)
		return
	}

	// A receiver that misses a notice asks for the attempt's status.
	var room [40]byte
	_ = s.Self.Node.NotifyCopy(addr, link.ServiceBlocks, n.Append(room[:0]))
}

// Told takes a notice from the node at an address.
func (s *Hosts) Told(from string, n link.Notice) {
	if n.Kind == link.NoticeWound {
		s.Blocks.Wounded(from, n.Attempt)
		return
	}

	if n.Kind == link.NoticeAborted {
		s.Grains.Over(from, n.Attempt)
	}

	s.Grains.Tell(n)
}

// ask asks the coordinator at addr how far an attempt is.
func (s *Hosts) ask(ctx context.Context, addr string, a commit.Attempt) (link.Notice, error) {
	return link.AskStatus(ctx, s.Self.Node, addr, a)
}
