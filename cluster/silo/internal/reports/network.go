package reports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file detects broken links between silos. The failure detector cannot do that: it watches only three neighbours, and is
// satisfied if any other silo reaches them. Calls, however, always travel directly, so each silo pings every other silo in turn.
// A ping needs both directions, so both silos report a link that is broken in only one direction.
//
// The Raft logs have their own port, which only their leaders need to reach. On that port, the heartbeats serve as pings.
//
// The time without an answer is counted in ping rounds (calls of checkLinks), so that neither a pause of this process nor a
// test's idle period adds to it.

const (
	// linkRound is the time between two rounds. A silo that does not answer is pinged in every round, so a repair is noticed
	// quickly.
	linkRound = time.Second
	// roundsPerPing is the minimum number of rounds between two pings of a silo that answers.
	roundsPerPing = 4
	// pingsPerRound limits the pings of silos that answer, so that their number does not grow with the cluster. With up to
	// 30 silos, each link is tested within 15 rounds.
	pingsPerRound = 2
	// brokenAfterRounds is the number of silent rounds after which a link is reported. A dead silo is usually removed sooner.
	brokenAfterRounds = 10
	// pingTimeout is how long an answer may take. A slower link counts as broken.
	pingTimeout = 3 * time.Second
)

// links holds the state of this silo's links to the others.
type links struct {
	mu    sync.Mutex
	peers map[view.Run]*peerLink
}

// peerLink is the state of the link to one other silo. links.mu guards it.
type peerLink struct {
	id         view.SiloID
	addr       string
	rounds     int   // rounds since the last ping, or since this link was first checked
	unanswered int   // pings since the last answer
	err        error // the error of the last failed ping

	logContact      time.Time // see Reporter.logContacts
	silentLogRounds int       // consecutive rounds in which logContact has not changed
}

// watchLinks checks the links until the incarnation ends.
func (s *Reporter) watchLinks() {
	s.Health.Watch(s.examineLinks)
	s.Life.Go(func() { s.Life.Repeat(linkRound, s.checkLinks) })
}

// checkLinks runs one round. It does not wait for the pings.
func (s *Reporter) checkLinks() {
	contacts := s.logContacts()
	s.links.mu.Lock()
	defer s.links.mu.Unlock()
	previous := s.links.peers
	s.links.peers = make(map[view.Run]*peerLink, len(previous))

	var due []*peerLink
	for _, m := range rotateAfter(s.Self.Views.Current().Members, s.Self.ID) {
		// A silo that cannot reach the membership's leader is removed, and cannot join again. If it still answers
		// heartbeats, it is running, and the leader reports the link.
		contact, isFollower := contacts[m.ID]
		running := m.Alive() || isFollower && time.Since(contact) < pingTimeout
		if m.ID == s.Self.ID || !running {
			continue
		}
		p := previous[m.Run]
		if p == nil {
			p = &peerLink{id: m.ID, addr: m.Addr}
		}
		s.links.peers[m.Run] = p

		if isFollower && contact.Equal(p.logContact) {
			p.silentLogRounds++
		} else {
			p.logContact = contact
			p.silentLogRounds = 0
		}

		p.rounds++
		switch {
		case p.unanswered > 0:
			s.startPing(p)
		case p.rounds >= roundsPerPing:
			due = append(due, p)
		}
	}

	slices.SortStableFunc(due, func(a, b *peerLink) int { return cmp.Compare(b.rounds, a.rounds) })
	for _, p := range due[:min(len(due), pingsPerRound)] {
		s.startPing(p)
	}
}

// rotateAfter rotates the members so that the list begins after self. This keeps the silos from all pinging the same silo in a
// round.
func rotateAfter(members []view.Member, self view.SiloID) []view.Member {
	next := slices.IndexFunc(members, func(m view.Member) bool { return m.ID == self }) + 1
	return slices.Concat(members[next:], members[:next])
}

// startPing sends a ping, and does not wait for its answer. The caller holds s.links.mu.
func (s *Reporter) startPing(p *peerLink) {
	p.rounds = 0
	p.unanswered++
	s.Life.Go(func() { s.links.recordPing(p, s.ping(p.id)) })
}

// logContacts returns when each follower last answered a heartbeat, if this silo leads the membership log or ledger 0. If it
// leads both, the earlier time counts. The other ledgers describe their replicas in each report.
func (s *Reporter) logContacts() map[view.SiloID]time.Time {
	contacts := map[view.SiloID]time.Time{}
	for _, group := range []*consensus.Group{s.Ledgers.MembershipLog, s.Ledgers.LedgerLog} {
		if state, _ := group.Leadership(); !state.Self {
			continue
		}

		members, _ := group.Members()
		for _, m := range members.List {
			id := view.SiloID(m.ID)
			if other, known := contacts[id]; !known || m.LastContact.Before(other) {
				contacts[id] = m.LastContact
			}
		}
	}

	return contacts
}

// ping tests both channels that calls depend on, the control channel and the channel for calls, since each has its own
// connections. The echo services have no handlers, so a silo of any release refuses them at once, even while it starts or is
// overloaded. That refusal counts as a successful ping.
func (s *Reporter) ping(dest view.SiloID) error {
	ctx, cancel := context.WithTimeout(s.Life.Context(), pingTimeout)
	defer cancel()

	for _, service := range []actor.Service{link.ServiceControlEcho, link.ServiceEcho} {
		_, err := s.Self.Peers.With(service).Request(ctx, dest, nil)

		// A full queue of calls means overload, because the control channel has just answered. actor.Waits is the text with which
		// a silo refuses a service that has no handler.
		overloaded := service == link.ServiceEcho && errors.As(err, new(*actor.LimitReached))
		if err != nil && !strings.Contains(err.Error(), actor.Waits) && !overloaded {
			return err
		}
	}

	return nil
}

// recordPing records the result of a ping.
func (l *links) recordPing(p *peerLink, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if err != nil {
		p.err = err
		return
	}

	p.unanswered = 0
}

// examineLinks reports each broken link.
func (s *Reporter) examineLinks(f *wire.Findings) {
	s.links.mu.Lock()
	defer s.links.mu.Unlock()

	for _, p := range s.links.peers {
		warning := wire.Trouble{
			Area: trouble.AreaNetwork, Name: trouble.LinkName(s.Self.Addr, p.addr),
			Next: "Check that the other silo runs. Check firewalls and routes in both directions, for both ports. If that takes long, " +
				"and the other silos are a majority, stop one of the two",
			Since: time.Now().Add(-linkRound * time.Duration(max(p.unanswered, p.silentLogRounds))),
		}

		switch {
		case p.unanswered >= brokenAfterRounds:
			warning.What = "requests get no answer, so calls between these silos fail"
			warning.Cause = fmt.Sprint(p.err)
		case p.silentLogRounds >= brokenAfterRounds:
			warning.What = "Raft heartbeats get no answer at the port after the silo's own"
		default:
			continue
		}

		f.Trouble(warning)
	}
}
