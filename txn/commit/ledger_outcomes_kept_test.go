package commit

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// An external call may call grains that begin transactions of their own. It has had an effect if one of those has committed. Once
// the call has been reported as aborted, none of them commits any more.
func TestPartsOfCalls(t *testing.T) {
	t.Parallel()
	const past = 1 << 16
	r := newRig(Config{})
	r.do(Register{Owner: OwnerOf("client")}, Register{Owner: Silos})
	seq := uint64(0)
	part := func(call ID, n uint32) Result {
		seq++
		d := write(attempt(2, seq, 1), key("x"), Attempt{}, "v")
		d.Reads[0].Version, _, _ = r.Get(key("x"))
		d.Call = Attempt{ID: call, N: n}
		return r.one(d)
	}

	call := ID{1, 5}
	require.Equal(t, Committed, part(call, past-1).Code)
	require.Equal(t, Aborted, r.one(Inquire{ID: call, N: 1}).Code, "the call's own transaction, by its coordinator")
	require.Equal(t, Result{Code: Committed, Attempt: Attempt{ID: call, N: 1}}, r.one(Inquire{ID: call}))
	require.Equal(t, Committed, part(call, past-1).Code, "it goes on")
	require.Equal(t, Committed, r.one(write(attempt(1, 5, 2), key("own"), Attempt{}, "v")).Code)
	require.True(t, r.one(Inquire{ID: call}).HasReply)

	asked := ID{1, 6}
	require.Equal(t, Aborted, r.one(Inquire{ID: asked}).Code)
	require.Equal(t, Result{Code: Refused, Attempt: Attempt{ID: asked, N: past - 1}}, part(asked, past-1))
	b := NewBlock(ID{2, seq}, Timestamp{})
	_, err := b.Submit(nil, false)
	require.NoError(t, err)
	require.ErrorIs(t, b.Resolved(Result{Code: Refused, Attempt: Attempt{ID: asked, N: past - 1}}).Err, ErrCallOver)

	retried := ID{1, 7}
	require.EqualValues(t, past, r.one(Inquire{ID: retried, Past: past}).Attempt.N)
	require.Equal(t, Refused, part(retried, past-1).Code, "of the execution before")
	require.Equal(t, Committed, part(retried, 2*past-1).Code)
	require.Equal(t, Committed, r.one(Inquire{ID: retried, Past: past}).Code, "it is not executed a third time")
	again := r.one(Inquire{ID: retried, N: 1, Past: past})
	require.Equal(t, Aborted, again.Code, "unless that does no harm")
	require.EqualValues(t, 2*past, again.Attempt.N)

	committed := ID{1, 8}
	require.EqualValues(t, past, r.one(Inquire{ID: committed, Past: past}).Attempt.N)
	require.Equal(t, Committed, r.one(Decision{Attempt: Attempt{ID: committed, N: past + 1}}).Code)
	require.Equal(t, Refused, part(committed, past-1).Code, "of the execution before")
	require.Equal(t, Committed, part(committed, 2*past-1).Code)

	r.do(End{Client: 1})
	require.Equal(t, Committed, part(ID{1, 9}, past-1).Code, "nobody will ask")
	restored := newRig(Config{})
	r.do(Register{Owner: OwnerOf("client")})
	part(ID{3, 1}, past-1)
	require.NoError(t, restored.Restore(bytes.NewReader(snapshotBytes(t, r.Ledger))))
	require.Equal(t, snapshotBytes(t, r.Ledger), snapshotBytes(t, restored.Ledger))
	restored.at = restored.Pos()
	require.Equal(t, Committed, restored.one(Inquire{ID: ID{3, 1}}).Code)
}

// A client's replies take too much, after one of its calls was called aborted. Replies go, from the lowest sequences on,
// and nothing else does: the call may still run.
func TestRepliesGoAndOutcomesStay(t *testing.T) {
	t.Parallel()

	r := newRig(Config{KeptBytes: 250})
	r.do(Register{Owner: OwnerOf("client")}, Register{Owner: Silos})
	require.Equal(t, Aborted, r.one(Inquire{ID: ID{1, 1}}).Code)

	for seq := uint64(2); seq <= 20; seq++ {
		require.Equal(t, Committed, r.one(Decision{Attempt: attempt(1, seq, 1), Reply: make([]byte, 100), HasReply: true}).Code)
	}

	part := Decision{Attempt: attempt(2, 1, 1), Call: attempt(1, 1, 1<<16-1)}
	require.Equal(t, Refused, r.one(part).Code, "it commits after it was called aborted")

	for seq := uint64(2); seq <= 20; seq++ {
		got := r.one(Inquire{ID: ID{1, seq}})
		require.Equal(t, Committed, got.Code)
		require.Equal(t, seq > 18, got.HasReply, "of %d", seq)
	}
}

// What is remembered is counted as a ledger counts it that begins with a snapshot.
func TestWhatIsRememberedIsCounted(t *testing.T) {
	t.Parallel()
	for _, owner := range []Owner{{}, Silos} {
		whatIsRemembered(t, owner)
	}
}

func whatIsRemembered(t *testing.T, owner Owner) {
	r := newRig(Config{Window: 20, KeptBytes: 100, Clients: 4})
	to := newRig(Config{Window: 20, KeptBytes: 100, Clients: 4})
	for i := range 2000 {
		client := 1 + rand.Uint64N(10)
		seq := 1 + rand.Uint64N(60)
		n := 1 + rand.Uint32N(3)
		d := write(attempt(client, seq, n), key("x"), Attempt{}, "v")
		if rand.IntN(4) > 0 {
			d.Reads[0].Version, _, _ = r.Get(key("x"))
		}

		c := []Command{
			d, d, d, Register{Owner: owner}, Inquire{ID: ID{client, seq}, N: n}, Inquire{ID: ID{client, seq}}, Confirm{client, seq}, End{client},
		}[rand.IntN(8)]
		r.do(c)

		if i > 1000 { // a replica that began with a snapshot does the same
			to.at = r.at - 1
			to.do(c)
		}

		if i == 1000 {
			require.NoError(t, to.Restore(bytes.NewReader(snapshotBytes(t, r.Ledger))))
		}
	}

	require.Equal(t, snapshotBytes(t, r.Ledger), snapshotBytes(t, to.Ledger))
	require.NoError(t, to.Restore(bytes.NewReader(snapshotBytes(t, r.Ledger))))
	require.Equal(t, to.Remembered(), r.Remembered())

	for client := range uint64(2000) {
		r.do(End{client})
	}

	require.Zero(t, r.Remembered())
}

// The clients that have been idle longest are forgotten first, and no recently active client is. Their outcomes are dropped
// first, and then their numbers.
func TestSurplusOfQuietClients(t *testing.T) {
	t.Parallel()

	const many = 1000
	r := newRig(Config{})
	for client := range uint64(100) {
		r.do(Register{}, Decision{Attempt: attempt(client+1, 1, 1), Reply: make([]byte, 1000), HasReply: true})
	}

	each := r.Remembered() / 100
	require.Empty(t, r.Surplus(r.Pos(), 100, 100*each))
	require.Len(t, r.Surplus(r.Pos(), 80, 100*each), 40, "those of 60 stay")
	require.Empty(t, r.Surplus(50, 50, 100*each))
	require.Empty(t, r.Surplus(50, many, 60*each))

	since := r.Pos() - 20
	forget := r.Surplus(since, many, 40*each)
	require.InDelta(t, 53, len(forget), 1, "30 stay of 80")
	require.Equal(t, Confirm{Client: 1, UpTo: 1}, forget[0])

	for _, c := range forget {
		require.Equal(t, Done, r.one(c).Code)
	}

	require.Empty(t, r.Surplus(since, many, 40*each))
	require.Equal(t, Committed, r.one(Decision{Attempt: attempt(1, 2, 1)}).Code, "the number is still good")

	forget = r.Surplus(r.Pos(), many, 80*clientCost)
	require.IsType(t, Confirm{}, forget[0])
	require.IsType(t, End{}, forget[len(forget)-1])

	for _, c := range forget {
		require.Equal(t, Done, r.one(c).Code)
	}

	require.Equal(t, 60*clientCost, r.Remembered())
}

// The ledger would step through all sequences in between, and never end.
func TestSequencesThatAreFarApartCostNothing(t *testing.T) {
	t.Parallel()

	const far = 1 << 55
	r := newRig(Config{})
	r.do(Register{})

	for _, seq := range []uint64{1, far} {
		require.Equal(t, Committed, r.one(Decision{Attempt: attempt(1, seq, 1)}).Code)
	}

	r.do(Confirm{Client: 1, UpTo: far})
	require.Equal(t, clientCost, r.Remembered())
}
