package host

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// refuse has the network lose the requests that a test names.
func (w *world) refuse(which func(r request) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refused = which
}

// counting counts requests by what they ask for. The caller holds mu.
func (w *world) counting(payload []byte) error {
	r, err := decodeRequest(payload)
	if err != nil {
		return err
	}

	w.asked[r.op]++
	if w.refused != nil && w.refused(r) {
		return errors.New("lost")
	}

	return nil
}

// stored gives hosts a counter for each of n keys.
func stored(t testing.TB, n int, hosts ...*Host) {
	one, _, err := kinds()[count.Name].Variable().Lattice.Effect(7, nil, plus(1))
	require.NoError(t, err)

	for _, h := range hosts {
		deltas := make([]Delta, n)
		for i := range deltas {
			deltas[i] = Delta{wire.NewID(count.Name, fmt.Sprintf("key %06d", i)), one}
		}

		require.NoError(t, h.Apply(deltas))
		require.NoError(t, h.Durable(t.Context()))
	}
}

// A new replica fetches many variables with one request.
func TestANewReplicaFetchesInBatches(t *testing.T) {
	t.Parallel()

	const n = 1500
	w := newWorld(t, 4, 1)
	hosts := w.startAll()
	w.keep(0, 1, 2)
	stored(t, n, hosts[:3]...)
	w.synced()
	w.silent(true)

	w.mu.Lock()
	clear(w.asked)
	w.mu.Unlock()

	w.keep(0, 1, 2, 3)
	w.eventually("all is heard", func() bool { return len(hosts[3].placement.Load().placementChanges) == 0 })
	w.silent(false)
	w.synced()
	w.equal(count.Name)

	w.mu.Lock()
	defer w.mu.Unlock()

	t.Logf("%v", w.asked)
	require.Zero(t, w.asked[opSince])
	require.LessOrEqual(t, w.asked[opSinceMany], 3*(n/maxPerRequest+1), "all of them from each of three silos")
}

// A variable whose only replica is new is served as soon as that was heard itself, whatever else is yet to come.
func TestAnOperationWaitsForItsVariableAlone(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 2, 1)
	hosts := w.startAll()
	w.keep(0)
	w.synced()
	w.silent(true)

	var moved []wire.ID
	for i := range 40 {
		id := wire.NewID("test.Lone", fmt.Sprint(i))
		require.NoError(t, hosts[0].Mutate(t.Context(), id, add("a")))
		moved = append(moved, id)
	}

	w.refuse(func(r request) bool { return r.op == opReplicaHashes })
	w.keep(0, 1)

	for _, id := range moved {
		require.NoError(t, hosts[0].Mutate(t.Context(), id, add("b")))
		require.Equal(t, "a b", of(t, hosts[0], id))
	}

	require.Len(t, hosts[1].placement.Load().placementChanges, 1)
	w.refuse(nil)
	w.eventually("all is heard", func() bool { return len(hosts[1].placement.Load().placementChanges) == 0 })
}

// What thousands of variables bring from other replicas does not stand before a write.
func TestAWriteDoesNotWaitForTheBulk(t *testing.T) {
	t.Parallel()

	q := newQueue("")
	const n = 100_000
	for range n {
		require.NoError(t, q.put(&entry{bulk: true}, false))
	}

	write := &entry{}
	require.NoError(t, q.put(write, false))
	batch, _ := q.take(maxBulkBytes)
	require.Same(t, write, batch[0])
	require.Less(t, len(batch), n/10)

	taken := len(batch)
	for taken <= n {
		require.False(t, q.isIdle())
		batch, _ := q.take(maxBulkBytes)
		taken += len(batch)
	}

	require.Equal(t, n+1, taken)
	require.Zero(t, q.bytes)
	q.close(errClosed)
	batch, _ = q.take(maxBulkBytes)
	require.Empty(t, batch)
	require.True(t, q.isIdle())
}

// What a new replica fetches does not come a second time, by the comparisons.
func TestWhatANewReplicaFetchesComesOnce(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 2, 1)
	hosts := w.startAll()
	w.keep(0)

	const each = 1 << 10
	for i := range 300 {
		require.NoError(t, hosts[0].Mutate(t.Context(), wire.NewID("test.Bags", fmt.Sprint(i)), add(strings.Repeat("x", each))))
	}

	w.synced()
	sent := func() int {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.notified
	}

	before := sent()
	w.keep(0, 1)
	w.synced()
	w.equal("test.Bags")
	require.Less(t, sent()-before, 100*each)
}

func TestJoiningABatchTakesAsLongAsWritingIt(t *testing.T) {
	t.Parallel()
	settled := func(writing, byteTakes time.Duration) time.Duration {
		bytes := maxBulkBytes
		for range 100 {
			bytes = nextBulkLimit(bytes, writing, time.Duration(bytes)*byteTakes)
		}
		return time.Duration(bytes) * byteTakes
	}

	for _, byteTakes := range []time.Duration{40, 120} {
		require.InEpsilon(t, bulkJoinTime, settled(0, byteTakes), 0.3)
		require.InEpsilon(t, time.Millisecond, settled(time.Millisecond, byteTakes), 0.3)
		require.Equal(t, maxBulkBytes*byteTakes, settled(10*time.Millisecond, byteTakes), "a slow disk gets full batches")
	}
}
