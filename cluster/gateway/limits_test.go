package gateway

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// What needs silos is tested in integration/suites/sessions.

func handlerWithoutSilo() *Handler {
	return NewHandler(func(*http.Request) (string, error) { return "", nil }, func() *Host { return nil }, slog.New(slog.DiscardHandler))
}

func TestPlainPageIsNotOfASecureOrigin(t *testing.T) {
	t.Parallel()
	r := httptest.NewRequest(http.MethodGet, "https://shop.example/edge", nil)
	for origin, allowed := range map[string]bool{"https://shop.example": true, "http://shop.example": false, "https://shop.example:8443": false} {
		r.Header.Set("Origin", origin)
		require.Equal(t, allowed, handlerWithoutSilo().allowsOrigin(r), origin)
	}
}

func TestTheConnectionThatHasWaitedLongestGivesWay(t *testing.T) {
	t.Parallel()

	l := pendingConns{capacity: 4}
	ended := ""
	enter := func(name, addr string) *pendingConn { return l.enter(addr, func() { ended += name }) }
	a := enter("a", "192.0.2.1:1")
	enter("b", "192.0.2.2:1")
	enter("c", "192.0.2.2:2")
	e := enter("e", "192.0.2.3:1")
	enter("d", "192.0.2.2:3")
	require.Equal(t, "b", ended, "an address has half of the room")

	l.markHelloReceived(a)
	enter("f", "192.0.2.4:1")
	require.Equal(t, "bc", ended)

	l.leave(e)
	enter("g", "192.0.2.5:1")
	require.Equal(t, "bc", ended)
	require.Equal(t, 4, l.all.Len())
	require.Len(t, l.byHost, 4)
}

func TestRequestsCountAsWhatTheyAre(t *testing.T) {
	t.Parallel()
	for want, r := range map[quota.Resource]protocol.Request{
		quota.Readers: {Op: protocol.Read, Tail: true}, quota.Calls: {Op: protocol.Mutate, Tail: true},
	} {
		kind, op := classify(session.ServiceVariables, r.Append(nil))
		require.Equal(t, want, kind)
		require.Equal(t, r.Op, op)
	}
}

func TestLargeVariablesOfOnePrincipalLeaveTokens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := NewQuotas(QuotasConfig{})
		var got atomic.Int64
		for _, principal := range append(slices.Repeat([]string{"bob"}, maxLarge), "ada") {
			s, _ := q.open(t.Context(), principal)
			go func() {
				s.acquireLargeSemaphore(t.Context())
				got.Add(1)
			}()
		}

		synctest.Wait()
		require.EqualValues(t, maxLarge*3/4+1, got.Load())
	})
}

func TestOperationsOfAnAttemptAreBounded(t *testing.T) {
	t.Parallel()

	c := &client{attempts: map[uint64]*attempt{1: {ctx: t.Context(), bytes: maxOperationBytes - 1000}}}
	r := &protocol.Request{Op: protocol.Mutate, Block: 1, Body: make([]byte, 500)}
	_, exit, err := c.enterAttempt(t.Context(), r)
	require.NoError(t, err)
	exit()
	_, _, err = c.enterAttempt(t.Context(), r)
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
