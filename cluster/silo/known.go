package silo

import (
	"context"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// isKnown says whether a member or a client is at an address. A client keeps a connection with some silo, which it asks for
// the membership. A silo of an earlier release does not say which clients it has, so beside one each address counts.
func (s *run) isKnown(ctx context.Context, addr string) bool {
	t := s.views.Current()
	if _, member := t.At(addr); member || s.node.Knows(addr) {
		return true
	}
	others := slices.DeleteFunc(t.Living(), func(m view.Member) bool { return m.ID == s.id })
	if slices.ContainsFunc(others, predatesGuests) {
		return true
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan bool, len(others)) // nobody waits to send
	for _, m := range others {
		go func() {
			b, err := s.peers.With(link.ServiceKnown).Request(ctx, m.ID, []byte(addr))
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

// serveKnown is the handler of link.ServiceKnown. An empty answer means no.
func (s *run) serveKnown(_ context.Context, addr []byte) ([]byte, error) {
	if s.node.Knows(string(addr)) {
		return []byte{1}, nil
	}
	return nil, nil
}

func predatesGuests(m view.Member) bool { return !slices.Contains(m.Versions, link.GuestsVersion) }
