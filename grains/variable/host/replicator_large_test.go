package host

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// largeWorld has the least limits, so that a state of some megabytes is too large for any message.
func largeWorld(t *testing.T, nodes int) (*world, []*Host) {
	w := newWorld(t, nodes, 1)
	w.limit = 4 * messageOverhead
	return w, w.startAll()
}

// beyond is how many elements swell adds beyond those that fit a message.
const beyond = 40

// swell adds elements to a set until it is larger than a message, and returns how many there are.
func swell(t *testing.T, h *Host, id wire.ID, prefix string) int {
	const size = 12 << 10
	n := h.cfg.RepairLimit/size + beyond
	for i := range n {
		require.NoError(t, h.Mutate(t.Context(), id, add(fmt.Sprintf("%s%04d%s", prefix, i, strings.Repeat("x", size)))))
	}

	return n
}

// holds is how many elements a host has itself.
func holds(h *Host, id wire.ID) (n int) {
	if v := h.table.get(id); v != nil {
		v.use(func(o wire.Object) {
			s, err := crdt.DecodeSet(o.State(), text)
			if err == nil {
				n = s.Len()
			}
		})
	}

	return n
}

// A state that is larger than a message reaches a new replica in chunks, whatever its build. Until all is there the
// replica does not serve it, also when it has a part; what it has when the transfer is cut is not sent again.
func TestALargeStateReachesANewReplica(t *testing.T) {
	t.Parallel()

	w, hosts := largeWorld(t, 3)
	w.keep(0, 1)
	w.synced()
	n := swell(t, hosts[0], theBag, "")
	w.eventually("both replicas have it", func() bool { return holds(hosts[1], theBag) == n })

	// The network loses all chunks but the first ones. Two replicas bring them, and may bring the same.
	// What is left must not fit one message either, or it would come without chunks.
	room := beyond * 3 / 4
	w.mu.Lock()
	w.refused = func(r request) bool {
		if r.op != opSendDelta {
			return false
		}
		room-- // a chunk has one element
		return room < 0
	}
	w.mu.Unlock()

	w.keep(0, 1, 2)
	w.eventually("some of it is there", func() bool { return holds(hosts[2], theBag) > beyond/4 })
	w.partition(2)
	had := holds(hosts[2], theBag)
	require.Less(t, had, n)

	refused(t, hosts[2], theBag)
	w.mu.Lock()
	w.requests[2] = 0
	w.refused = nil
	w.mu.Unlock()

	w.partition()
	w.eventually("the new replica serves", func() bool {
		_, err := at(t, hosts[2], opPrepare, theBag, remove("a"))
		return err == nil
	})

	require.Equal(t, n, holds(hosts[2], theBag))
	w.mu.Lock()
	defer w.mu.Unlock()

	t.Logf("%d elements, %d at the cut, %d requests after it", n, had, w.requests[2])
}

// Replicas that have each more than a message takes become equal, and so does one that a former replica hands over to.
func TestLargeDifferences(t *testing.T) {
	t.Parallel()

	w, hosts := largeWorld(t, 2)
	w.synced()
	w.partition(1)
	n := swell(t, hosts[0], theBag, "a") + swell(t, hosts[1], theBag, "b")
	w.partition()
	w.eventually("both have all", func() bool { return holds(hosts[0], theBag) == n && holds(hosts[1], theBag) == n })
	require.Equal(t, contents(hosts[0], theBag), contents(hosts[1], theBag))
}

func TestAFormerReplicaHandsOverALargeState(t *testing.T) {
	t.Parallel()

	w, hosts := largeWorld(t, 5)
	id, old, stays := w.displaced()
	w.synced()
	w.partition(old)
	n := swell(t, hosts[old], id, "")
	w.keep(0, 1, 2, 3, 4)
	w.partition()
	w.eventually("the others have it", func() bool { return holds(hosts[stays], id) == n && holds(hosts[4], id) == n })
}
