package actor

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// sockets returns both ends of a connection.
func sockets(t *testing.T) (near, far *socket) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	a, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	b, err := l.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = a.Close(), b.Close() })
	return newSocket(a).(*socket), newSocket(b).(*socket)
}

func TestSocketsAreConnections(t *testing.T) {
	t.Parallel()
	near, far := sockets(t)
	much := bytes.Repeat([]byte("0123456"), 1<<20) // more than the kernel holds
	go func() {
		_, _ = near.Write(much)
		_ = near.CloseWrite()
	}()
	got, err := io.ReadAll(far)
	require.NoError(t, err)
	require.True(t, bytes.Equal(much, got))

	require.NoError(t, near.SetReadDeadline(time.Now().Add(time.Millisecond)))
	_, err = near.Read(got)
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	require.True(t, err.(net.Error).Timeout())

	near, far = sockets(t)
	require.NoError(t, far.SetLinger(0))
	require.NoError(t, far.Close())
	n, err := near.Read(got)
	require.Zero(t, n)
	require.ErrorIs(t, err, syscall.ECONNRESET)
	_, err = near.Write(much[:1])
	require.ErrorIs(t, err, syscall.EPIPE)
	_, err = far.Read(got)
	require.ErrorIs(t, err, net.ErrClosed)
}

// Senders write lone envelopes themselves. They never wait for a peer that reads nothing, and the link's goroutine
// continues in the middle of a frame.
func TestSendersWriteWhatTravelsAlone(t *testing.T) {
	t.Parallel()
	near, far := sockets(t)
	require.NoError(t, near.SetWriteBuffer(16<<10))
	node := &Node{cfg: Config{}.withDefaults()}
	l := newLink(&tcp{node: node}, "b", Calls)
	conn := &watched{Conn: near, over: make(chan struct{})}
	l.conn, l.running = conn, true
	defer l.close()
	w := newStreamWriter(l, conn, identity{}, new(atomic.Bool), outgoing{env: node.hello(OnCalls)})
	go l.write(conn, w, false)

	in := bufio.NewReader(far)
	next := func() *Envelope {
		head := []byte{framePing, frameHead - 1: 0}
		for head[0] == framePing {
			_, err := io.ReadFull(in, head)
			require.NoError(t, err)
		}
		require.Equal(t, frameWhole, head[0])
		b, env := make([]byte, binary.BigEndian.Uint32(head[5:])), new(Envelope)
		_, err := io.ReadFull(in, b)
		require.NoError(t, err)
		require.NoError(t, decodeEnvelope(env, b, ""))
		return env
	}
	untilSendersWrite := func() {
		for tries := 0; ; tries++ {
			require.Less(t, tries, 1000)
			may := false
			require.Eventually(t, func() bool {
				l.writing.Lock()
				defer l.writing.Unlock()
				may = w.mayTry()
				return l.asleep != nil
			}, 10*time.Second, time.Millisecond)
			if may {
				return
			}
			require.NoError(t, l.send(outgoing{env: &Envelope{Id: 1}}))
			require.EqualValues(t, 1, next().Id)
		}
	}
	require.Equal(t, Kind_KIND_HELLO, next().Kind)
	untilSendersWrite()
	much := bytes.Repeat([]byte("0123456"), 100<<10)
	for id := range uint64(4) {
		require.NoError(t, l.send(outgoing{env: &Envelope{Id: 2 + id, Payload: much}}))
	}
	for id := range uint64(4) {
		env := next()
		require.Equal(t, 2+id, env.Id)
		require.True(t, bytes.Equal(much, env.Payload))
	}
	untilSendersWrite()
	l.mu.Lock()
	defer l.mu.Unlock()
	require.Zero(t, l.bytes)
}

func TestWhatIsSentAfterAResetTakesTheNextConnection(t *testing.T) {
	t.Parallel()
	a, b := overTCP(t, Config{Silo: true}), overTCP(t, Config{Silo: true})
	got := make(chan struct{}, 1) // one is under way at a time
	b.HandleNotify(1, func(Peer, []byte) { got <- struct{}{} })
	send := func() {
		require.NoError(t, a.Notify(b.Addr(), 1, []byte{0}))
		select {
		case <-got:
		case <-time.After(10 * time.Second):
			t.Fatal("it is lost")
		}
	}
	for range 5 {
		for range tuning.Get().AloneAfter + 2 { // then senders write for themselves
			send()
			time.Sleep(time.Millisecond) // the link's goroutine falls asleep
		}
		a.transport.reset(b.Addr(), Service(1).Channel())
		send()
	}
}
