package actor

import (
	"bytes"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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
	t.Cleanup(func() {
		_ = a.Close()
		_ = b.Close()
	})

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

func TestWhatIsSentAfterAResetTakesTheNextConnection(t *testing.T) {
	t.Parallel()

	a := overTCP(t, Config{Silo: true})
	b := overTCP(t, Config{Silo: true})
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
		send()
		time.Sleep(time.Millisecond) // the link's goroutine falls asleep
		a.transport.reset(b.Addr(), Service(1).Channel())
		send()
	}
}
