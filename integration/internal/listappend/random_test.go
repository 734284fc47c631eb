package listappend

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// isolation is what the store of a random history promises.
type isolation int

const (
	strict     isolation = iota // strictly serializable
	serial                      // serializable, with reads of the past
	snapshots                   // the first of two committers wins
	lastWins                    // snapshots, and nobody is refused
	unguarded                   // reads and writes take effect at once, undone or not
	isolations = iota
)

// random makes a history of n transactions on a store in memory.
func random(seed uint64, n int, of isolation) []Txn {
	const processes, hot, full = 12, 5, 24
	r := rand.New(rand.NewPCG(seed, uint64(of)))
	lists := map[string][]int64{}
	var past []map[string][]int64 // snapshots, of a serializable store that reads the past

	generation := [hot]int{}
	key := func() string {
		k := r.IntN(hot)
		name := fmt.Sprint("list-", k, "-", generation[k])
		if len(lists[name]) >= full {
			generation[k]++
		}

		return name
	}

	type running struct {
		*Txn
		left    int
		view    map[string][]int64 // what it sees
		written map[string][]int64 // what it has changed
	}

	var now, element int64
	history := make([]Txn, 0, n)
	var all [processes]*running

	commit := func(t *running) bool {
		for k := range t.written { // somebody else has changed it meanwhile
			if of != lastWins && !slices.Equal(lists[k], t.view[k]) {
				return false
			}
		}

		maps.Copy(lists, t.written)
		return true
	}

	for len(history) < n {
		now++
		p := r.IntN(processes)
		t := all[p]
		if t == nil {
			history = append(history, Txn{ID: int64(len(history) + 1), Process: p, Invoke: now})
			all[p] = &running{Txn: &history[len(history)-1], left: 1 + r.IntN(6), written: map[string][]int64{}}
			continue
		}

		switch of {
		case strict, serial: // all at one moment
			t.view = lists
			if of == serial && r.IntN(4) == 0 && len(past) > 0 {
				t.view = past[max(0, len(past)-1-r.IntN(10))]
				for range t.left {
					k := key()
					t.Steps = append(t.Steps, Step{Key: k, Read: t.view[k]})
				}

				t.left = 0
			}
		case snapshots, lastWins:
			if t.view == nil {
				t.view = maps.Clone(lists)
			}
		}

		for t.left > 0 {
			t.left--
			k := key()
			list, changed := t.written[k]
			if of == unguarded {
				list = lists[k]
			} else if !changed {
				list = t.view[k]
			}

			if r.IntN(2) == 0 {
				t.Steps = append(t.Steps, Step{Key: k, Read: list})
			} else {
				element++
				t.Steps = append(t.Steps, Step{Key: k, Append: element})
				t.written[k] = append(slices.Clip(list), element)

				if of == unguarded {
					lists[k] = t.written[k]
				}
			}

			if of > serial {
				break // others come in between
			}
		}

		if t.left > 0 {
			continue
		}

		all[p] = nil
		t.Outcome, t.Return = Committed, now
		if r.IntN(10) == 0 {
			t.Outcome = Aborted
			if r.IntN(2) == 0 {
				t.Outcome = Unknown
			}
		}

		apply := t.Outcome == Committed || t.Outcome == Unknown && r.IntN(2) == 0
		if of != unguarded && apply && !commit(t) {
			t.Outcome = Aborted
		}
		if of == serial {
			past = append(past, maps.Clone(lists))
		}
	}

	for _, t := range all { // nobody knows what became of them
		if t != nil {
			t.Outcome = Unknown
		}
	}

	return history
}

func classes(all []Anomaly) (names []string) {
	for _, a := range all {
		if !slices.Contains(names, string(a.Class)) {
			names = append(names, string(a.Class))
		}
	}

	return names
}

// What a store promises is never said to be broken, and what it does not promise is found to be.
func TestRandomHistories(t *testing.T) {
	t.Parallel()

	const seeds = 40
	found := make([]map[string]int, isolations)
	for of := range isolation(isolations) {
		found[of] = map[string]int{}
		for seed := range uint64(seeds) {
			all, err := Check(random(seed, 300, of))
			require.NoError(t, err)

			for _, class := range classes(all) {
				found[of][class]++
				switch {
				case of == strict, of == serial && !strings.HasSuffix(class, Realtime) && !strings.HasSuffix(class, Process) && class != string(Lost),
					of == snapshots && !strings.HasPrefix(class, string(G2)):
					require.Fail(t, "a false alarm", "store %d, seed %d: %v", of, seed, all)
				}
			}
		}
	}

	require.NotEmpty(t, found[serial][string(GSingle+Realtime)])
	require.Greater(t, found[snapshots][string(G2)], seeds/2)
	require.Equal(t, seeds, found[lastWins][string(Lost)])
	require.Equal(t, seeds, found[unguarded][string(G1a)])
}

func BenchmarkCheck(b *testing.B) {
	for _, n := range []int{50_000, 500_000} {
		history := random(1, n, strict)
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if all, err := Check(history); err != nil || len(all) > 0 {
					b.Fatal(all, err)
				}
			}
		})
	}
}
