package device

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAWriteFromTheFutureIsNotHandedBack(t *testing.T) {
	t.Parallel()

	w := newWorld(2, &plain()[6], mutation{})
	phone, laptop, restore := w.devices[0], w.devices[1], w.backUp()
	w.disconnect(phone)
	phone.skew = int64(time.Hour)
	w.do(phone, action{id: 0})
	w.runUntilIdle()
	w.do(laptop, action{id: 1})
	w.runUntilIdle()
	w.now += int64(2 * time.Hour)
	restore(false)
	w.runUntilIdle()
	require.Equal(t, winner(1, true), w.atSilo().winners)
	require.EqualValues(t, 0b1, refusedIDs(phone))
}

// The phone hears the answer when the timestamp of its write has passed, or never.
func TestAWriteFromTheFutureIsNotHandedBackIfItsAnswerWasLost(t *testing.T) {
	t.Parallel()
	for _, hearsLater := range []bool{false, true} {
		w := newWorld(2, &plain()[6], mutation{})
		phone, laptop, restore := w.devices[0], w.devices[1], w.backUp()
		w.reliable = true
		phone.skew = int64(time.Hour)
		w.do(phone, action{id: 0})
		w.sync(phone)

		s := phone.session
		for s.inFlight == nil {
			w.hear(s)
		}

		w.push(s)
		w.sync(phone)
		w.restart(phone)
		all := w.devices
		w.devices = all[1:]
		w.runUntilIdle()
		w.do(laptop, action{id: 1})
		w.runUntilIdle()
		w.devices = all
		w.now = w.now + int64(2*time.Hour)

		if hearsLater {
			w.runUntilIdle()
			w.restart(phone)
		}

		restore(false)
		w.runUntilIdle()
		require.Equal(t, winner(1, true), w.atSilo().winners)
		require.EqualValues(t, 0b1, refusedIDs(phone))
	}
}

// The phone has no contact until the timestamp of its write has passed. It may hear the answer from its peer, or from a silo.
func TestAWriteFromTheFutureIsNotHandedBackIfAPeerHandedItIn(t *testing.T) {
	t.Parallel()
	const unnoticed = "never, and its clock is changed only while it is closed"
	for _, hears := range []string{"never", "from the peer", "from a silo", unnoticed} {
		t.Run(hears, func(t *testing.T) {
			w := newWorld(2, &plain()[6], mutation{})
			phone, laptop, restore := w.devices[0], w.devices[1], w.backUp()
			all := w.devices
			exchange := func() {
				w.devices = all
				w.connectPair(phone, laptop)

				for range 2 * holdBackTicks {
					for due := w.due(); len(due) > 0; due = w.due() {
						due[0]()
					}
					w.tickAll()
				}

				w.disconnectPair(phone, laptop)
				w.devices = all[1:]
			}

			w.disconnect(phone)
			w.disconnect(laptop)
			w.reliable, w.peers, phone.config.Peers, phone.skew = true, true, true, int64(time.Hour)

			if hears == unnoticed {
				w.sync(phone)
				w.restart(phone)
			}

			w.do(phone, action{id: 0})
			exchange()
			w.runUntilIdle()
			require.Equal(t, winner(0, true), w.atSilo().winners)

			w.now += int64(time.Minute)
			w.do(laptop, action{id: 1})
			w.runUntilIdle()

			if hears == "from the peer" {
				exchange()
				require.Zero(t, phone.Count())
			}

			w.devices = all
			w.now = w.now + int64(2*time.Hour)
			if hears == unnoticed {
				w.sync(phone)
				phone.skew = 0
				w.restart(phone)
			}

			if hears == "from a silo" {
				w.runUntilIdle()
				w.restart(phone)
			}

			restore(false)
			w.runUntilIdle()
			require.Equal(t, winner(1, true), w.atSilo().winners)
			require.EqualValues(t, 0b1, refusedIDs(phone))
		})
	}
}

// Both clocks are ahead, so the peer confirms the timestamp. The phone's is set right while it is closed. The timestamp has not
// passed at the restore.
func TestAWriteThatIsStillInTheFutureIsNotHandedBack(t *testing.T) {
	t.Parallel()

	w := newWorld(2, &plain()[6], mutation{})
	phone, laptop, restore := w.devices[0], w.devices[1], w.backUp()
	all := w.devices
	w.reliable = true
	w.peers = true

	for _, d := range []*simDevice{phone, laptop} {
		w.disconnect(d)
		w.sync(d)
		d.config.Peers = true
		d.skew = int64(time.Hour)
		w.restart(d)
	}

	w.do(phone, action{id: 0})
	w.connectPair(phone, laptop)

	for range 2 * holdBackTicks {
		for due := w.due(); len(due) > 0; due = w.due() {
			due[0]()
		}
		w.tickAll()
	}

	w.disconnectPair(phone, laptop)
	laptop.vars.byID[w.id].log[0].notBefore = 0 // an earlier release does not wait for the timestamp
	w.devices = all[1:]
	w.runUntilIdle()
	require.Equal(t, winner(0, true), w.atSilo().winners)

	w.now += int64(time.Minute)
	w.do(laptop, action{id: 1})
	w.runUntilIdle()
	w.devices = all
	w.now = w.now + int64(10*time.Minute)
	w.sync(phone)
	phone.skew = 0
	w.restart(phone)
	restore(false)
	w.runUntilIdle()
	require.Equal(t, winner(1, true), w.atSilo().winners)
	require.EqualValues(t, 0b1, refusedIDs(phone))
}

// Both clocks are ahead, and the phone's is set right while it is closed. It stays offline until the timestamp has passed, so it
// never learns that the timestamp was wrong. The laptop pushes the write, and has it from the phone or through a tablet.
func TestAWriteThatAPeerHasConfirmedWaitsForItsDate(t *testing.T) {
	t.Parallel()

	type outcome struct {
		before, after map[int]int // the winners at the silo before the restore, and after it
		refused       uint64
	}

	play := func(skew time.Duration, relayed, grouped bool, f faults) (o outcome) {
		w := newWorld(3, &plain()[6], mutation{groups: grouped, faults: f})
		phone, laptop, tablet, restore := w.devices[0], w.devices[1], w.devices[2], w.backUp()
		all := w.devices
		w.reliable = true
		w.peers = true

		for _, d := range all {
			w.disconnect(d)
			w.sync(d)
			d.config.Peers = true

			if d != laptop || !relayed {
				d.skew = int64(skew)
			}

			w.restart(d)
		}

		exchange := func(a, b *simDevice) {
			w.connectPair(a, b)
			for range 2 * holdBackTicks {
				for due := w.due(); len(due) > 0; due = w.due() {
					due[0]()
				}
				w.tickAll()
			}

			w.disconnectPair(a, b)
			w.sync(b)
			w.restart(b)
		}

		if g := phone.NewGroup(); grouped {
			w.collect(phone, g, 0, 1)
			w.storeGroup(phone, must(phone.MakeGroup(g)))
		} else {
			w.do(phone, action{id: 0})
		}

		if relayed {
			exchange(phone, tablet)
			exchange(tablet, laptop)
		} else {
			exchange(phone, laptop)
		}

		w.devices = all[1:2]
		w.runUntilIdle()
		if skew > time.Hour {
			require.Empty(t, w.atSilo().winners)
			require.Zero(t, laptop.Count())
			w.devices = all[:2]
			w.runUntilIdle()
			return outcome{before: w.atSilo().winners, refused: uint64(refusedIDs(phone))}
		}

		if !f.earlyTimestamps.On() {
			require.Empty(t, w.atSilo().winners)
			require.Contains(t, laptop.Why(), reasonFutureTimestamp)
			w.now += int64(skew)
			w.runUntilIdle()
			require.Equal(t, winner(0, true), w.atSilo().winners)
		}

		w.now += int64(time.Minute)
		w.do(laptop, action{id: 1})
		w.runUntilIdle()
		o.before = w.atSilo().winners
		w.devices = all[:2]
		w.now = w.now + int64(2*skew)
		w.sync(phone)
		phone.skew = 0
		w.restart(phone)
		restore(false)
		w.runUntilIdle()
		o.after, o.refused = w.atSilo().winners, uint64(refusedIDs(phone))

		return o
	}

	right := outcome{before: winner(1, true), after: winner(1, true)}
	refused := outcome{refused: 0b1}
	for _, relayed := range []bool{false, true} {
		for _, grouped := range []bool{false, true} {
			require.Equal(t, right, play(time.Hour, relayed, grouped, faults{}), "relayed %v, grouped %v", relayed, grouped)
			require.Equal(t, refused, play(24*time.Hour, relayed, grouped, faults{}), "relayed %v, grouped %v", relayed, grouped)
		}
	}

	if unchecked := (faults{earlyTimestamps: true}); unchecked.earlyTimestamps.On() {
		require.Equal(t, winner(0, true), play(time.Hour, false, false, unchecked).after)
	}
}

// exchange lets two peers send each other all that they have.
func (w *world) exchange(a, b *simDevice) {
	w.connectPair(a, b)
	for range 2 * holdBackTicks {
		for due := w.due(); len(due) > 0; due = w.due() {
			due[0]()
		}
		w.tickAll()
	}

	w.disconnectPair(a, b)
}

// bothAhead returns a world in which an offline phone has given a write to a laptop. Both clocks are an hour ahead.
func bothAhead(oldLaptop bool) (w *world, restore func(fromCopy bool)) {
	w = newWorld(3, &plain()[6], mutation{})
	phone, laptop, restore := w.devices[0], w.devices[1], w.backUp()
	w.reliable = true
	w.peers = true

	if oldLaptop {
		w.oldPeer = laptop
	}

	for _, d := range []*simDevice{phone, laptop} {
		w.disconnect(d)
		w.sync(d)
		d.skew = int64(time.Hour)
		w.restart(d)
	}

	w.do(phone, action{id: 0})
	w.exchange(phone, laptop)
	return w, restore
}

// The laptop pushes the write at once. The phone's clock is set right while it is closed, and it stays offline until the timestamp
// has passed.
func TestAWriteThatAnOldPeerHasConfirmedIsNotHandedBack(t *testing.T) {
	t.Parallel()

	w, restore := bothAhead(true)
	phone := w.devices[0]
	laptop := w.devices[1]
	all := w.devices
	laptop.vars.byID[w.id].log[0].notBefore = 0 // release 811117a does not read the timestamp
	w.devices = all[1:]
	w.runUntilIdle()
	require.Equal(t, winner(0, true), w.atSilo().winners)

	w.now += int64(time.Minute)
	w.do(laptop, action{id: 1})
	w.runUntilIdle()
	w.devices = all
	w.now = w.now + int64(2*time.Hour)
	w.sync(phone)
	phone.skew = 0
	w.restart(phone)
	restore(false)
	w.runUntilIdle()
	require.Equal(t, winner(1, true), w.atSilo().winners)
	require.EqualValues(t, 0b1, refusedIDs(phone))
}

// The phone pushes its write, and a tablet replaces it. The laptop still has the write, and reaches the restored cluster
// before the phone.
func TestAPeerDoesNotResubmitAWriteFromTheFutureAfterARestore(t *testing.T) {
	t.Parallel()

	w, restore := bothAhead(false)
	phone := w.devices[0]
	laptop := w.devices[1]
	tablet := w.devices[2]
	all := w.devices
	w.devices = []*simDevice{phone, tablet}
	w.runUntilIdle()
	w.now += int64(time.Minute)
	w.do(tablet, action{id: 1})
	w.runUntilIdle()
	require.Len(t, laptop.vars.byID[w.id].log, 1)

	w.now += int64(2 * time.Hour)
	restore(false)
	w.devices = all[1:]
	w.runUntilIdle()
	w.devices = all
	w.runUntilIdle()
	require.Equal(t, winner(1, true), w.atSilo().winners)
	require.EqualValues(t, 0b1, refusedIDs(phone))
}

// The author goes online while its write waits at a peer.
func TestAWriteStopsWaitingForItsDateWhenItsAuthorHandsItIn(t *testing.T) {
	t.Parallel()

	w := newWorld(2, &plain()[6], mutation{})
	phone := w.devices[0]
	laptop := w.devices[1]
	all := w.devices
	w.reliable = true
	w.peers = true

	for _, d := range []*simDevice{phone, laptop} {
		w.disconnect(d)
		w.sync(d)
		d.skew = int64(time.Hour)
		w.restart(d)
	}

	w.do(phone, action{id: 0})
	w.connectPair(phone, laptop)
	w.devices = all[1:]
	w.runUntilIdle()
	require.Contains(t, laptop.Why(), reasonFutureTimestamp)

	w.devices = all
	w.runUntilIdle()
	require.Equal(t, winner(0, true), w.atSilo().winners)
	require.Zero(t, laptop.Count())
	require.Empty(t, laptop.Why())
}

// Neither device can check its clock, but the two agree.
func TestAWriteThatWentToAPeerDuringAnOutageIsHandedBack(t *testing.T) {
	t.Parallel()

	w := newWorld(2, &plain()[6], mutation{})
	phone, laptop, restore := w.devices[0], w.devices[1], w.backUp()
	w.reliable = true
	w.peers = true
	w.now = w.now + int64(time.Hour)

	for _, d := range []*simDevice{phone, laptop} {
		w.sync(d)
		w.restart(d)
	}

	w.do(phone, action{id: 0})
	w.connectPair(phone, laptop)

	for range 2 * holdBackTicks {
		for due := w.due(); len(due) > 0; due = w.due() {
			due[0]()
		}
		w.tickAll()
	}

	require.Len(t, laptop.vars.byID[w.id].log, 1)
	restore(false)
	w.runUntilIdle()
	require.Equal(t, winner(0, true), w.atSilo().winners)
	require.Zero(t, refusedIDs(phone))
}

// undatable is a type that cannot say what timestamps a change has.
type undatable struct{ wire.NamingLattice }

func (l undatable) EffectAs(a crdt.Actor, own, op []byte, n *crdt.Naming) ([]byte, []byte, error) {
	if n.Writer == 0 && n.Became == nil {
		return nil, nil, errors.New("it cannot")
	}
	return l.NamingLattice.EffectAs(a, own, op, n)
}

func TestAChangeWhoseDateCannotBeCheckedIsNotHandedBack(t *testing.T) {
	t.Parallel()

	w, d, restore := afterBackup(&plain()[6], nil, []action{{id: 0}})
	v := d.vars.byID[w.id]
	v.lattice = undatable{v.lattice}
	restore(false)
	w.runUntilIdle()
	require.Zero(t, w.applied)
	require.EqualValues(t, 0b1, refusedIDs(d))
}
