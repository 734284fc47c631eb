package world

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// world is the state of one simulation.
type world struct {
	*history
	plan  plan.Plan
	sites []*site
	main  *site // the first site; the others are linked regions, and run only that workload
	late  *site // a region that starts during the faults, or nil; it joins sites when they end

	faulty context.Context // ends when workloads and faults are to end
	alive  context.Context // ends before the silos shut down
	work   sync.WaitGroup  // the goroutines that end with faulty

	recoveredAt atomic.Int64 // the tick at which the cluster had recovered from the faults

	failures  failures
	rooms     rooms
	inflation *inflation
	bucket    *bucket
	turns     list[register.Turn]
	attempts  list[*callAttempt] // of the Calls of the workload workflows
	backups   list[backup]       // the complete ones
	// diskLostAt is the tick at which a disk was lost for good, or 0. At most one is lost.
	diskLostAt     atomic.Int64
	diskAtRisk     atomic.Bool // a fault has chosen that disk
	survivorChecks list[survivorCheck]
	stalls         list[stall]
	regionLinks    regionLinks
	regions        []*site             // all that the settings of a region name, with the late one
	provider       *logintest.Provider // nil unless the plan has logins
	builds         sync.Map            // the *build of each silo, by its grains.Caller
}

// Simulate runs one seed, prints its history and its result, and exits. It leaves backups in the temporary directory.
func Simulate(t *testing.T, run plan.Run) {
	drawn, err := plan.Draw(run.Seed, run.Overrides)
	require.NoError(t, err)
	require.NoError(t, tuning.Set(tuningsOf(run.Seed, drawn)))
	t.Setenv(faults.Variable, faults.Consent)
	require.NoError(t, faults.Set(faults.Fault(run.Without)))
	if !replay.Exact() { // Go's own runtime stops the clock while a goroutine waits for a mutex, so no disk or point can take time.
		drawn["sync-us"], drawn["stall-disk"], drawn["crash-at-file"] = 0, 0, 0
		drawn["point-ms"] = 0
		drawn["lag-ms"] = 0
	}

	replay.Test(t, run.Seed+run.Schedule<<40, func(*testing.T) {
		require.NoError(t, os.Chdir(os.TempDir()))
		w := &world{history: newHistory(), plan: drawn, bucket: newBucket()}
		w.inflation = newInflation(w)
		w.note("plan: %v", drawn)
		w.run(run.Point)
		w.recorder.Pass()
	})
}

// shortTimeouts lets the long timeouts of package tuning expire within a run.
const shortTimeouts = "ZoneTime=2s UnusedTime=2s TrailTime=6s DeletionTime=1s OverFor=1s FollowTime=1s QuietTime=3s WritersTime=2s"

// tuningsOf returns the choice for tuning.Set.
func tuningsOf(seed uint64, p plan.Plan) string {
	var words []string
	if p.On("tunings") {
		words = append(words, randomTunings(seed, p))
	}

	words = append(words, fmt.Sprint("LendTurn=", p.On("lent-turns")))
	if p.On("following") {
		words = append(words, followingTunings)
	} else if p.On("tunings") { // A random gain would take transactions across silos away from this plan.
		words = append(words, fmt.Sprint("AttractGain=", tuning.Get().AttractGain))
	}

	if p.On("short-timeouts") {
		words = append(words, shortTimeouts)
	}
	if p.On("bulk-catch-up") {
		words = append(words, "BulkCatchUp=1")
	}
	if p.On("snapshot-kb") {
		words = append(words, fmt.Sprint("TrailingLogs=2 SnapshotAfter=", p.Value("snapshot-kb")<<10))
	}

	return strings.Join(words, " ")
}

// randomTunings draws all tunings. A plan with a permanent fault keeps the product's timeout for a ledger's
// leader. The shortest random one is below the latency of a slow link, so every request over that link would time out for as
// long as the fault lasts. The status reports only the links that are too slow for the product's own timeouts.
func randomTunings(seed uint64, p plan.Plan) string {
	choice := fmt.Sprint("random=", seed)
	if p.On("permanent") {
		choice += fmt.Sprint(" AskTime=", tuning.Get().AskTime)
	}
	return choice
}

func (w *world) run(favouredPoint string) {
	var endFaults, endWatches context.CancelFunc
	w.faulty, endFaults = context.WithCancel(context.Background())
	w.alive, endWatches = context.WithCancel(context.Background())
	replay.Preempt(w.plan.Value("preempt"), 0)
	w.compareReplicas()
	w.recorder.WatchPoints(w.faulty, favouredPoint)
	w.bootstrap()
	time.Sleep(time.Duration(w.plan.Value("age-s")) * time.Second)

	w.note("=== workloads and faults begin")
	replay.Preempt(w.plan.Value("preempt"), w.millis("preempt-ms"))
	w.recorder.PauseUpTo(w.millis("point-ms"), w.millis("lag-ms"))
	running := w.startWorkloads()
	time.AfterFunc(w.stretched(time.Duration(w.plan.Value("seconds"))*time.Second), endFaults)
	w.causeFaults()
	w.recorder.PauseUpTo(0, 0)
	replay.Preempt(w.plan.Value("preempt"), 0)

	w.note("=== faults end")
	w.work.Wait()
	if w.late != nil {
		w.eventually("bootstrap", w.late.connect)
		w.sites = w.regions
	}
	time.Sleep(3 * time.Second) // A silo may serve when the last fault ends, and lose its lease a moment later.
	for _, s := range w.sites {
		w.eventually("recovery", s.healthy)
	}
	w.everywhere("recovery", w.probe)
	w.recoveredAt.Store(w.tick())
	for _, load := range running {
		load.check()
	}
	endWatches()
	if w.plan.On("permanent") {
		w.checkPermanentFault()
	}

	w.note("=== the silos shut down")
	for _, s := range w.sites {
		s.shutDown()
	}
	w.checkBackup(running)
	w.checkLeaks()
}

func (w *world) bootstrap() {
	w.main = w.newSite("a", w.plan.Value("silos"))
	w.sites = []*site{w.main}
	if w.plan.On("regions") {
		w.addRegions()
	}

	for _, s := range w.sites {
		s.start()
	}

	for _, s := range w.sites {
		w.eventually("bootstrap", s.allServe)
		w.eventually("bootstrap", s.connect)
	}

	if w.inRegions("revocation") || w.inRegions("region-builds") {
		w.awaitLinks()
	}
	if w.late != nil { // The others may wait for its answer, and would refuse much of the workload meanwhile.
		time.Sleep(upTo(2 * answerTime))
	}
}

// probe makes a transaction and a write at the level All, under keys that no workload uses.
func (w *world) probe(ctx context.Context, c grains.Caller) error {
	return w.probeAt(ctx, c, variable.All)
}

func (w *world) probeAt(ctx context.Context, c grains.Caller, level variable.Level) error {
	key := fmt.Sprint("probe-", w.tick())
	if _, err := app.GetAccount(c, key).Append(ctx, 1, 0); err != nil {
		return err
	}
	return app.Hits.At(c, key).Add(variable.WithLevel(ctx, level), 1)
}

// checkLeaks fails if a goroutine outlives the silos, the clients and the devices.
func (w *world) checkLeaks() {
	time.Sleep(10 * time.Minute)
	replay.Preempt(0, 0)

	for _, goroutine := range strings.Split(stacks(), "\n\n")[1:] {
		ofTheTest := strings.Contains(goroutine, "synctest.Run") || strings.Contains(goroutine, "testingSynctestTest")
		if strings.Contains(goroutine, "synctest bubble") && !ofTheTest {
			w.fail("leaks", "%s", goroutine)
		}
	}
}

func (w *world) millis(setting string) time.Duration {
	return time.Duration(w.plan.Value(setting)) * time.Millisecond
}

func (w *world) micros(setting string) time.Duration {
	return time.Duration(w.plan.Value(setting)) * time.Microsecond
}

func (w *world) stretched(d time.Duration) time.Duration {
	return d * time.Duration(w.plan.Value("stretch"))
}

// hold sleeps for d, and reports false if the faults end first.
func (w *world) hold(d time.Duration) bool { return backoff.Sleep(w.faulty, d) }
