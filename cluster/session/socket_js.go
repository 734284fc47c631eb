package session

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// In a browser, a Conn is the page's own WebSocket. Its callbacks must not block, so receive only queues each frame for Read.

const (
	// maxBuffered is how much the browser may hold unsent before Write waits. Messages of a higher Class cannot overtake those
	// bytes.
	maxBuffered = 128 << 10
	// maxUnread bounds the bytes that have arrived and were not read. A browser cannot tell the other side to wait.
	maxUnread = 64 << 20
)

// Dial opens a WebSocket to a ws:// or wss:// URL, or to a path at the page's origin.
func Dial(ctx context.Context, url string) (_ Conn, err error) {
	defer func() {
		if v := recover(); v != nil { // JavaScript throws for a bad URL, and for ws:// from a secure page.
			err = fmt.Errorf("opening a WebSocket: %v", v)
		}
	}()

	if strings.HasPrefix(url, "/") {
		url = "ws" + strings.TrimPrefix(js.Global().Get("location").Get("origin").String(), "http") + url
	}

	s := &socket{ws: js.Global().Get("WebSocket").New(url), arrived: make(chan struct{}, 1), closed: make(chan struct{})}
	s.ws.Set("binaryType", "arraybuffer")
	opened := make(chan struct{})
	s.on("open", func(js.Value) { close(opened) })
	s.on("message", s.receive)
	s.on("error", func(js.Value) { s.end(errors.New("the WebSocket failed; the browser's console says why")) })
	s.on("close", func(e js.Value) { s.end(fmt.Errorf("the WebSocket was closed with code %d", e.Get("code").Int())) })

	select {
	case <-opened:
		return s, nil
	case <-s.closed:
		return nil, s.closeErr
	case <-ctx.Done():
		s.end(ctx.Err())
		return nil, ctx.Err()
	}
}

type socket struct {
	ws       js.Value
	releases []func()
	arrived  chan struct{} // capacity one, because a single signal is enough
	closed   chan struct{}
	closeErr error // set before closed is closed
	once     sync.Once

	mu     sync.Mutex
	frames [][]byte
	unread int
}

func (s *socket) on(event string, handle func(js.Value)) {
	f := js.FuncOf(func(_ js.Value, args []js.Value) any {
		handle(args[0])
		return nil
	})

	s.ws.Set("on"+event, f)
	s.releases = append(s.releases, func() {
		s.ws.Set("on"+event, js.Null())
		f.Release()
	})
}

func (s *socket) receive(event js.Value) {
	data := event.Get("data")
	if data.Type() != js.TypeObject || data.Get("byteLength").Int() > MaxFrame {
		s.end(ErrProtocol)
		return
	}

	frame := make([]byte, data.Get("byteLength").Int())
	js.CopyBytesToGo(frame, js.Global().Get("Uint8Array").New(data))
	s.mu.Lock()
	s.frames, s.unread = append(s.frames, frame), s.unread+len(frame)
	full := s.unread > maxUnread
	s.mu.Unlock()

	if full {
		s.end(errors.New("frames arrive faster than this node reads them"))
	}

	select {
	case s.arrived <- struct{}{}:
	default:
	}
}

func (s *socket) Read(ctx context.Context) ([]byte, error) {
	for closed := false; ; {
		if frame, ok := s.next(); ok {
			return frame, nil
		}
		if closed {
			return nil, s.closeErr
		}

		select {
		case <-s.arrived:
		case <-s.closed:
			closed = true
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (s *socket) next() (frame []byte, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.frames) == 0 {
		return nil, false
	}

	frame, s.frames[0] = s.frames[0], nil
	s.frames, s.unread = s.frames[1:], s.unread-len(frame)
	return frame, true
}

func (s *socket) Write(ctx context.Context, frame []byte) error {
	// No event reports that the buffer has drained.
	for delay := time.Millisecond; s.ws.Get("bufferedAmount").Int() > maxBuffered; delay = backoff.Next(delay, 50*time.Millisecond) {
		select {
		case <-time.After(delay):
		case <-s.closed:
			return s.closeErr
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	select {
	case <-s.closed:
		return s.closeErr
	default:
	}

	data := js.Global().Get("Uint8Array").New(len(frame))
	js.CopyBytesToJS(data, frame)
	s.ws.Call("send", data)

	return nil
}

func (s *socket) Close() error {
	s.end(ErrClosed)
	return nil
}

func (s *socket) end(cause error) {
	s.once.Do(func() {
		s.closeErr = cause
		close(s.closed)

		for _, release := range s.releases {
			release()
		}

		s.ws.Call("close")
	})
}
