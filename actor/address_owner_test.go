package actor

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A client that gives the address of another principal's as its own ends nothing of that, on any channel, whoever came
// first. It loses its connection.
func TestClientsUseNoAddressOfOthers(t *testing.T) {
	t.Parallel()

	ca := authority(t)
	silo := overTCP(t, Config{Silo: true, TLS: issue(t, ca, "silo", DefaultSiloName)})
	testServices(silo)

	waits := make(chan context.Context, 1)
	silo.Handle(100, func(ctx context.Context, _ Peer, _ []byte) ([]byte, error) {
		waits <- ctx
		<-ctx.Done()
		return nil, nil
	})

	bob := issue(t, ca, "bob")
	eve := guardOf(t, Config{TLS: issue(t, ca, "eve")})
	says := func(as string, ch Channel) net.Conn {
		conn, err := net.Dial("tcp", silo.Addr())
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		secure, _, err := eve.dial(conn, byte(ch), destination{}, time.Now().Add(5*time.Second))
		require.NoError(t, err)
		_, err = secure.Write(asFrame(&Envelope{Codec: envelopeVersion, Kind: Kind_KIND_HELLO, Service: uint32(ch) << channelShift,
			Sender: as, SenderIncarnation: 5}))
		require.NoError(t, err)

		return secure
	}

	a := overTCP(t, Config{TLS: bob})
	go func() { _, _ = a.Request(t.Context(), silo.Addr(), 100, nil) }()
	ctx := <-waits
	for _, ch := range []Channel{Control, Calls} {
		ended(t, says(a.Addr(), ch))
		require.NoError(t, ctx.Err(), "what another asked for goes on")
	}

	// Eve was there first, and says nothing.
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	squats := says(l.Addr().String(), Calls)
	require.Eventually(t, func() bool {
		p, ok := silo.peers.Load(l.Addr().String())
		return ok && p.(*peer).owner.Load() != nil
	}, patience, time.Millisecond)

	b := overTCP(t, Config{TLS: bob, Listener: l})
	require.Eventually(t, func() bool {
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := b.Request(short, silo.Addr(), echo, []byte("x"))
		return err == nil
	}, 10*time.Second, 10*time.Millisecond)

	_, err = squats.Write(asFrame(&Envelope{Codec: envelopeVersion, Kind: Kind_KIND_NOTIFY, Service: uint32(ordered),
		Sender: l.Addr().String(), SenderIncarnation: 5}))
	require.NoError(t, err)
	ended(t, squats)
}
