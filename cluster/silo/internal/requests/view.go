package requests

import (
	"context"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// maxViewWaiters bounds the requests that wait for the next view, which in this file is a numbered version of the membership.
// They count towards actor.Config.InFlight of the control channel (the connections for control traffic), and must leave capacity
// for other requests there. Further clients are answered at once, and poll.
const maxViewWaiters = 4096

// serveView is the handler of link.ServiceView. It answers with the newest view, or with nothing if the request has the
// number of that view or a later one. The flags link.ViewIfLeased and link.ViewWait may follow that number.
func (s *Server) serveView(ctx context.Context, _ actor.Peer, payload []byte) ([]byte, error) {
	known, size := protowire.ConsumeVarint(payload)
	hasNumber := size > 0

	var flags []byte
	if hasNumber {
		flags = payload[size:]
	}

	// Standing is a snapshot of this silo's lease and slots.
	if slices.Contains(flags, link.ViewIfLeased) && !s.Membership.Standing().Leased(s.Membership.Now()) {
		return nil, actor.Refuse("this silo has no lease: others may have a newer membership")
	}

	if slices.Contains(flags, link.ViewWait) {
		s.awaitViewAfter(ctx, known)
	}

	table := s.Self.Views.Current()
	if hasNumber && known >= table.Number {
		return nil, nil
	}

	// ForClients hides the old formats of dead members that neither vote nor have a copy of the ledger.
	return table.ForClients(s.Membership.HasCopy).Append(nil), nil
}

// awaitViewAfter waits up to link.ViewWaitTime for a view with a greater number than known.
func (s *Server) awaitViewAfter(ctx context.Context, known uint64) {
	waiters := s.viewWaiters.Add(1)
	defer s.viewWaiters.Add(-1)

	if waiters > maxViewWaiters {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, link.ViewWaitTime)
	defer cancel()

	s.Self.AwaitView(ctx, known+1)
}
