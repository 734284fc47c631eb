package device

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// absenceEnd is a device without a session. Its copy has its own change 0, and change 1 of another device.
func absenceEnd() (w *world, d *simDevice, restore func(bool)) {
	w = newWorld(2, &plain()[3], mutation{})
	w.reliable, d, restore = true, w.devices[0], w.backUp()
	w.do(d, action{id: 0})
	w.do(w.devices[1], action{id: 1})
	w.runUntilIdle()
	w.disconnect(d)

	return w, d, restore
}

// reopen restarts a device whose records are all durable.
func (w *world) reopen(d *simDevice) {
	w.act(d)
	w.sync(d)
	w.restart(d)
}

func TestLeftoversAreNotForAnotherPrincipal(t *testing.T) {
	t.Parallel()
	for name, become := range map[string]func(*world, *simDevice, Welcome){
		"after a mismatch": func(_ *world, d *simDevice, other Welcome) {
			require.Error(t, d.Connect(other))
			d.StartOver()
		},
		"at the next contact": func(w *world, d *simDevice, other Welcome) {
			d.StartOver()
			w.reopen(d)
			require.EqualValues(t, 0b11, leftoverIDs(d))
			require.NoError(t, d.Connect(other))
			d.Disconnect()
		},
		"under an earlier release": func(w *world, d *simDevice, other Welcome) {
			d.StartOver()
			d.meta.cluster, d.meta.principal = other.Cluster, other.Principal
			d.meta.store()
			w.reopen(d)
		},
	} {
		w, d, _ := absenceEnd()
		w.do(d, action{id: 2})
		become(w, d, Welcome{Cluster: w.cluster, Principal: "another", Now: w.now}) // without a Verdict
		require.Empty(t, d.leftovers.leftovers, name)
		require.EqualValues(t, 0b100, refusedIDs(d), name)
	}
}

func TestLeftoversShowNoCopyThatIsTooOld(t *testing.T) {
	t.Parallel()
	const keep = time.Hour
	w, d, _ := absenceEnd()
	w.now += int64(keep * 3 / 4)
	d.StartOver()
	w.reopen(d)
	d.config.Keep = keep
	require.EqualValues(t, 0b11, leftoverIDs(d))
	w.now += int64(keep / 2)
	require.Empty(t, d.Leftovers())

	w, d, _ = absenceEnd()
	d.config.Keep = keep
	w.now += int64(2 * keep)
	d.StartOver()
	require.EqualValues(t, 0b01, leftoverIDs(d), "only its own change")
}

func TestARevocationDeletesLeftovers(t *testing.T) {
	t.Parallel()
	for reason, want := range map[string]ids{"not yours": 0, ErrDropped.Error(): 0b11} {
		w, d, restore := absenceEnd()
		restore(false)
		d.StartOver()
		w.connect(d)
		denied := &Fetched{Number: d.fetcher.last, Problems: []Problem{{Variable: w.id, Denied: true, Reason: reason}}}
		require.NoError(t, d.Receive(Silo, Message{Fetched: denied}))
		require.Equal(t, want, leftoverIDs(d), reason)
	}
}

func TestStartOverKeepsWhatWasNotHandedBackYet(t *testing.T) {
	t.Parallel()

	w, d, restore := afterBackup(&plain()[3], nil, nil)
	d.Release(w.id)
	w.do(d, action{id: 0})
	w.runUntilIdle()
	restore(false)
	require.Error(t, w.sendHello(d, 400))

	w.resubmit(d)
	require.NoError(t, w.sendHello(d, 400)) // it gets a mark of the new cluster, and no further
	d.Disconnect()
	d.StartOver()
	w.runUntilIdle()
	require.Equal(t, []ids{0, 0b1}, []ids{w.applied, leftoverIDs(d)})
}

func TestADeviceThatIsAheadRefusesPeersAfterARestart(t *testing.T) {
	t.Parallel()

	w, d, restore := absenceEnd()
	restore(true)
	require.Error(t, w.sendHello(d, 400))

	hears := func() error {
		w.reopen(d)
		d.Meet(1)
		defer d.Part(1)
		return d.Receive(1, Message{Release: []wire.ID{w.id}})
	}
	require.ErrorAs(t, hears(), new(*Mismatch))

	w.lostEpoch = 0 // the silos run from the right directories again
	require.NoError(t, w.sendHello(d, 400))
	d.Disconnect()
	require.NoError(t, hears())
	w.lostEpoch = w.epoch
	require.Error(t, w.sendHello(d, 400))

	d.StartOver()
	require.NoError(t, hears())
}
