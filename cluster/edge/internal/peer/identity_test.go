//go:build !js

package peer

import (
	"crypto/tls"
	"io"
	"math"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/grant/signing"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

var authority = signing.NewAuthority([]byte("secret"), "cluster")

func certified(principal string) *grant.Credentials {
	return signing.Credentials(authority, principal, math.MaxInt64)
}

func with(own *grant.Credentials, c Config) Config {
	c.Credentials = func() *grant.Credentials { return own }
	return c
}

func TestFriendsAndOwnDevicesShareAnAddress(t *testing.T) {
	t.Parallel()
	alice := start(t, ticketOf(1, today), today, with(certified("alice"), listening))
	phone := start(t, ticketOf(1, today), today, with(certified("alice"), dialling(alice)))
	require.Empty(t, next(t, alice.served).friend+next(t, phone.served).friend)

	var own atomic.Pointer[grant.Credentials]
	own.Store(certified("bob"))
	bob := start(t, ticketOf(2, today), today, Config{Credentials: own.Load})
	_, err := bob.Dial("no port")
	require.ErrorContains(t, err, "host:port")
	stop, err := bob.Dial(alice.Addr())
	require.NoError(t, err)
	atAlice, atBob := next(t, alice.served), next(t, bob.served)
	require.Equal(t, "bob alice", atAlice.friend+" "+atBob.friend)
	alice.Forget()
	passes(t, atAlice, atBob, []byte("friends need no ticket"))

	own.Store(nil)
	next(t, atBob.ctx.Done())
	atAlice.end()
	own.Store(certified("bob"))
	atBob = next(t, bob.served)
	stop()
	next(t, atBob.ctx.Done())
}

func TestWhoIsNoFriend(t *testing.T) {
	t.Parallel()

	// These accept alice, so only her check keeps them out.
	foreign := signing.Credentials(signing.NewAuthority([]byte("secret"), "other"), "bob", math.MaxInt64)
	copied := certified("carol")
	foreign.Authority, copied.Certificate = authority.Public, certified("bob").Certificate

	for name, other := range map[string]*grant.Credentials{
		"another cluster": foreign, "another's certificate": copied, "expired": signing.Credentials(authority, "bob", 1),
		"the same principal without its ticket": certified("alice"),
	} {
		t.Run(name, func(t *testing.T) {
			one := certified("alice")
			for range 2 {
				a := start(t, nil, today, with(one, listening))
				b := start(t, nil, today, with(other, dialling(a)))
				require.ErrorIs(t, next(t, b.failed), ErrNoFriend)
				require.Zero(t, len(a.served)+len(b.served))
				one, other = other, one
			}
		})
	}

	without := start(t, ticketOf(1, today), today, listening)
	require.ErrorIs(t, next(t, start(t, nil, today, with(certified("bob"), dialling(without))).failed), ErrNoFriend)
}

func TestAProofCountsOnItsOwnConnectionOnly(t *testing.T) {
	t.Parallel()

	alice := start(t, nil, today, with(certified("alice"), listening))
	relay, err := tls.Listen("tcp", "127.0.0.1:0", friendTLS())
	require.NoError(t, err)
	defer relay.Close()

	bob := start(t, nil, today, with(certified("bob"), Config{}))
	failed := make(chan error, 1)
	go func() {
		_, _, _, err := bob.connect(t.Context(), relay.Addr().String(), roleFriendDialler)
		failed <- err
	}()

	toBob, err := relay.Accept()
	require.NoError(t, err)
	toAlice, err := tls.Dial("tcp", alice.Addr(), friendTLS())
	require.NoError(t, err)
	defer toAlice.Close()

	go io.Copy(toAlice, toBob)
	go func() {
		defer toBob.Close()
		_, _ = io.Copy(toBob, toAlice)
	}()

	require.ErrorIs(t, next(t, failed), ErrNoFriend)
}

func TestFriendsDisplaceNobody(t *testing.T) {
	t.Parallel()

	own := certified("alice")
	alice := start(t, ticketOf(1, today), today, with(own, Config{}))
	admit := func(principal string, node byte) error {
		remote, err := alice.checkFriend(own, peering.NodeID{node}, certified(principal).Prove(nil), nil)
		require.NoError(t, err)
		_, err = alice.admit(remote)
		return err
	}

	for _, principal := range []string{"bob", "carol", "dave", "erin"} {
		for node := range byte(maxPerFriend) { // all claim the same ids
			require.NoError(t, admit(principal, node))
		}
		require.ErrorIs(t, admit(principal, maxPerFriend), ErrTooMany)
	}

	require.ErrorIs(t, admit("frank", 0), ErrTooMany)
	_, err := alice.admit(alice.peerIdentity(peering.NodeID{1}, ticketOf(1, today), today))
	require.NoError(t, err)
	require.Len(t, alice.links, MaxPeers+1)
}
