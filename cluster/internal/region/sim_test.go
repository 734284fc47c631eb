package region

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/causal"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const stormTime = 15 * time.Second

// storm runs three regions through cuts, crashes, erasures and a restore. It loses one in two seeds of three, and drops a family in
// every other. Most logs overflow. It counts what has happened.
func (w *world) storm() (happened map[string]int, _ error) {
	happened = map[string]int{}
	random := w.Rand()
	sometime := func(f func()) { w.After(time.Duration(random.Int64N(int64(stormTime))), f) }
	w.doubt, w.readEvery, w.logLimit = 0.03, 3, []uint64{2000, 4000, 8000, 1 << 20}[random.IntN(4)]
	w.sender.FrameBytes, w.bandwidth = 700, []int{0, 10_000, 100_000}[random.IntN(3)]

	w.onApplied = func(c *cluster) {
		if r := c.leader.Region(); r.Stage.Pieces() > uint64(20+len(w.writers)) || r.LogBytes > w.logLimit+500 {
			w.t.Fatalf("%s keeps too much: %+v", c.name, r)
		}
	}

	w.three()
	restored, victim := w.all[random.IntN(3)], w.all[random.IntN(3)]
	if w.Seed()%3 == 0 {
		victim = &cluster{lost: true}
	}

	lose := func() {
		if !victim.lost && w.Now() < stormTime {
			happened["losses"]++
			victim.lose()
		}
	}

	w.After(stormTime/3, func() { sometime(lose) })
	w.onImport = func(_ *cluster, batch commit.Import) {
		switch p := batch.Piece; {
		case p == nil:
		case p.Last:
			happened["transfers"]++
		case p.Number == 0 && p.Transfer.Done != commit.Tag{}:
			happened["resumed transfers"]++
		case p.Number == 1 && batch.From.Name == victim.name && !victim.lost && w.Now() < stormTime && random.IntN(2) == 0:
			happened["senders lost in a transfer"]++
			w.After(0, lose)
		}
	}

	whenUp := func(c *cluster, f func()) func() {
		return func() {
			if c.isUp() && w.Now() < stormTime {
				f()
			}
		}
	}

	for _, c := range w.all {
		for range 25 {
			sometime(whenUp(c, func() { c.writeLate(setNames[random.IntN(2)], setNames[2+random.IntN(3)]) }))
		}

		sometime(whenUp(c, c.restoreFollower))
		sometime(whenUp(c, c.restoreFollower))
		sometime(whenUp(c, func() { // the next start is from a snapshot
			c.catchUp(c.follower)
			c.disk = c.copyDisk(false)
		}))
	}

	eraser := w.all[random.IntN(3)]
	sometime(whenUp(eraser, func() {
		eraser.erase(setNames[3])
		eraser.do(commit.Erase{Grain: untouched, Variable: true})
		eraser.do(commit.Purge{Ask: true})
	}))

	if c := w.all[random.IntN(3)]; w.Seed()%2 == 0 {
		sometime(whenUp(c, func() {
			happened["drops"]++
			c.do(commit.SetRegion{Cluster: c.id, Drop: []string{notes.Kind()}})
		}))
	}

	w.After(time.Duration(random.Int64N(int64(stormTime/2))), whenUp(restored, func() {
		backup := restored.copyDisk(true)
		transactions := len(w.writers)
		w.After(time.Duration(random.Int64N(int64(stormTime/2))), func() {
			if !restored.lost {
				happened["restores"]++
				restored.doubtTransactions(transactions)
				restored.replace(backup, restored.name+"-2")
			}
		})
	}))

	w.Disturb(stormTime, sim.Faults{Partition: 3 * time.Second, OneWay: 2 * time.Second, Crash: 4 * time.Second, Lasting: 1500 * ms})
	w.RunFor(stormTime)
	w.Calm()
	w.doubt = 0

	for _, c := range w.all {
		if victim.name != "" && victim.lost && c != victim {
			c.do(commit.SetOther{Name: victim.name, Removed: true})
		}
	}

	if err := w.rest(); err != nil {
		return happened, err
	}

	for n, removed := range w.removals {
		if w.history.Blocks[n].Outcome != causal.Aborted {
			happened["removals"] += len(removed)
		}
	}

	if err := w.checkEndedOrigins(); err != nil {
		return happened, err
	}

	happened["reads"] = len(w.history.Reads)
	return happened, nil
}

func lossy(loss float64) sim.Config[packet] {
	c := ocean
	c.Loss = loss
	c.Duplicate = 0.01
	return c
}

// SIM_SEEDS=2000 runs more.
func TestHistoriesAreCausalAndAtomic(t *testing.T) {
	t.Parallel()

	var mu sync.Mutex
	all := map[string]int{}
	t.Run("all", func(t *testing.T) {
		sim.Run(t, 48, lossy(0.02), func(t *testing.T, s *sim.Sim[packet]) {
			happened, err := newWorld(t, s).storm()
			require.NoError(t, err)
			mu.Lock()
			defer mu.Unlock()

			for what, n := range happened {
				all[what] += n
			}
		})
	})

	t.Log(all)
	if len(sim.Seeds(t, 48)) >= 48 {
		require.Len(t, all, 8, "each kind of event must have happened")
	}
}

func TestTheCheckerGoesRed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		switchOff func(*world)
		want      error
	}{
		"the ledger does not ask what a batch builds on": {func(w *world) {
			w.tamper = func(batch *commit.Import) { batch.After = nil }
		}, causal.ErrOrder},
		"a batch is not in the order of the log": {func(w *world) {
			w.tamper = func(batch *commit.Import) { // its first entry comes later, or through another link
				batch.After = nil
				batch.Entries = batch.Entries[min(1, len(batch.Entries)/2):]
			}
		}, causal.ErrOrder},
		"an entry is applied in two parts": {func(w *world) {
			var late []commit.GlobalChange
			w.tamper = func(batch *commit.Import) {
				for i, e := range batch.Entries {
					half := len(e.Changes) / 2
					batch.Entries[i].Changes = slices.Concat(late, e.Changes[:half])
					late = e.Changes[half:]
				}
			}
		}, causal.ErrPart},
		"a delta becomes a deletion": {func(w *world) {
			w.tamper = func(batch *commit.Import) {
				for _, e := range batch.Entries {
					if i := slices.IndexFunc(e.Changes, func(c commit.GlobalChange) bool { return c.Variable == setID(setNames[4]) }); i >= 0 {
						e.Changes[i] = commit.DeletionOf(e.Changes[i].Variable)
					}
				}
			}
		}, causal.ErrInvented},
		"a joining region does not wait for what it is told of": {func(w *world) {
			w.bendFacts = func(f *Facts) {
				for i := range f.Links {
					f.Links[i].Has = nil
				}
			}
		}, errTooEarly},
		"reads are not validated": {func(w *world) { w.readsBlind = true }, causal.ErrPart},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(100) {
				w := newWorld(t, sim.New(seed, lossy(0.1)))
				c.switchOff(w)
				if _, err := w.storm(); errors.Is(err, c.want) {
					return
				}
			}

			t.Fatal("no seed has shown it")
		})
	}
}

func TestASeedGivesOneHistory(t *testing.T) {
	t.Parallel()
	run := func() string {
		w := newWorld(t, sim.New(7, lossy(0.02)))
		_, err := w.storm()
		return fmt.Sprint(err, w.Now(), w.all[0].leader.Hash(), w.all[1].leader.Hash())
	}
	require.Equal(t, run(), run())
}
