package host_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A silo of an earlier release sends a client's call on with its principal alone. That client does not count as one at the port.
func TestWhoAnOldSiloSpeaksFor(t *testing.T) {
	t.Parallel()

	w := start(t, 1)
	var origin wire.Origin
	w.silos[0].host.Authorize = func(ctx context.Context, _ wire.Access) error {
		origin = wire.OriginOf(ctx)
		return wire.ErrDenied
	}

	req := link.CallRequest{To: wire.NewID(kindName, w.key(0, 0)), Method: run.Number, Forwarded: true, Origin: link.OriginClient, Principal: "bob"}
	_, err := w.silos[0].host.Serve(within(t, 20*time.Second), req.Append(nil))
	require.NoError(t, err)
	require.Equal(t, wire.Origin{Principal: "bob", Client: true, Session: true, Direct: true}, origin)
}

// The silo that has a grain asks whether a client's call may run there, whoever sent it on.
func TestWhoRunsACallAsks(t *testing.T) {
	t.Parallel()

	var asked []wire.Access
	begin := func(faults ...grainhost.Fault) (w *world, send func(req link.CallRequest) link.CallReply) {
		w = start(t, 2, faults...)
		asked = nil
		w.silos[1].host.Authorize = func(_ context.Context, a wire.Access) error {
			asked = append(asked, a)
			return fmt.Errorf("%v: %w", a, wire.ErrDenied)
		}

		w.scripts = []script{nothing}
		return w, func(req link.CallRequest) link.CallReply {
			req.To, req.Method, req.Args = wire.NewID(kindName, w.key(1, 0)), run.Number, wire.IntCodec[int64]().Append(nil, 0)
			b, err := w.silos[0].host.ServeClient(within(t, 20*time.Second), grainhost.Client{Principal: "bob"}, req.Append(nil))
			require.NoError(t, err)
			reply, err := link.DecodeCallReply(b)
			require.NoError(t, err)
			return reply
		}
	}

	w, send := begin()
	for _, said := range []link.CallRequest{
		{}, {OneWay: true}, {Origin: link.OriginSilo, Principal: "alice"}, {By: view.Grant{Kind: kindName}}, {Chain: []link.Link{{}}},
	} {
		reply := send(said)
		require.Equal(t, link.StatusDenied, reply.Status, "%+v", said)
		require.Contains(t, reply.Detail, "bob calling test.Grain/"+w.key(1, 0)+".Run")
	}

	require.Len(t, asked, 5)
	require.Zero(t, w.ran(w.silos[1]))

	// Silos of the first release send calls on without a word about who made them: he is told to come himself.
	unsaid := link.CallRequest{To: wire.NewID(kindName, w.key(1, 0)), Method: run.Number, Args: wire.IntCodec[int64]().Append(nil, 0), Forwarded: true}
	forwarded := func(req link.CallRequest) link.CallReply {
		b, err := w.silos[0].node.RequestPeer(within(t, 20*time.Second), actor.Peer{Addr: w.silos[1].addr, Silo: true}, link.ServiceCalls, req.Append(nil))
		require.NoError(t, err)
		reply, err := link.DecodeCallReply(b)
		require.NoError(t, err)
		return reply
	}

	reply := forwarded(unsaid)
	require.Equal(t, []any{link.StatusNotOwner, w.silos[1].addr}, []any{reply.Status, reply.Holder})
	require.Zero(t, w.ran(w.silos[1]))

	unsaid.Chain = []link.Link{{Grain: wire.NewID(kindName, w.key(0, 0))}}
	require.Equal(t, link.StatusOK, forwarded(unsaid).Status, "a grain's call, which a client cannot make up")
	require.NoError(t, w.call(within(t, 20*time.Second), w.silos[0], w.key(1, 0), nothing))
	require.Len(t, asked, 5)

	// Also while the grain's slot moves: what is denied then is not told to try again, and what is allowed reaches the
	// turns that are left.
	w, send = begin()
	runs, end := make(chan struct{}), make(chan struct{})
	over := make(chan error, 1) // one: the only send never waits
	go func() {
		over <- w.call(within(t, 20*time.Second), w.silos[1], w.key(1, 0), func(context.Context, *grain) error {
			close(runs)
			<-end
			return nil
		})
	}()

	<-runs
	w.silos[1].stands.Store(w.silos[1].stands.Load().Sealed(wire.NewID(kindName, w.key(1, 0))))
	w.seal(w.silos[1], w.key(1, 0))
	require.Equal(t, link.StatusDenied, send(link.CallRequest{}).Status)

	close(end)
	require.NoError(t, <-over)

	w, send = begin(grainhost.TrustForwarded)
	require.Equal(t, link.StatusOK, send(link.CallRequest{}).Status, "nothing notices that nobody was asked")
	require.Equal(t, 1, w.ran(w.silos[1]))
}

// The age that a client claims for its transaction is not trusted if the client's clock is wrong.
func TestClientsClocksAreChecked(t *testing.T) {
	t.Parallel()

	w := start(t, 1)
	var seen commit.Timestamp
	w.scripts = []script{func(ctx context.Context, _ *grain) error {
		seen = link.BranchOf(wire.BlockOf(ctx)).Holder.Timestamp
		return nil
	}}

	by := commit.Holder{Attempt: commit.Attempt{ID: commit.ID{Client: 7, Seq: 1}, N: 1}}
	for _, said := range []int64{1, time.Now().UnixNano()} {
		by.Timestamp = commit.Timestamp{Time: said, Client: 7, Seq: 1}
		req := link.CallRequest{
			To:          wire.NewID(kindName, w.key(0, 0)),
			Method:      run.Number,
			Args:        wire.IntCodec[int64]().Append(nil, 0),
			Block:       by,
			Coordinator: "client",
		}

		_, err := w.silos[0].host.ServeClient(within(t, 20*time.Second), grainhost.Client{}, req.Append(nil))
		require.NoError(t, err)
		require.Equal(t, said != 1, seen == by.Timestamp, "%+v", seen)
	}
}
