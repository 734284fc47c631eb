package actor

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// from lists the channels on which other has a connection to n.
func from(n *Node, other string) (open []Channel) {
	n.transport.(*tcp).latestIncoming.Range(func(key, _ any) bool {
		if k := key.(channelKey); k.addr == other {
			open = append(open, k.channel)
		}
		return true
	})

	return open
}

// Connections between a client and a silo end when they are not used, those over which somebody waits do not, and
// those between silos stay.
func TestQuietConnectionsEnd(t *testing.T) {
	t.Parallel()

	silo := overTCP(t, Config{Silo: true})
	other := overTCP(t, Config{Silo: true})
	client := overTCP(t, Config{})
	for _, n := range []*Node{silo, other, client} {
		n.transport.(*tcp).idleTimeout = pingInterval
	}

	testServices(silo)
	use := func(n *Node) {
		for ch := range channels {
			_, err := n.Request(t.Context(), silo.Addr(), on(ch, echo), []byte("x"))
			require.NoError(t, err)
		}
	}

	useAll := func() { // on a busy machine the first connection may end before the last is made
		for tries := 0; len(from(silo, client.Addr())) < int(channels); tries++ {
			require.Less(t, tries, 10)
			use(client)
		}
	}

	use(other)
	useAll()
	gone := make(chan string, 16) // more than there are connections
	silo.OnPeerGone(func(addr string) { gone <- addr })
	result := make(chan error, 1)
	go func() {
		_, err := client.Request(t.Context(), silo.Addr(), on(Control, hang), nil)
		result <- err
	}()

	for _, ends := range [][2]*Node{{silo, client}, {client, silo}} {
		require.Eventually(t, func() bool {
			open := from(ends[0], ends[1].Addr())
			return len(open) == 1 && open[0] == Control
		}, 10*pingInterval, time.Millisecond)
	}

	require.Len(t, from(silo, other.Addr()), int(channels))
	require.Len(t, from(other, silo.Addr()), int(channels))
	require.Empty(t, result)
	require.Empty(t, gone, "nobody was lost")

	useAll()
}

// What a node asks another while that one ends a connection is answered over the next.
func TestNothingIsLostWithAQuietConnection(t *testing.T) {
	t.Parallel()

	addr, accept := acceptor(t, Config{})
	b := overTCP(t, Config{Silo: true})
	speak := func() net.Conn {
		conn := stranger(t, b.Addr(), Calls)
		says(t, conn, &Envelope{Kind: Kind_KIND_HELLO, Sender: addr, SenderIncarnation: 1})
		return conn
	}

	first := speak()
	result := make(chan error, 1)
	go func() {
		_, err := b.Request(t.Context(), addr, 1, nil)
		result <- err
	}()

	asked := accept()
	_, err := io.ReadFull(asked, make([]byte, frameHeader)) // it has begun
	require.NoError(t, err)
	go func() { _, _ = io.Copy(io.Discard, asked) }()

	_, err = first.Write(appendHeader(nil, frameIdleClose, 0, 0))
	require.NoError(t, err)
	ended(t, first)
	require.Eventually(t, func() bool { return left(b) == 0 }, 10*time.Second, time.Millisecond)
	require.Empty(t, result)

	says(t, speak(), &Envelope{Kind: Kind_KIND_REPLY, Id: 1, Service: 1, Sender: addr, SenderIncarnation: 1})
	require.NoError(t, <-result)
}
