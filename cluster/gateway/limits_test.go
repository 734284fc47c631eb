package gateway

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// What needs silos is tested in integration/sessions.

func handlerWithoutSilo() *Handler {
	return NewHandler(func(*http.Request) (string, error) { return "", nil }, func() *Host { return nil }, slog.New(slog.DiscardHandler))
}

func TestPlainPageIsNotOfASecureOrigin(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequest(http.MethodGet, "https://shop.example/edge", nil)
	for origin, allowed := range map[string]bool{"https://shop.example": true, "http://shop.example": false, "https://shop.example:8443": false} {
		r.Header.Set("Origin", origin)
		require.Equal(t, allowed, handlerWithoutSilo().allows(r), origin)
	}
}

func TestConnectionsThatAreRefusedAreBounded(t *testing.T) {
	t.Parallel()
	h, w := handlerWithoutSilo(), httptest.NewRecorder()
	h.sessions.Store(int64(h.config.MaxSessions))
	h.refusing.Store(maxRefusing)
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/edge", nil))
	require.Equal(t, http.StatusServiceUnavailable, w.Code)
}

func TestOperationsOfAnAttemptAreBounded(t *testing.T) {
	t.Parallel()
	c := &client{attempts: map[uint64]*attempt{1: {ctx: t.Context(), bytes: maxOperations - 1000}}}
	r := &protocol.Request{Op: protocol.Mutate, Block: 1, Body: make([]byte, 500)}
	_, exit, err := c.enter(t.Context(), r)
	require.NoError(t, err)
	exit()
	_, _, err = c.enter(t.Context(), r)
	require.ErrorIs(t, err, wire.ErrTooLarge)
}

// countingPart notes what a host does with it.
type countingPart struct{ attached, attachedAtClose int }

func (p *countingPart) Attach(*Guest) func() {
	p.attached++
	return func() { p.attached-- }
}

func (p *countingPart) Close() { p.attachedAtClose = p.attached }

func TestPartsAreClosedAfterTheLastDetach(t *testing.T) {
	t.Parallel()
	part := &countingPart{attachedAtClose: -1}
	h := &Host{Parts: []Part{part}}
	c, _ := session.Pipe()
	g, err := h.Serve(t.Context(), c, "alice", 0)
	require.NoError(t, err)
	require.Equal(t, 1, h.Sessions())
	h.Close()
	require.Zero(t, part.attachedAtClose)
	require.Zero(t, h.Sessions())
	require.Equal(t, errUnavailable, context.Cause(g.Session.Context()))

	c, _ = session.Pipe()
	over, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = h.Serve(over, c, "bob", 0)
	require.Equal(t, errUnavailable, err)
}
