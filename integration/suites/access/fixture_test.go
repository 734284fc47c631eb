package access

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	quiet = slog.New(slog.DiscardHandler)
	errNo = errors.New("not for you")
)

// must is the value of a call that has to succeed.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// logins know tokens such as "alice" and "alice/phone", until they are ended.
type logins struct{ ended sync.Map }

func (l *logins) who(r *http.Request) (string, error) {
	token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	if _, ended := l.ended.Load(token); ended {
		return "", errNo
	}

	principal, _, _ := strings.Cut(token, "/")
	return principal, nil
}

// handler returns a silo's handler for sessions, which admits the logins.
func (l *logins) handler(s *silo.Silo, c silo.EdgeConfig) *gateway.Handler {
	return s.Edges(l.who, c).(*gateway.Handler)
}

// open returns a device that connects to a handler in memory, unless c says otherwise.
func open(t *testing.T, h *gateway.Handler, token string, c edge.Config) *edge.Node {
	c.Grains = Shared()
	c.Sync = "wss://silo/edge"
	c.Logger = quiet
	c.Token = func(context.Context) (string, error) { return token, nil }

	if c.Dial == nil {
		c.Dial = func(context.Context, string) (session.Conn, error) { return h.Pipe(), nil }
	}

	n, err := edge.Open(t.Context(), c)
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Close() })

	return n
}

// bare returns a session over which a test sends its own messages.
func bare(t *testing.T, c session.Conn, token string) *session.Session {
	_, err := session.Greet(t.Context(), c, session.Hello{Token: token})
	require.NoError(t, err)
	s := session.New(c, session.Config{})
	s.Start()
	t.Cleanup(func() { s.Close(nil) })

	return s
}

// callNumber calls a method by its number, with arguments that are encoded.
func callNumber(ctx context.Context, c grains.Caller, kind, key string, number uint32, args []byte) error {
	raw := wire.Codec[[]byte]{
		Append: func(b, v []byte) []byte { return append(b, v...) },
		Decode: func(b []byte) ([]byte, error) { return b, nil },
	}

	_, err := wire.Call(ctx, wire.NewRef(c, kind, key), &wire.Method[[]byte, []byte]{Number: number, Name: "Raw", Args: raw, Result: raw}, args)
	return err
}
