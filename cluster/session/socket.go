//go:build !js

package session

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"

	"github.com/coder/websocket"
)

// Dial opens a WebSocket to a ws:// or wss:// URL.
func Dial(ctx context.Context, url string) (Conn, error) { return DialWith(nil)(ctx, url) }

// DialWith returns a DialFunc that uses an HTTP client: its CA, certificate, cookies and proxy. Nil means
// http.DefaultClient. It follows no redirect, because the token would go wherever that leads.
func DialWith(client *http.Client) DialFunc {
	if client == nil {
		client = http.DefaultClient
	}
	direct := *client
	direct.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return func(ctx context.Context, url string) (Conn, error) {
		c, answer, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPClient: &direct})
		switch {
		case err == nil:
			return newSocket(c), nil
		case answer == nil || answer.StatusCode == http.StatusSwitchingProtocols:
			return nil, err
		case answer.StatusCode == http.StatusUnauthorized || answer.StatusCode == http.StatusForbidden:
			return nil, &Refused{Denied, "the server answers " + answer.Status}
		}
		return nil, fmt.Errorf("the server answers %s. Check that the URL is that of Silo.Edges", answer.Status)
	}
}

// Accept turns an HTTP request into a connection. After an error it has answered the request. The HTTP handler may
// return while the connection is in use.
//
// Accept takes requests from any origin, so that [Refuse] can tell a browser why. The caller must check the Origin
// header before it believes a cookie or a certificate.
func Accept(w http.ResponseWriter, r *http.Request) (Conn, error) {
	c, err := websocket.Accept(lean{w}, r, &websocket.AcceptOptions{InsecureSkipVerify: true})
	if err != nil {
		return nil, err
	}
	return newSocket(c), nil
}

// lean gives a hijacked connection small buffers. Those of the HTTP server take 8 KiB, and keep all that it knows of
// the connection in memory.
type lean struct{ http.ResponseWriter }

func (l lean) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c, old, err := http.NewResponseController(l.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	if old.Reader.Buffered() > 0 {
		return c, old, nil
	}
	if err := old.Flush(); err != nil {
		return nil, nil, errors.Join(err, c.Close())
	}
	return c, bufio.NewReadWriter(bufio.NewReaderSize(c, 512), bufio.NewWriterSize(c, 1024)), nil
}

type socket struct{ c *websocket.Conn }

func newSocket(c *websocket.Conn) socket {
	c.SetReadLimit(MaxFrame)
	return socket{c}
}

// arriving has the buffers into which frames are read. A socket has one only while a frame arrives.
var arriving = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (s socket) Read(ctx context.Context) ([]byte, error) {
	_, r, err := s.c.Reader(ctx)
	if err != nil {
		return nil, err
	}
	buffer := arriving.Get().(*bytes.Buffer)
	defer arriving.Put(buffer)
	buffer.Reset()
	if _, err := buffer.ReadFrom(r); err != nil { // also beyond MaxFrame
		return nil, err
	}
	return bytes.Clone(buffer.Bytes()), nil
}

func (s socket) Write(ctx context.Context, frame []byte) error {
	return s.c.Write(ctx, websocket.MessageBinary, frame)
}

func (s socket) Close() error {
	if err := s.c.CloseNow(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}
