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

var (
	badInvitation = front.Class{Name: "BadInvitation", Status: 400}
	unreachable   = front.Class{Name: "Unreachable", Status: 502}
	noFriend      = front.Class{Name: "NoFriend", Status: 403}
	notShared     = front.Class{Name: "NotShared", Status: 400}
)

// serveFriends answers a request about friends. Key is the text to accept, or the name of a meeting.
func (s *service) serveFriends(ctx context.Context, r *front.Request) ([]byte, error) {
	switch r.Op {
	case "share", "unshare":
		return nil, s.share(ctx, r)
	case "invite":
		return s.keep(s.node.Invite(ctx))
	case "accept":
		return s.keep(s.node.Accept(ctx, r.Key))
	}
	m := s.meetings[r.Key]
	if m == nil {
		return nil, front.Refuse(badInvitation, "the invitation has ended, perhaps with the tab that had it. Make a new invitation")
	}
	if r.Op == "part" {
		delete(s.meetings, r.Key)
		m.End()
		return nil, nil
	}
	friend, err := m.Wait(ctx)
	if err != nil {
		delete(s.meetings, r.Key)
		return nil, whyNotMet(err)
	}
	return transcode.AppendText(nil, friend), nil
}

func (s *service) share(ctx context.Context, r *front.Request) error {
	all, err := s.holdables(r.Body)
	if err != nil {
		return err
	}
	if r.Op == "unshare" {
		s.node.Unshare(all...)
		return nil
	}
	err = s.node.Share(ctx, all...)
	if err != nil && codeOf(err) == "" && front.Explain(err).Name == front.Internal.Name {
		return front.Refuse(notShared, "%v", err)
	}
	return err
}

// keep names a meeting. The name is random, because a tab repeats its requests at the next worker.
func (s *service) keep(m *edge.Meeting, err error) ([]byte, error) {
	if err != nil {
		return nil, whyNotMet(err)
	}
	name := strconv.FormatUint(rand.Uint64(), 16)
	s.meetings[name] = m
	return front.Object{}.Text("key", name).Text("text", m.Text()).End(), nil
}

func whyNotMet(err error) error {
	switch {
	case errors.Is(err, edge.ErrInvitation):
		return front.Refuse(badInvitation, "%v", err)
	case errors.Is(err, edge.ErrUnreachable):
		return front.Refuse(unreachable, "%v", err)
	case errors.As(err, new(*edge.ConfigError)):
		return front.Refuse(front.Unsupported, "the offline node has no WebRTC. Allow that in the browser, and set the plugin's option friends")
	}
	return front.Refuse(noFriend, "%v", err)
}
