package device

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// connectAll takes all devices offline, and makes each a peer of all others.
func (w *world) connectAll() {
	for _, d := range w.devices {
		w.disconnect(d)
		for _, other := range w.devices {
			w.connectPair(d, other)
		}
	}
}

func (w *world) tickAll() {
	for _, d := range w.devices {
		d.Tick()
		w.act(d)
	}
}

// meshStep is step among devices that are mostly offline, and peers for long enough to make trees.
func (w *world) meshStep() {
	d, other := pick(w.r, w.devices), pick(w.r, w.devices)
	switch n, all := w.r.IntN(100), w.due(); {
	case n < 5:
		w.change(d)
	case n < 15:
		d.Tick()
		w.act(d)
	case n < 18:
		w.say("%s meets %s", d.name, other.name)
		w.connectPair(d, other)
	case n < 30:
		w.step()
	case len(all) > 0:
		pick(w.r, all)()
	}
}

// mesh is five devices that are offline and peers of each other.
type mesh struct{ *world }

func newMesh(t *testing.T, m mutation) mesh {
	t.Parallel()
	m.mesh = 5
	w := mesh{newWorld(2, &plain()[3], m)}
	w.deliver()
	return w
}

// deliver lets all arrive, hop by hop and without a tick, and returns how many changes peers have sent.
func (w mesh) deliver() (changes int) {
	for busy := true; busy; {
		busy = false
		var hop [][][]byte
		for _, l := range w.wires {
			hop = append(hop, l.queue)
			l.queue = nil
		}

		for i, l := range w.wires {
			for ; len(hop[i]) > 0; w.act(l.to) {
				m := must(DecodeMessage(shift(&hop[i])))
				busy = true
				if m.Share != nil {
					changes += len(m.Share.Changes)
				}

				ok(l.to.Receive(l.id, m))
			}
		}
	}

	return changes
}

// write has some devices make a change at the same time, and returns how many changes are sent in the next ticks.
func (w mesh) write(ticks int, writers ...*simDevice) int {
	for _, d := range writers {
		w.change(d)
		w.denied = 0
		w.sync(d)
	}

	changes := w.deliver()
	for range ticks {
		w.tickAll()
		changes += w.deliver()
	}

	return changes
}

// counts returns how many changes each device has.
func (w mesh) counts() (all []int) {
	for _, d := range w.devices {
		all = append(all, d.Count())
	}
	return all
}

func TestAChangeReachesEachPeerOnce(t *testing.T) {
	w := newMesh(t, mutation{})
	require.Greater(t, w.write(1, w.devices[0]), 4, "the first floods")
	w.write(2*holdBackTicks, w.devices[0])
	require.Equal(t, 4, w.write(2*holdBackTicks, w.devices[0]))

	for range 2 {
		w.write(2*holdBackTicks, w.devices...)
	}

	require.Equal(t, 5*4, w.write(2*holdBackTicks, w.devices...))
	require.Equal(t, slices.Repeat([]int{18}, 5), w.counts())
	w.finish()
}

func TestPeersOfAnOlderBuildAreSentAllAtOnce(t *testing.T) {
	w := newMesh(t, mutation{noTrees: true})
	first := w.write(2*holdBackTicks, w.devices[0])
	require.Greater(t, first, 4)
	require.Equal(t, first, w.write(0, w.devices[0]))
}

func TestTreesAreMended(t *testing.T) {
	t.Parallel()
	for _, noticed := range []bool{true, false} {
		t.Run(fmt.Sprint("the broken link is noticed: ", noticed), func(t *testing.T) {
			w := newMesh(t, mutation{})
			a, e := w.devices[0], w.devices[4]
			for range 2 {
				w.write(2*holdBackTicks, a)
			}

			ticks := holdBackTicks
			if noticed {
				w.disconnectPair(a, e)
				w.act(e)
				ticks = 0
			}

			w.wires = slices.DeleteFunc(w.wires, func(l *simWire) bool { return l.from == a && l.to == e || l.from == e && l.to == a })
			w.write(ticks, a)
			require.Equal(t, slices.Repeat([]int{3}, 5), w.counts())

			for range 2 {
				w.write(2*holdBackTicks, a)
			}

			require.Equal(t, 4, w.write(0, a))
			require.Equal(t, slices.Repeat([]int{6}, 5), w.counts())
		})
	}
}
