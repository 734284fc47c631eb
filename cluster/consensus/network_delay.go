package consensus

import (
	"bytes"
	"context"
	"net"
	"os"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// A Network can simulate latency, for tests of clusters that span several regions.

// Delay makes each write between two addresses take the time that latency returns. Writes keep their order, as over TCP, so a
// slow write delays those that follow. Connecting takes a round trip. Call Delay before the first group opens.
func (n *Network) Delay(latency func(from, to string) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = latency
}

// simulateConnect waits as long as TCP takes to connect.
func (n *Network) simulateConnect(ctx context.Context, from, to string, timeout time.Duration) error {
	n.mu.Lock()
	delay := n.delay
	n.mu.Unlock()

	if delay == nil {
		return nil
	}

	roundTrip := delay(from, to) + delay(to, from)
	if !backoff.Sleep(ctx, min(roundTrip, timeout)) || roundTrip > timeout {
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
	go copyDelayed(fromNear, fromFar, func() time.Duration { return delay(from, to) })
	go copyDelayed(fromFar, fromNear, func() time.Duration { return delay(to, from) })

	return near, far
}

// copyDelayed copies one direction of a connection, with a delay. It returns when src is closed and all pending data has been
// delivered.
func copyDelayed(src, dest net.Conn, delay func() time.Duration) {
	type packet struct {
		due  time.Time
		data []byte
	}

	packets := make(chan packet, 64) // with the buffer below, this holds 2 MiB, like a TCP window; then the writer blocks
	go func() {
		defer close(packets)

		buffer := make([]byte, 32<<10)
		for {
			size, err := src.Read(buffer)
			if err != nil {
				return
			}
			packets <- packet{time.Now().Add(delay()), bytes.Clone(buffer[:size])}
		}
	}()

	for p := range packets {
		time.Sleep(time.Until(p.due))
		_, _ = dest.Write(p.data) // if the receiver is gone, the other direction ends and closes src
	}

	_ = dest.Close()
}
