package host

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Someone who guesses the id of a running transaction and asks for its outcome aborts it. The transaction continues under another
// id. So does a transaction whose client number the ledger has forgotten.
func TestABlockWhoseIDIsOfNoUse(t *testing.T) {
	t.Parallel()
	mutations.Need(t)

	for name, spoil := range map[string]func(id wire.BlockID) commit.Command{
		"asked about": func(id wire.BlockID) commit.Command { return commit.Inquire{ID: commit.ID(id)} },
		"forgotten":   func(id wire.BlockID) commit.Command { return commit.End{Client: id.Client} },
	} {
		run := func(f faults, call bool) (runs int, err error) {
			c, d := coordinator(t, f)
			ctx := bounded(t, 10*time.Second)
			cl := write(&runs, "v")
			act := cl.Run
			cl.Run = func(ctx context.Context) error {
				if runs == 0 {
					_, err := c.propose(ctx, spoil(wire.BlockOf(ctx).(*link.Branch).BlockID()))
					require.NoError(t, err)
				}
				return act(ctx)
			}

			if call {
				return runs, c.Atomic(ctx, cl, &turn{id: c.NextCall(ctx)})
			}

			err = c.Atomic(ctx, cl, nil)
			if err == nil {
				_, value, _ := d.ledger.Get(commit.StateKey{Grain: wire.NewID("k", "x"), State: 1})
				require.Equal(t, "v", string(value))
				require.NoError(t, c.Atomic(ctx, wire.Closure{Run: func(context.Context) error { return nil }}, nil))
			}

			return runs, err
		}

		runs, err := run(faults{}, false)
		require.NoError(t, err, name)
		require.Equal(t, 2, runs, name)

		_, err = run(faults{skipIDRenewal: true}, false)
		require.ErrorIs(t, err, wire.ErrAborted, "nothing notices that a transaction %s fails", name)
		_, err = run(faults{}, true)
		require.ErrorIs(t, err, wire.ErrAborted, "who made the call was told so, or has the answer of another execution")
		require.Equal(t, name == "forgotten", errors.Is(err, wire.ErrClientGone))
	}
}

// A call that nobody has answered keeps its outcome, however many the node makes after it: those get another number.
func TestACallThatIsNotAnsweredIsNotPushedOut(t *testing.T) {
	t.Parallel()

	c, d := coordinator(t, faults{})
	first := c.NextCall(t.Context())
	asked, err := c.Outcome(t.Context(), first)
	require.NoError(t, err)
	require.Equal(t, wire.Aborted, asked)

	refusing := true
	d.answer = func(_ commit.Command, apply func() *link.LeaderReply) *link.LeaderReply {
		if refusing {
			return &link.LeaderReply{Status: link.LeaderTooLarge}
		}
		return apply()
	}

	last := first
	for range 3 * inquiryWindow {
		last = c.NextCall(t.Context())
		if last.Seq == 2*inquiryWindow {
			refusing = false // until then the old number has to do
			c.noIDsUntil.Store(0)
		}

		c.Answer(last)
	}

	require.NotEqual(t, first.Client, last.Client)
	require.Less(t, last.Seq, uint64(inquiryWindow+2))
	require.EqualValues(t, 0, c.Answered(first.Client), "the ledger is not told to forget it")
}

// A number that was given out before all silos knew about owners is replaced as soon as they do.
func TestNumbersGetOwners(t *testing.T) {
	t.Parallel()

	format := 1
	c, d := coordinator(t, faults{})
	c.Silo, c.callSeries.owner, c.txnSeries.owner = true, commit.Silos, commit.Blocks
	c.Format = func() int { return format }
	first := c.NextCall(t.Context())
	require.Equal(t, first.Client, c.NextCall(t.Context()).Client)

	by, _ := d.ledger.Owner(first.Client)
	require.Zero(t, by)
	format = 3
	second := c.NextCall(t.Context())
	require.NotEqual(t, first.Client, second.Client)

	by, _ = d.ledger.Owner(second.Client)
	require.Equal(t, commit.Silos, by)
	require.Equal(t, second.Client, c.NextCall(t.Context()).Client)

	var ran int
	require.NoError(t, c.Atomic(t.Context(), write(&ran, "v"), nil))
	txnClient := c.txnSeries.Load().client
	require.NotEqual(t, second.Client, txnClient, "clients may ask what became of it")

	by, _ = d.ledger.Owner(txnClient)
	require.Equal(t, commit.Blocks, by)
}
