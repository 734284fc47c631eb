package silos

import (
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/trace"
)

const (
	// faultTime is for how long faults may begin, unless the erasures end sooner.
	faultTime = 15 * time.Second
	// patience is how long anything may take when the faults have ended.
	patience = 150 * time.Second
	// requestTimeout bounds a login, a read or a write.
	requestTimeout = 10 * time.Second
	// longestRun is the simulated time after which a seed counts as hanging.
	longestRun = 15 * time.Minute
)

// never is a tick after all others.
const never = math.MaxInt64

// world is the state of one simulation.
type world struct {
	*trace.Recorder
	plan     plan.Plan
	provider *logintest.Provider
	links    links
	faults   faultState

	faulty  context.Context // ends when no more faults are to begin
	erasing atomic.Int64    // counts the erasures that are under way
	purging chan *region    // see overlap.go
	// sharedAt is the tick from which the regions have exchanged their principals, or never.
	sharedAt atomic.Int64

	mu         sync.Mutex
	names      []string  // of the regions whose addresses a starting silo gets
	regions    []*region // those that have started, and were not replaced
	people     []*person
	principals map[string]*principal
	erasures   []*erasure
}

// Simulate runs one seed with its plan, prints its history and its result, and exits. It leaves backups in the temporary directory.
func Simulate(t *testing.T, run plan.Run, drawn plan.Plan) {
	if drawn.On("snapshot-kb") {
		require.NoError(t, tuning.Set(fmt.Sprint("TrailingLogs=2 SnapshotAfter=", drawn.Value("snapshot-kb")<<10)))
	}

	if !replay.Exact() { // Go's own runtime stops the clock while a goroutine waits for a mutex, so no disk or point can take time.
		for _, name := range []string{"sync-us", "crash-at-file", "point-ms", "lag-ms", "overlap-ms"} {
			drawn[name] = 0
		}
	}

	replay.Test(t, run.Seed+run.Schedule<<40, func(t *testing.T) {
		require.NoError(t, os.Chdir(os.TempDir()))
		provider, err := logintest.New(logintest.Config{Issuer: issuer})
		require.NoError(t, err)

		w := &world{Recorder: trace.NewRecorder(), plan: drawn, provider: provider, principals: map[string]*principal{}, purging: make(chan *region)}
		w.Note("plan: %v", drawn)
		w.run(run.Point)
		w.Pass()
	})
}

// run is the course of a seed: the bootstrap, erasures under faults, and the final checks.
func (w *world) run(favouredPoint string) {
	time.AfterFunc(longestRun, func() { w.Fail("termination", "the seed has not ended after %v of simulated time", longestRun) })

	var endFaults context.CancelFunc
	w.faulty, endFaults = context.WithCancel(context.Background())
	w.WatchPoints(w.faulty, favouredPoint)
	w.sharedAt.Store(never)

	erased := []*person{w.newPerson()}
	for range w.plan.Value("erased-people") - 1 {
		erased = append(erased, w.newPerson())
	}

	firstLife, endFirstLife := context.WithCancel(w.faulty)
	defer endFirstLife()

	if w.plan.On("overlap-ms") {
		if len(erased) == 1 {
			erased = append(erased, w.newPerson())
		}
		erased[1].follows = firstLife
	}

	bystander := w.newPerson()
	w.bootstrap()

	w.Note("=== workloads and faults begin")
	w.PauseUpTo(w.millis("point-ms"), w.millis("lag-ms"))
	time.AfterFunc(faultTime, endFaults)

	var lives, others sync.WaitGroup
	lives.Go(func() {
		erased[0].live()
		endFirstLife()
	})
	for _, p := range erased[1:] {
		lives.Go(p.live)
	}
	others.Go(bystander.standBy)
	others.Go(w.changeTopology)
	go func() {
		lives.Wait()
		endFaults()
	}()

	<-w.faulty.Done()
	w.PauseUpTo(0, 0)
	w.awaitCalm(context.Background())

	w.Note("=== faults end")
	overdue := time.AfterFunc(patience, w.failCompletion)
	others.Wait()
	lives.Wait()
	w.checkDisks()

	for _, e := range w.allErasures() { // A restore may have brought data back.
		e.finish()
	}
	overdue.Stop()

	w.checkLogins()
	w.checkStoredData()
	w.checkFinalReads()
	w.checkDisks()
}

// eventually repeats a check until it succeeds. The checker fails if that takes longer than the faults and patience together.
func (w *world) eventually(checker string, check func(context.Context) error) {
	for began := time.Now(); ; time.Sleep(200*time.Millisecond + time.Since(began)/4) {
		isLast := time.Since(began) > faultTime+patience

		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		err := check(ctx)
		cancel()

		if err == nil {
			return
		}
		if isLast {
			w.Fail(checker, "after %v: %v", time.Since(began), err)
		}
	}
}

func (w *world) allRegions() []*region {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.Clone(w.regions)
}

// openRegions returns those to which users are routed.
func (w *world) openRegions() []*region {
	return slices.DeleteFunc(w.allRegions(), func(r *region) bool { return !r.open.Load() })
}

func (w *world) allPeople() []*person {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.Clip(w.people)
}

func (w *world) allErasures() []*erasure {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.Clip(w.erasures)
}

// countOutcome counts an operation for the summary of a search.
func (w *world) countOutcome(operation, outcome string) {
	w.Count(operation + plan.OutcomeSeparator + outcome)
}

func (w *world) millis(setting string) time.Duration {
	return time.Duration(w.plan.Value(setting)) * time.Millisecond
}

func (w *world) micros(setting string) time.Duration {
	return time.Duration(w.plan.Value(setting)) * time.Microsecond
}

// hold sleeps for a random time up to longest. It returns false if the faults end first.
func (w *world) hold(longest time.Duration) bool { return backoff.Sleep(w.faulty, model.UpTo(longest)) }
