package consensus

import (
	"bytes"
	"context"
	"net"
	"os"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// A Network can have distances, for tests of clusters over several regions.

// Delay has each write between two addresses take as long as the function says. Writes keep their order, as over TCP, so a late
// one holds up those that follow. Connecting takes a round trip. Call Delay before the first group opens.
func (n *Network) Delay(of func(from, to string) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = of
}

// shakeHands waits as long as TCP takes to connect.
func (n *Network) shakeHands(ctx context.Context, from, to string, timeout time.Duration) error {
	n.mu.Lock()
	delay := n.delay
	n.mu.Unlock()

	if delay == nil {
		return nil
	}

	trip := delay(from, to) + delay(to, from)
	if !backoff.Sleep(ctx, min(trip, timeout)) || trip > timeout {
		return os.ErrDeadlineExceeded
	}

	return nil
}

// pipe returns the two ends of a connection. It is called under n.mu.
func (n *Network) pipe(from, to string) (near, far net.Conn) {
	delay := n.delay
	if delay == nil {
		return net.Pipe()
	}

	near, fromNear := net.Pipe()
	far, fromFar := net.Pipe()
	go carry(fromNear, fromFar, func() time.Duration { return delay(from, to) })
	go carry(fromFar, fromNear, func() time.Duration { return delay(to, from) })

	return near, far
}

// carry copies one direction of a connection, late. It ends when its source is closed, and all that was written is due.
func carry(from, to net.Conn, delay func() time.Duration) {
	type packet struct {
		due  time.Time
		data []byte
	}

	packets := make(chan packet, 64) // with the buffer below 2 MiB, as TCP's window: then the writer waits
	go func() {
		defer close(packets)

		buffer := make([]byte, 32<<10)
		for {
			size, err := from.Read(buffer)
			if err != nil {
				return
			}
			packets <- packet{time.Now().Add(delay()), bytes.Clone(buffer[:size])}
		}
	}()

	for p := range packets {
		time.Sleep(time.Until(p.due))
		_, _ = to.Write(p.data) // if the receiver is gone, the other direction ends and closes from
	}

	_ = to.Close()
}
