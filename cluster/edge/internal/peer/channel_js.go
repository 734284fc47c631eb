package peer

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"syscall/js"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
	"github.com/martinelli-go/martinelli/cluster/session"
)

// This file adds flow control to a WebRTC data channel. The browser's callbacks feed it, and a session reads and writes it. A
// browser delivers messages whether or not anybody reads them. So a side sends at most one window of frames that the other side
// has not read yet. Frames are binary messages. A text message acknowledges that another batch of frames has been read.
const (
	// window is how many frames may be unread, and batch is how many frames one acknowledgement covers.
	window, batch = 128, 32
	maxBuffered   = 256 << 10 // bytes in the browser's send buffer, above which Write waits
)

var errChannel = errors.New("the data channel has failed or was closed")

// channel is a session.Conn over an RTCDataChannel.
type channel struct {
	data            js.Value
	stops           []func()      // remove the event listeners
	opened, ended   chan struct{} // closed when the data channel has opened, and when it has ended or failed
	closed          chan struct{} // closed by Close
	fail, closeOnce func()        // close the channels ended and closed respectively, once each

	frames         chan []byte   // received and not read yet; capacity window
	readCount      int           // frames read; only the reader's goroutine uses it
	unacknowledged atomic.Int32  // frames sent, but not acknowledged yet
	writable       chan struct{} // wakes Write, which then checks again; capacity 1
}

func newChannel(data js.Value) *channel {
	c := &channel{
		data: data, opened: make(chan struct{}), ended: make(chan struct{}), closed: make(chan struct{}),
		frames: make(chan []byte, window), writable: make(chan struct{}, 1),
	}

	c.fail = sync.OnceFunc(func() { close(c.ended) })
	c.closeOnce = sync.OnceFunc(func() {
		close(c.closed)
		data.Call("close")
	})

	open := sync.OnceFunc(func() { close(c.opened) })
	data.Set("binaryType", "arraybuffer")
	data.Set("bufferedAmountLowThreshold", maxBuffered/2)

	c.stops = []func(){
		script.Listen(data, "open", func(js.Value) { open() }),
		script.Listen(data, "close", func(js.Value) { c.fail() }),
		script.Listen(data, "bufferedamountlow", func(js.Value) { trySend(c.writable, struct{}{}) }),
		script.Listen(data, "message", func(event js.Value) { c.receive(event.Get("data")) }),
	}

	return c
}

// receive is the browser's callback for a message, so it must not block. A remote node that exceeds the window fails the channel.
func (c *channel) receive(message js.Value) {
	switch {
	case isClosed(c.ended): // no frame may be delivered after a dropped frame
	case message.Type() == js.TypeString:
		c.unacknowledged.Add(-batch)
		trySend(c.writable, struct{}{})
	case message.Get("byteLength").Int() > session.MaxFrame || len(c.frames) == window:
		c.fail()
	default:
		c.frames <- script.Bytes(message)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (c *channel) Read(ctx context.Context) (frame []byte, _ error) {
	select {
	case frame = <-c.frames:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-c.closed:
		return nil, io.ErrClosedPipe
	case <-c.ended:
		if len(c.frames) == 0 {
			return nil, io.EOF
		}
		frame = <-c.frames
	}

	c.readCount++
	if c.readCount%batch == 0 {
		_ = c.send("read") // a failure is reported by the next call
	}

	return frame, nil
}

func (c *channel) Write(ctx context.Context, frame []byte) error {
	if len(frame) > session.MaxFrame {
		return tooLarge(len(frame))
	}

	for c.unacknowledged.Load() >= window || c.data.Get("bufferedAmount").Int() > maxBuffered {
		select {
		case <-c.writable:
		case <-ctx.Done():
			return ctx.Err()
		case <-c.closed:
			return io.ErrClosedPipe
		case <-c.ended:
			return errChannel
		}
	}

	c.unacknowledged.Add(1)
	return c.send(script.Array(frame))
}

func (c *channel) send(message any) error {
	if isClosed(c.ended) || script.Try(func() { c.data.Call("send", message) }) != nil {
		return errChannel
	}
	return nil
}

func (c *channel) Close() error {
	c.closeOnce()
	return nil
}

// release ends the channel and removes its event listeners.
func (c *channel) release() {
	c.fail()
	for _, stop := range c.stops {
		stop()
	}
}
