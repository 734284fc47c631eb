package commit

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// away lets the ledger forget all devices, by sweep.
func (c *depot) away(sweep func()) {
	for until := c.now + int64(DeviceTime) + maxClockStep; c.now < until; {
		c.now += maxClockStep
		sweep()
	}
}

func (c *depot) sweepNow() { c.Apply(c.Pos()+1, EncodeEntry(HandIn{Now: c.now})) }

func (c *depot) tombstone(device uint64) Tombstone {
	stored := c.Tombstone(c.owner, device)
	t, err := DecodeTombstone(stored.Append(nil))
	require.NoError(c.t, err)
	return t
}

func TestATombstoneHasTheCountsOfAForgottenDevice(t *testing.T) {
	c := newDepot(t)
	a := c.open(1)
	c.hand(a.add("x"), a.add("y"))
	require.Empty(t, c.states.memory.base, "until a device is forgotten, snapshots are those of earlier releases")

	c.away(c.sweepNow)
	for range minIncarnations { // the device is back, and none of its incarnations is pruned
		c.hand(c.open(1).add("back"))
	}

	got := c.tombstone(1)
	require.Equal(t, []int64{a.last.Opening.Born, 0}, []int64{got.Horizon, got.Unsure})
	require.EqualValues(t, 2, got.Counts()(a.last.Sequence()))
	require.Zero(t, got.Counts()(Sequence{a.last.Opening.Name, wire.NewID(wordsID.Kind(), "other")}))
	require.Less(t, len(got.Append(nil)), 32)

	c.hand(c.open(1).add("one more"))
	pruned := c.tombstone(1).Horizon
	require.Greater(t, pruned, got.Horizon)

	c.away(c.sweepNow)
	got = c.tombstone(1)
	require.Equal(t, pruned, got.Unsure, "a pruned opening leaves no counts")
	require.EqualValues(t, 2, got.Counts()(a.last.Sequence()))
}

func TestALedgerKnowsWhereAnEarlierReleaseHasLeftNoTombstones(t *testing.T) {
	c := newDepot(t)
	byEarlierRelease := func() {
		c.devices.expireInactive(c.now)
		for _, r := range c.devices.expired {
			c.devices.removeReceipts(r.deviceKey, r.incarnations[0])
		}
		c.devices.expired = nil
	}

	for device, sweep := range []func(){byEarlierRelease, c.sweepNow, byEarlierRelease, c.sweepNow} {
		one := c.open(uint64(device + 1)).add("x")
		c.hand(one)
		c.away(sweep)

		for range 2 {
			got := c.tombstone(one.Opening.Device)
			require.Equal(t, device%2 == 0, got.Unsure >= one.Opening.Born)
			require.EqualValues(t, device%2, got.Counts()(one.Sequence()))
			c.now += sweepInterval
			c.sweepNow()
		}
	}
}

func TestATombstoneIsBounded(t *testing.T) {
	c := newDepot(t)
	one := c.open(1).add("x")
	all := []Change{}
	for i := range maxCountsBytes/9 + 1 {
		one.Variable = wire.NewID(wordsID.Kind(), fmt.Sprint(i))
		all = append(all, one)
	}

	c.Apply(1, EncodeEntry(HandIn{Owner: c.owner, Now: c.now, Changes: all}))
	c.away(c.sweepNow)
	require.Equal(t, Tombstone{Horizon: one.Opening.Born, Unsure: one.Opening.Born}, c.tombstone(1))
}
