package ledgers

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/ledgers/bank"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/trace"
)

// world is the state of one simulation.
type world struct {
	*trace.Recorder
	plan      plan.Plan
	kinds     map[string]wire.Kind
	cluster   atomic.Pointer[cluster]
	protocol  *protocol
	restoring sync.Mutex

	faulty context.Context // ends with the faults, the lags and the pauses
	// steps offers each step of a commit to a fault that waits for one. It has no buffer, so an old step never arrives.
	steps chan step

	transactions model.Log[*transaction] // those that have returned
	backups      model.Log[*contents]
}

// Simulate runs one seed with its plan, prints its history and its result, and exits.
func Simulate(t *testing.T, run plan.Run, drawn plan.Plan) {
	if !replay.Exact() { // Go's own runtime stops the clock while a goroutine waits for a mutex, so no point can take time.
		drawn["point-ms"] = 0
	}
	require.NoError(t, tuning.Set(tuningsOf(run.Seed, drawn)))

	replay.Test(t, run.Seed+run.Schedule<<40, func(*testing.T) {
		w := &world{Recorder: trace.NewRecorder(), plan: drawn, kinds: map[string]wire.Kind{}, protocol: newProtocol(), steps: make(chan step)}
		for _, kind := range bank.Grains() {
			w.kinds[kind.Name()] = kind
		}

		w.Note("plan: %v", drawn)
		w.run(run.Point)
		w.Pass()
	})
}

// tuningsOf returns the choice for tuning.Set.
func tuningsOf(seed uint64, p plan.Plan) (choice string) {
	if p.On("tunings") {
		choice = fmt.Sprint("random=", seed)
	}
	choice += fmt.Sprint(" LendTurn=", p.On("lent-turns"))
	if p.On("short-timeouts") {
		choice += " OverFor=1s FollowTime=1s QuietTime=3s TendTime=300ms"
	}
	if p.On("short-locks") {
		choice += " KeepLocksTime=0"
	}

	return choice
}

// longestRun is the simulated time after which a seed counts as hanging.
const longestRun = 5 * time.Minute

// run is the course of a seed: the bootstrap, workloads under faults, and the final checks.
func (w *world) run(favouredPoint string) {
	time.AfterFunc(longestRun, func() { w.Fail("termination", "the seed has not ended after %v of simulated time", longestRun) })

	var endFaults context.CancelFunc
	w.faulty, endFaults = context.WithCancel(context.Background())
	w.WatchPoints(w.faulty, favouredPoint)

	layout := view.Ledgers{Count: w.plan.Value("ledgers"), Replicas: replicasPerLedger, Whole: w.plan.On("whole") && w.plan.On("ledgers")}
	w.bootstrap(layout, emptyLedgers(w, layout))
	if w.plan.On("coins") {
		w.mintCoin()
	}

	w.Note("=== workloads and faults begin")
	replay.Preempt(w.plan.Value("preempt"), 0)
	w.PauseUpTo(w.millis("point-ms"), 0)
	w.cluster.Load().lagging.Store(true)

	loaded, endLoad := context.WithCancel(context.Background())
	load := w.startWorkloads(loaded)
	w.causeFaults()

	w.Note("=== faults end")
	endLoad()
	endFaults()
	w.PauseUpTo(0, 0)
	load.Wait()

	w.check()
}

// settleTime is txnhost.Config.Settle. The default is longer than any outage here.
func (w *world) settleTime() time.Duration {
	if w.plan.On("short-timeouts") {
		return time.Second
	}

	return 0
}

// anyNode returns a silo or a client at which a caller can begin work, or nil.
func (w *world) anyNode() *node {
	c := w.cluster.Load()
	if client := c.client.Load(); client != nil && client.runs() && model.OneIn(3) {
		return client
	}

	return w.anySilo()
}

// anySilo returns a silo that serves, or nil.
func (w *world) anySilo() *node {
	staying := w.cluster.Load().staying()
	if len(staying) == 0 {
		return nil
	}

	return model.Pick(staying...).node
}

// grainKinds returns the sorted names of the kinds of grains.
func (w *world) grainKinds() (names []string) {
	for name, kind := range w.kinds {
		if kind.Grain() != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)

	return names
}

func (w *world) millis(setting string) time.Duration {
	return time.Duration(w.plan.Value(setting)) * time.Millisecond
}

// latency draws the time that one message takes. It is short after the faults.
func (w *world) latency() time.Duration {
	longest := time.Duration(w.plan.Value("latency-us")) * time.Microsecond
	if w.faulty.Err() != nil {
		longest = min(longest, time.Millisecond)
	}

	return model.UpTo(model.Pick(longest/10, longest))
}

// hold sleeps for d, or until the faults end.
func (w *world) hold(d time.Duration) { backoff.Sleep(w.faulty, d) }
