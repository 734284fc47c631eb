//go:build inside

package stream

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// earlier reads a record as silos of earlier releases do.
func earlier(t *testing.T, record []byte) (upTo uint64, deliveredAhead map[uint64]bool) {
	deliveredAhead = map[uint64]bool{}
	require.NoError(t, wire.EachField(record, func(f wire.Field) error {
		n, err := f.Uint()
		if f.Number == 1 {
			upTo = n
		} else {
			deliveredAhead[upTo+n] = true
		}

		return err
	}))

	return upTo, deliveredAhead
}

// A partition is delivered while some keys stall for long, and it is handed over again and again. Each event is delivered once
// and in the order of its key, memory and records stay bounded, and no record claims an event that was not delivered.
func TestATrackDeliversEachEventOnce(t *testing.T) {
	t.Parallel()
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		now := time.Now()
		var log []wire.Event
		next := map[string][]uint64{}
		for at := uint64(1000); len(log) < 6000; at += 1 + random.Uint64N(3) {
			e := wire.Event{Position: at, Time: now, Key: strings.Repeat("k", random.IntN(1+random.IntN(12))), Data: make([]byte, random.IntN(300))}
			log, next[e.Key] = append(log, e), append(next[e.Key], at)
		}

		after := func(at uint64) []wire.Event {
			i, _ := slices.BinarySearchFunc(log, at+1, func(e wire.Event, at uint64) int { return int(e.Position) - int(at) })
			return log[i:]
		}

		tracker := newTracker(progress{})
		delivered := map[uint64]bool{}
		wereEvicted := false
		for step := 0; len(delivered) < len(log); step++ {
			require.Less(t, step, 100_000, "seed %d: it is stuck", seed)
			now = now.Add(10 * time.Millisecond)
			for _, e := range after(tracker.readUpTo) {
				if tracker.freeWindowSpace(now) != 0 || random.IntN(20) == 0 {
					break
				}
				tracker.add(e, now)
			}

			for _, key := range slices.Sorted(maps.Keys(tracker.queues)) {
				q := tracker.queues[key]
				if (len(key)+step/500)%5 == 0 {
					continue
				}

				if e, ok := tracker.first(q); ok {
					require.Equal(t, next[key][0], e.Position, "seed %d", seed)
					next[key] = next[key][1:]
					delivered[e.Position] = true
					tracker.pop(q)
					continue
				}

				var some []wire.Event
				upTo := q.last
				for _, e := range after(q.spilledAfter) {
					if e.Key == key && e.Position <= q.last {
						if len(some) == 50 {
							upTo = e.Position - 1
							break
						}
						some = append(some, e)
					}
				}

				tracker.refill(q, some, upTo)
			}

			require.LessOrEqual(t, tracker.windowUsage.events, windowEvents)
			require.LessOrEqual(t, tracker.evictedUsage.bytes, len(tracker.queues)*queueBytes)
			if random.IntN(150) == 0 {
				summary, full := tracker.progress().encode()
				upTo, deliveredAhead := earlier(t, summary)
				for _, e := range log {
					if !delivered[e.Position] && (e.Position <= upTo || deliveredAhead[e.Position]) {
						t.Fatalf("seed %d: an earlier release would skip event %d", seed, e.Position)
					}
				}

				p, err := decodeProgress(summary, full)
				require.NoError(t, err)
				tracker = newTracker(p)
				wereEvicted = wereEvicted || len(p.evicted) > 0
			}
		}

		require.True(t, wereEvicted, "seed %d", seed)
		require.Empty(t, tracker.queues)
		require.Equal(t, []any{usage{}, usage{}, 0}, []any{tracker.windowUsage, tracker.evictedUsage, tracker.keyBytes})

		_, full := tracker.progress().encode()
		require.Nil(t, full, "the second record is removed")
	}
}

// When all keys fail, the partition waits, and its record fits an entry of the ledger.
func TestTheKeysThatAreBehindAreBounded(t *testing.T) {
	t.Parallel()

	tracker := newTracker(progress{})
	now := time.Now()
	for at := uint64(1 << 51); tracker.freeWindowSpace(now) == 0; at++ {
		q := tracker.add(wire.Event{Position: at, Key: fmt.Sprint(at % 100_000)}, now)
		q.attempts = 15
		q.warning = &warning{}
		require.Less(t, len(tracker.queues), 10_000)
	}

	require.Greater(t, len(tracker.queues), windowEvents+500)
	_, full := tracker.progress().encode()
	require.Less(t, len(full), 56<<10)
}

// A silo of an earlier release has gone on from the summary record, and left the full one as it was.
func TestProgressAfterAnEarlierRelease(t *testing.T) {
	t.Parallel()
	_, full := progress{upTo: 90, evicted: map[string]span{"a": {10, 20}, "": {30, 80}}, attemptCounts: map[uint64]int{31: 4}}.encode()
	p, err := decodeProgress(wire.AppendUint(wire.AppendUint(nil, 1, uint(50)), 2, uint(45)), full)
	require.NoError(t, err)
	require.Equal(t, progress{
		upTo: 90, deliveredAhead: map[uint64]bool{95: true}, evicted: map[string]span{"": {50, 80}}, attemptCounts: map[uint64]int{31: 4},
	}, p)
}
