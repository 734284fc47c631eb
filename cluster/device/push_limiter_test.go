package device

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyBurstsWaitForTheTick(t *testing.T) {
	var p pushLimiter
	var made, sent uint64

	// tick makes changes, each of which could be pushed before the next, and counts the pushes.
	tick := func(changes int) (pushes int) {
		p.tick(made)
		for i := 0; ; i++ {
			if sent < made && p.allows(sent+1, made) {
				sent = made
				p.pushes = p.pushes + 1
				pushes = pushes + 1
			}

			if i == changes {
				return pushes
			}

			made++
		}
	}
	require.Equal(t, 3, tick(3))
	require.Equal(t, immediatePushes, tick(20))
	require.Equal(t, 1, tick(20))
	require.Equal(t, 3, tick(2*fullBatchChanges), "large ones do not wait")

	tick(1)
	require.Equal(t, 2, tick(2), "the burst is over")

	tick(20)
	require.False(t, p.allows(sent+1, made))
	p.urgentUpTo = made
	require.True(t, p.allows(sent+1, made))
}

func TestHandInsGiveWay(t *testing.T) {
	w, add := calmWorld(t)
	d := w.devices[0]
	d.GiveWay(true)
	// applied lets the silo answer, and reports whether it has a change.
	applied := func(change int) bool {
		for range 2 * retryTicks {
			for all := w.due(); len(all) > 0; all = w.due() {
				all[0]()
			}
			d.Tick()
			w.act(d)
		}
		return w.applied.known(change)
	}
	offline := add(d)
	w.connect(d)
	require.True(t, applied(offline), "it is older than the session")

	hurried := add(d)
	require.False(t, applied(hurried))
	d.Hurry()
	require.True(t, applied(hurried))

	last := add(d)
	require.False(t, applied(last))
	d.GiveWay(false)
	require.True(t, applied(last))
}

func TestAMachineIsIdleWhenNothingWaitsForATick(t *testing.T) {
	w, add := calmWorld(t)
	d := w.devices[0]
	drain := func() {
		for all := w.due(); len(all) > 0; all = w.due() {
			all[0]()
		}
	}
	w.connect(d)
	drain()
	require.True(t, d.Idle())

	add(d)
	require.False(t, d.Idle(), "a push may stall")
	drain()
	require.Zero(t, d.Count())
	require.False(t, d.Idle(), "the push counts until the next tick")
	d.Tick()
	require.True(t, d.Idle())

	d.pusher.postpone(d.vars.byID[w.id], "")
	require.False(t, d.Idle(), "a variable is to be tried again")
	for range retryTicks {
		d.Tick()
	}
	require.True(t, d.Idle())

	w.connectPair(d, w.devices[1])
	require.False(t, d.Idle(), "trees need ticks")
}
