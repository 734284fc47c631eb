package gateway

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestPeerTicketsAreOfOnePrincipalClusterAndDay(t *testing.T) {
	key := []byte("key")
	seen := map[[32]byte]bool{}
	for _, ticket := range []*peering.Ticket{
		issueTicket(key, "c", "alice", 0), issueTicket(key, "c", "bob", 0), issueTicket(key, "d", "alice", 0),
		issueTicket(key, "ca", "lice", 0), issueTicket([]byte("other"), "c", "alice", 0),
	} {
		for _, secret := range append(ticket.Seeds[:], ticket.Group) {
			require.False(t, seen[secret])
			seen[secret] = true
		}
	}

	early := issueTicket(key, "c", "alice", 10)
	late := issueTicket(key, "c", "alice", 12)
	require.Equal(t, early.Seeds[2:], late.Seeds[:5])
	require.Equal(t, early.Group, late.Group)
}

// twoSilos returns the parts of two silos that relay to each other.
func twoSilos() (*Peers, *Peers) {
	key := func(context.Context) ([]byte, error) { return []byte("key"), nil }
	a, b := &Peers{Key: key}, &Peers{Key: key}
	a.Relay, b.Relay = b.Relayed, a.Relayed
	return a, b
}

type peerNode struct {
	*session.Session
	t     *testing.T
	id    peering.NodeID
	heard []string
}

func newPeerNode(t *testing.T, p *Peers, principal string, id byte) *peerNode {
	here, there := session.Pipe()
	g := &peerNode{Session: session.New(here, session.Config{}), t: t, id: peering.NodeID{id}}
	silo := session.New(there, session.Config{})
	if detach := p.Attach(&Guest{Principal: principal, Session: silo}); detach != nil {
		context.AfterFunc(silo.Context(), detach)
	}

	g.HandleNotify(session.ServiceSignal, func(b []byte) error {
		signal, err := peering.DecodeSignal(b)
		g.heard = append(g.heard, signal.Body)
		return err
	})

	silo.Start()
	g.Start()
	t.Cleanup(func() {
		g.Close(nil)
		synctest.Wait()
	})

	return g
}

func (g *peerNode) say(to peering.NodeID, body string) {
	signal := peering.Signal{Kind: peering.Hello, From: g.id, To: to, Body: body}
	require.NoError(g.t, g.Notify(g.t.Context(), session.ServiceSignal, session.Calls, signal.Encode()))
	synctest.Wait()
}

func TestPeerSignalsStayWithTheirPrincipal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := twoSilos()
		all := peering.NodeID{}
		bob := newPeerNode(t, one, "bob", 1)
		farBob := newPeerNode(t, two, "bob", 2)
		quiet := newPeerNode(t, one, "alice", 3)
		a := newPeerNode(t, one, "alice", 4)
		near := newPeerNode(t, one, "alice", 5)
		far := newPeerNode(t, two, "alice", 6)
		nobody := newPeerNode(t, one, "", 7)
		nobodyElse := newPeerNode(t, one, "", 8)
		for _, g := range []*peerNode{bob, farBob, a, near, far, nobody, nobodyElse} {
			g.say(peering.NodeID{99}, "joins")
		}

		a.say(all, "to all")
		a.say(far.id, "to far")
		a.say(near.id, "to near")
		a.say(bob.id, "to bob")
		a.say(farBob.id, "to bob")
		nobody.say(all, "from nobody")
		a.id = near.id
		a.say(all, "under another id")
		require.Equal(t, []string{"to all", "to near"}, near.heard)
		require.Equal(t, []string{"to all", "to far"}, far.heard)

		for _, g := range []*peerNode{a, bob, farBob, quiet, nobodyElse} {
			require.Empty(t, g.heard)
		}

		_, err := nobody.Request(t.Context(), session.ServiceTicket, session.Control, nil)
		require.ErrorIs(t, err, wire.ErrDenied)

		far.Close(nil)
		farBob.Close(nil)
		synctest.Wait()
		require.Empty(t, two.signalSessions)

		for _, garbage := range []string{"", "\xff", "\x09alice", "\x05alice short"} {
			one.Relayed([]byte(garbage))
		}
	})
}

func TestPeerSignalsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := twoSilos()
		a := newPeerNode(t, one, "alice", 1)
		b := newPeerNode(t, two, "alice", 2)
		b.say(a.id, "joins")
		for range 2 * signalBurst {
			a.say(b.id, "fast")
		}
		require.Len(t, b.heard, signalBurst)
		time.Sleep(3 * signalInterval) // of the bubble's clock
		for range 10 {
			a.say(b.id, "later")
		}
		require.Len(t, b.heard, signalBurst+3)

		b.say(a.id, strings.Repeat("x", peering.MaxSignal))
		require.ErrorContains(t, context.Cause(b.Context()), peering.ErrSignal.Error())
		require.Empty(t, a.heard)

		for i := range maxSignalSessions + 5 {
			newPeerNode(t, one, "alice", byte(10+i)).say(a.id, "joins")
		}
		require.Len(t, a.heard, maxSignalSessions-1)

		stuck := &signalSession{node: &Guest{Principal: "carol"}, sending: true}
		require.True(t, one.join(stuck, a.id))
		for range 2 * signalBurst {
			one.deliver("carol", peering.Signal{To: a.id}, nil)
		}
		require.Len(t, stuck.queue, signalBurst)
	})
}
