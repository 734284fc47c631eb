package commit

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
)

// The depot replaces its ledger by a snapshot now and then.
func TestUsageFollowsDevicesAndReceipts(t *testing.T) {
	c := newDepot(t)
	has := func(devices, receipts int64) {
		t.Helper()
		usage, all := c.Usage(c.owner)
		require.Equal(t, Usage{devices, devices*DeviceSize + receipts*ReceiptSize(wordsID)}, usage)
		require.Equal(t, usage.Bytes, all)
	}

	c.hand(c.open(1).add("one"))
	has(1, 1)

	for range 6 * minIncarnations {
		c.hand(c.open(2).add("more"))
	}

	has(2, 1+minIncarnations)
	last := c.open(3)
	for until := c.now + int64(DeviceTime) + maxClockStep; c.now <= until; c.now += maxClockStep / 2 {
		c.hand(last.make(crdt.SetOp[string]{}))
	}

	has(1, 1)
	require.False(t, c.HasDevice(c.owner, 1))
	require.True(t, c.HasDevice(c.owner, 3))
}

// register gives an owner numbers, each with an outcome.
func (r *rig) register(o Owner, numbers int) {
	for range numbers {
		r.do(Decision{Attempt: attempt(r.one(Register{Owner: o}).Client, 1, 1)})
	}
}

func TestACrowdPushesOutOnlyItsOwnNumbers(t *testing.T) {
	t.Parallel()

	r := newRig(Config{Clients: 256})
	r.register(Blocks, 10)
	r.register(OwnerOf("ada"), 4)

	for range 20 {
		r.register(OwnerOf("bob"), 50)
		for _, c := range r.Excess(r.Ledger, KeptForOwner) {
			r.do(c)
		}
	}

	require.Equal(t, 192, r.outcomes.clients.len())
	for n := range uint64(14) {
		require.Equal(t, Committed, r.one(Inquire{ID: ID{n + 1, 1}}).Code)
	}
}

func TestACrowdPushesOutOnlyItsOwnOutcomes(t *testing.T) {
	t.Parallel()

	r := newRig(Config{})
	r.register(OwnerOf("ada"), 2)
	r.register(Silos, 10)
	r.register(OwnerOf("bob"), 100)
	excess := r.Excess(r.Ledger, 5*outcomeCost)
	require.Len(t, excess, 95)
	require.Equal(t, Confirm{Client: 13, UpTo: 1}, excess[0])

	surplus := r.Surplus(r.Pos(), 64, 1<<20)
	require.Len(t, surplus, 112-48)
	require.Equal(t, Confirm{Client: 3, UpTo: 1}, surplus[0])
	require.NotContains(t, surplus, Confirm{Client: 1, UpTo: 1})
}

func TestAQuestionFarAheadDisplaces(t *testing.T) {
	t.Parallel()

	r := newRig(Config{Window: 8})
	r.register(Blocks, 1)
	require.False(t, r.Displaces(ID{1, 8}))
	require.True(t, r.Displaces(ID{1, 9}))
	require.Equal(t, Aborted, r.one(Inquire{ID: ID{1, 9}}).Code)
	require.Equal(t, Forgotten, r.one(Inquire{ID: ID{1, 1}}).Code)
}
