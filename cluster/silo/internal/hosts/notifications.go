package hosts

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file carries the notifications (link.Notice) about transaction attempts. The transaction coordinator sends them through
// sendNotification and askStatus. Package requests passes incoming notifications to the handler [Hosts.Told].

// sendNotification sends a notification about an attempt to the silo, or the coordinator, at addr.
func (s *Hosts) sendNotification(addr string, n link.Notice) {
	if addr == s.Self.Addr {
		s.Told(addr, n)
		return
	}

	// A receiver that misses a notification asks for the attempt's status.
	var buf [40]byte
	_ = s.Self.Node.NotifyCopy(addr, link.ServiceBlocks, n.Append(buf[:0]))
}

// Told is the handler of incoming notifications. It dispatches a notification received from the node at the given address.
func (s *Hosts) Told(from string, n link.Notice) {
	// A wound aborts an attempt in favour of an older transaction (wound-wait).
	if n.Kind == link.NoticeWound {
		s.Blocks.Wounded(from, n.Attempt)
		return
	}

	if n.Kind == link.NoticeAborted {
		s.Grains.Over(from, n.Attempt) // records that the attempt is aborted
	}

	s.Grains.Tell(n)
}

// askStatus asks the coordinator at addr for the status of an attempt.
func (s *Hosts) askStatus(ctx context.Context, addr string, a commit.Attempt) (link.Notice, error) {
	return link.AskStatus(ctx, s.Self.Node, addr, a)
}
