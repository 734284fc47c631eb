package hosts

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// link.Observers calls isKnown to check the address of an observer, which is a client's object that grains call back. A client
// may be connected to any silo, so the other silos are asked too.

// isKnown reports whether addr belongs to a member or a client. Every client keeps a connection to some silo, from which it
// fetches the membership.
func (s *Hosts) isKnown(ctx context.Context, addr string) bool {
	t := s.Self.Views.Current()
	if _, member := t.At(addr); member || s.Self.Node.Knows(addr) {
		return true
	}

	others := slices.DeleteFunc(t.Living(), func(m view.Member) bool { return m.ID == s.Self.ID })
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	answers := make(chan bool, len(others)) // buffered, so that no sender blocks
	for _, m := range others {
		go func() {
			b, err := s.Self.Peers.With(link.ServiceKnown).Request(ctx, m.ID, []byte(addr))
			answers <- err == nil && len(b) > 0
		}()
	}

	for range others {
		if <-answers {
			return true
		}
	}

	return false
}

// ServeKnown is the handler of link.ServiceKnown. An empty answer means no.
func (s *Hosts) ServeKnown(_ context.Context, addr []byte) ([]byte, error) {
	if s.Self.Node.Knows(string(addr)) {
		return []byte{1}, nil
	}
	return nil, nil
}
