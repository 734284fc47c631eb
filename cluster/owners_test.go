package cluster_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// as is a client at an address, with a principal.
func (f *fleet) as(ctx context.Context, principal, addr string) *cluster.Client {
	f.t.Helper()
	f.network.Messages.Certify(addr, principal)

	c, err := cluster.Connect(ctx, cluster.Config{
		Silos:   "a:1",
		Listen:  addr,
		Grains:  bank.Shared(),
		Network: f.network.Messages,
		Logger:  slog.New(slog.DiscardHandler),
	})
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = c.Close() })

	return c
}

// lose makes a call whose answer is lost, and returns its id.
func (f *fleet) lose(ctx context.Context, client string, call func(context.Context) error) txn.ID {
	f.t.Helper()
	f.network.Messages.Drop("a:1", client, true)
	defer f.network.Messages.Drop("a:1", client, false)

	short, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	err := call(short)
	require.ErrorIs(f.t, err, grains.ErrUnknown)
	id, ok := txn.IDOf(err)
	require.True(f.t, ok)

	return id
}

// What became of a call is for its own principal to ask, in another process too, and after a restart of the silo.
// Others who know its id neither learn its reply nor end it.
func TestIDsBelongToTheirPrincipal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, idsBelongToTheirPrincipal)
}

func idsBelongToTheirPrincipal(t *testing.T) {
	ctx := within(t, 60*time.Second)
	f := newFleet(t)
	f.start(ctx, "", "a:1")
	f.deposit(ctx, "a:1", "alice")

	deposit := func(c grains.Caller) func(context.Context) error {
		return func(ctx context.Context) error {
			_, err := bank.GetAccount(c, "alice").Deposit(ctx, 10)
			return err
		}
	}

	alice := f.as(ctx, "alice", "alice:1")
	bob := f.as(ctx, "bob", "bob:1")
	id := f.lose(ctx, "alice:1", deposit(alice))

	_, err := txn.Outcome(ctx, bob, id)
	require.ErrorIs(t, err, grains.ErrDenied)
	require.ErrorIs(t, deposit(bob)(txn.Retry(ctx, id)), grains.ErrDenied)

	stranger, err := actor.Start(actor.Config{Network: f.network.Messages, Addr: "eve:1", Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer func() { require.NoError(t, stranger.Stop(ctx)) }()

	next := commit.ID{Client: id.Client, Seq: id.Seq + 1}
	for _, c := range []commit.Command{
		commit.Inquire{ID: next}, commit.Confirm{Client: id.Client, UpTo: id.Seq}, commit.End{Client: id.Client},
		commit.Decision{Attempt: commit.Attempt{ID: next, N: 1}}, commit.End{Client: id.Client - 1}, // the silo's, of the first deposit
	} {
		b, err := stranger.Request(ctx, "a:1", link.ServicePropose,
			(&link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Register{Owner: commit.OwnerOf("alice")}, c)}).Append(nil))
		require.NoError(t, err)
		reply, err := link.DecodeLeaderReply(b)
		require.NoError(t, err)
		require.Equal(t, link.LeaderDenied, reply.Status, "%+v", c)
	}

	inTransaction := link.CallRequest{
		To:          wire.NewID("bank.Account", "alice"),
		Method:      1,
		Block:       commit.Holder{Attempt: commit.Attempt{ID: next, N: 1}},
		Coordinator: "alice:1",
	}

	b, err := stranger.Request(ctx, "a:1", link.ServiceCalls, inTransaction.Append(nil))
	require.NoError(t, err)
	reply, err := link.DecodeCallReply(b)
	require.NoError(t, err)
	require.Equal(t, link.StatusDenied, reply.Status)

	require.NoError(t, f.silos["a:1"].Stop(ctx))
	f.start(ctx, "", "a:1")
	again := f.as(ctx, "alice", "alice:2")
	outcome, err := txn.Outcome(ctx, again, id)
	require.NoError(t, err)
	require.Equal(t, txn.Committed, outcome)

	balance, err := bank.GetAccount(again, "alice").Deposit(txn.Retry(ctx, id), 10)
	require.NoError(t, err)
	require.EqualValues(t, 11, balance, "the reply that was kept")
}
