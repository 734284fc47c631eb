package session

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
)

// MaxFrame is the size of the largest frame, in bytes. WebRTC data channels carry that much in every browser.
const MaxFrame = 16 << 10

// Conn is a connection that delivers frames whole and in order. One goroutine at a time reads, and one writes.
type Conn interface {
	// Read returns the next frame, which the caller may keep. If ctx ends first, the connection may be closed.
	Read(ctx context.Context) ([]byte, error)
	// Write sends a frame of at most MaxFrame bytes, and does not keep it. It waits while the other side lags. If ctx
	// ends first, the connection may be closed.
	Write(ctx context.Context, frame []byte) error
	// Close ends the connection, and any Read or Write that waits. It may be called more than once, from any goroutine.
	Close() error
}

// DialFunc opens a connection.
type DialFunc func(ctx context.Context, url string) (Conn, error)

// Pipe returns the two ends of a connection in memory. Frames that were written before Close are still read. It works
// under testing/synctest.
func Pipe() (Conn, Conn) {
	const capacity = 16 // what a small socket buffer holds
	a, b := make(chan []byte, capacity), make(chan []byte, capacity)
	closed := make(chan struct{})
	closeOnce := sync.OnceFunc(func() { close(closed) })
	return &pipe{a, b, closed, closeOnce}, &pipe{b, a, closed, closeOnce}
}

type pipe struct {
	in, out chan []byte
	closed  chan struct{}
	end     func()
}

func (p *pipe) Read(ctx context.Context) ([]byte, error) {
	select {
	case frame := <-p.in:
		return frame, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-p.closed:
	}

	select {
	case frame := <-p.in:
		return frame, nil
	default:
		return nil, io.EOF
	}
}

func (p *pipe) Write(ctx context.Context, frame []byte) error {
	if len(frame) > MaxFrame {
		return fmt.Errorf("a frame of %d bytes, of %d at most", len(frame), MaxFrame)
	}

	select {
	case <-p.closed:
		return io.ErrClosedPipe
	default:
	}

	select {
	case p.out <- bytes.Clone(frame):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-p.closed:
		return io.ErrClosedPipe
	}
}

func (p *pipe) Close() error {
	p.end()
	return nil
}
