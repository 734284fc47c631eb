package worker

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file serves the requests about friends: devices of other principals with which the node shares variables. "invite" and
// "accept" create a pairing, a direct connection between two devices that an invitation sets up, and return its name with the text
// for the other device. With that name, "met" waits for the connection, and "part" ends it.

var (
	badInvitation = front.Class{Name: "BadInvitation", Status: 400}
	unreachable   = front.Class{Name: "Unreachable", Status: 502}
	noFriend      = front.Class{Name: "NoFriend", Status: 403}
	notShared     = front.Class{Name: "NotShared", Status: 400}
)

// serveFriends answers a request about friends. Key is the text to accept, or the name of a pairing.
func (s *service) serveFriends(ctx context.Context, r *front.Request) ([]byte, error) {
	switch r.Op {
	case "share", "unshare":
		return nil, s.share(ctx, r)
	case "invite":
		return s.registerPairing(s.node.Invite(ctx))
	case "accept":
		return s.registerPairing(s.node.Accept(ctx, r.Key))
	}

	m := s.pairings[r.Key]
	if m == nil {
		return nil, front.Refuse(badInvitation, "the invitation has ended, perhaps with the tab that had it. Make a new invitation")
	}

	if r.Op == "part" {
		delete(s.pairings, r.Key)
		m.End()
		return nil, nil
	}

	friend, err := m.Wait(ctx)
	if err != nil {
		delete(s.pairings, r.Key)
		return nil, classifyPairingError(err)
	}

	return transcode.AppendText(nil, friend), nil
}

func (s *service) share(ctx context.Context, r *front.Request) error {
	handles, err := s.holdables(r.Body)
	if err != nil {
		return err
	}

	if r.Op == "unshare" {
		s.node.Unshare(handles...)
		return nil
	}

	err = s.node.Share(ctx, handles...)
	if err != nil && codeOf(err) == "" && front.Explain(err).Name == front.Internal.Name {
		return front.Refuse(notShared, "%v", err)
	}

	return err
}

// registerPairing keeps a new pairing under a name, and returns the name and the pairing's text as JSON. The name is random
// rather than a counter, because a tab retries its requests at the next worker, where a number could name another pairing.
func (s *service) registerPairing(m *edge.Meeting, err error) ([]byte, error) {
	if err != nil {
		return nil, classifyPairingError(err)
	}

	name := strconv.FormatUint(rand.Uint64(), 16)
	s.pairings[name] = m
	return front.Object{}.Text("key", name).Text("text", m.Text()).End(), nil
}

// classifyPairingError gives the error of a pairing the class by which the TypeScript client recognizes it.
func classifyPairingError(err error) error {
	switch {
	case errors.Is(err, edge.ErrInvitation):
		return front.Refuse(badInvitation, "%v", err)
	case errors.Is(err, edge.ErrUnreachable):
		return front.Refuse(unreachable, "%v", err)
	case errors.As(err, new(*edge.ConfigError)):
		return front.Refuse(front.Unsupported, "the edge node has no WebRTC. Allow that in the browser, and set the plugin's option friends")
	}

	return front.Refuse(noFriend, "%v", err)
}
