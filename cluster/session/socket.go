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
		c, resp, err := websocket.Dial(ctx, url, &websocket.DialOptions{HTTPClient: &direct})
		switch {
		case err == nil:
			return newSocket(c), nil
		case resp == nil || resp.StatusCode == http.StatusSwitchingProtocols:
			return nil, err
		case resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden:
			return nil, &Refused{Denied, "the server answers " + resp.Status}
		case resp.StatusCode == http.StatusUpgradeRequired:
			return nil, fmt.Errorf("the server answers %s. A proxy on the way must use HTTP/1.1, and pass on the headers Upgrade and Connection", resp.Status)
		case resp.StatusCode == http.StatusInternalServerError:
			return nil, fmt.Errorf("the server answers %s. Its middleware must let Silo.Edges take over the connection (http.Hijacker)", resp.Status)
		}

		return nil, fmt.Errorf("the server answers %s. Check that the URL is that of Silo.Edges", resp.Status)
	}
}

// Accept turns an HTTP request into a connection. After an error it has answered the request. The HTTP handler may
// return while the connection is in use.
//
// Accept accepts requests from any origin, so that [Refuse] can tell a browser why. The caller must check the Origin header
// before it trusts a cookie or a certificate.
func Accept(w http.ResponseWriter, r *http.Request) (Conn, error) {
	c, err := Upgrade(w, r)
	if err != nil {
		return nil, err
	}
	return newSocket(c), nil
}

// Upgrade is Accept for another protocol.
func Upgrade(w http.ResponseWriter, r *http.Request) (*websocket.Conn, error) {
	return websocket.Accept(upgrade{w}, r, &websocket.AcceptOptions{InsecureSkipVerify: true})
}

// upgrade writes the 101 response to the hijacked connection itself. Routers and their middleware may delay the status line until
// there is a body, or refuse to be hijacked once a status was written.
type upgrade struct{ http.ResponseWriter }

func (u upgrade) WriteHeader(status int) {
	if status != http.StatusSwitchingProtocols {
		u.ResponseWriter.WriteHeader(status)
	}
}

// Hijack gives the connection small buffers. Those of the HTTP server take 8 KiB, and keep all the server's state for the
// connection in memory.
func (u upgrade) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	c, buffers, err := http.NewResponseController(u.ResponseWriter).Hijack()
	if err != nil {
		clear(u.Header()) // the response will be an error
		return nil, nil, err
	}

	var resp bytes.Buffer
	resp.WriteString("HTTP/1.1 101 Switching Protocols\r\n")
	_ = u.Header().Write(&resp) // writing to a buffer cannot fail
	resp.WriteString("\r\n")

	// If this fails, so does the first read. No other answer can be given now.
	_, _ = c.Write(resp.Bytes())
	if buffers.Reader.Buffered() == 0 {
		buffers = bufio.NewReadWriter(bufio.NewReaderSize(c, 512), bufio.NewWriterSize(c, 1024))
	}

	return c, buffers, nil
}

type socket struct{ c *websocket.Conn }

func newSocket(c *websocket.Conn) socket {
	c.SetReadLimit(MaxFrame)
	return socket{c}
}

// readBuffers pools the buffers into which frames are read. A socket has one only while a frame arrives.
var readBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (s socket) Read(ctx context.Context) ([]byte, error) {
	_, r, err := s.c.Reader(ctx)
	if err != nil {
		return nil, err
	}

	buffer := readBuffers.Get().(*bytes.Buffer)
	defer readBuffers.Put(buffer)

	buffer.Reset()
	if _, err := buffer.ReadFrom(r); err != nil { // also fails for a frame beyond MaxFrame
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
