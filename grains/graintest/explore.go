package graintest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Fault is a set of the faults that [Explore] injects: [Kills], [Cuts], [Delays], [Pauses], [Partitions], [Drops], [Shutdowns] and
// [LostReplies].
type Fault uint8

const (
	// Kills: a silo crashes, and restarts with the data that it had stored.
	Kills Fault = 1 << iota
	// Cuts: two silos cannot reach each other for a while.
	Cuts
	// Delays: messages between two silos take up to half a second for a while.
	Delays
	// Pauses: a silo is paused for a while, and its messages arrive late.
	Pauses
	// Partitions: a silo cannot reach any other silo for a while.
	Partitions
	// Drops: messages from one silo to another are lost for a while, in one direction.
	Drops
	// Shutdowns: a silo shuts down gracefully, as in a deployment, and starts again.
	Shutdowns
	// LostReplies: calls of the client or of a silo run, but their replies are lost, so they return grains.ErrUnknown. It happens
	// about once a second, alongside the other faults, and also with one silo.
	LostReplies

	// AllFaults is the set of the first six faults. Its value is fixed, so that a seed keeps producing the same faults. Add
	// Shutdowns and LostReplies to it.
	AllFaults = Kills | Cuts | Delays | Pauses | Partitions | Drops
)

// Explore runs a program once per seed, each time on a new cluster under random faults. It fails the test at the first seed after
// which the invariant, the function that checks the cluster's final state, returns an error.
//
//	func TestMoneyStays(t *testing.T) {
//		const faults = graintest.AllFaults | graintest.Shutdowns | graintest.LostReplies
//		graintest.Explore(t, graintest.Config{Silos: 3, Grains: bank.Grains()}, 100, faults,
//			func(ctx context.Context, c *graintest.Cluster, r *rand.Rand) {
//				… // transfers, some of which fail
//			},
//			func(ctx context.Context, c *graintest.Cluster) error {
//				… // reads all accounts, and returns an error if the sum is wrong
//			})
//	}
//
// program runs while the faults happen, so its calls may fail, as they may in production. How it handles such failures is part of
// what is tested. It should make its random decisions with r. ctx ends after ten minutes. After program has returned, all silos
// are up and can reach each other again, and invariant is called. Time is simulated: see testing/synctest.
//
// Transactions take no simulated time on the leader of their ledger, so no fault would occur between two of them. Odd seeds
// therefore ignore //grain:place ledger, the directive that runs grains on that leader.
//
// Faults and decisions are derived from a seed. The error reports the seed, and lists the faults. Set GRAINTEST_SEED to that
// number to run only this seed, a hundred times: Go decides the order of goroutines, so a single run may pass. After a panic, a
// leaked goroutine or a timeout of go test, the stack traces show the seed as the goroutine label GRAINTEST_SEED.
//
// Under "go tool martinelli test", a seed also decides the order of goroutines, so a failure replays exactly. Silos then
// have slow disks, and one that is killed loses unsynced writes. The whole test runs once per seed, each time in a new process,
// so code after Explore sees the effects of only one seed.
//
// Faults begin within a second of simulated time, so let program take some seconds. All faults except LostReplies need at
// least two silos. A run without any fault does not fail, but go test -v and martinelli test report it.
func Explore(t *testing.T, config Config, seeds int, faults Fault,
	program func(ctx context.Context, c *Cluster, r *rand.Rand), invariant func(ctx context.Context, c *Cluster) error) {
	t.Helper()

	e := exploration{config, faults, program, invariant}
	if request := os.Getenv(replay.SeedVariable); request != "" {
		e.runForCommand(t, request, seeds)
		return
	}

	runSeeds := make([]uint64, seeds)
	for i := range runSeeds {
		runSeeds[i] = uint64(i)
	}

	if text := os.Getenv(seedVariable); text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("GRAINTEST_SEED is %q: it must be a number, as in the error of graintest.Explore", text)
		}

		runSeeds = make([]uint64, 100)
		for i := range runSeeds {
			runSeeds[i] = seed
		}
	}

	if f := e.search(t, runSeeds); f != nil {
		f.fail(t)
	}
}

// seedVariable is the environment variable that selects one seed under go test.
const seedVariable = "GRAINTEST_SEED"

// exploration holds the arguments of Explore.
type exploration struct {
	config    Config
	faults    Fault
	program   func(ctx context.Context, c *Cluster, r *rand.Rand)
	invariant func(ctx context.Context, c *Cluster) error
}

// failedSeed is a seed that has failed, with the faults that happened.
type failedSeed struct {
	seed    uint64
	err     error
	history []string
	log     string // the cluster's log
}

// fail prints the cluster's log, and fails the test. The cluster cannot print it, because it has stopped by now.
func (f failedSeed) fail(t *testing.T) {
	t.Helper()

	_, _ = io.WriteString(t.Output(), f.log)
	t.Fatal(f.text(t))
}

func (f failedSeed) text(t *testing.T) string {
	text := fmt.Sprintf("with seed %d: %v\n%s", f.seed, f.err, strings.Join(f.history, "\n"))
	if slices.ContainsFunc(f.history, func(line string) bool { return strings.Contains(line, repliesTo) }) {
		text += "\nA call whose reply is lost has run, but returns grains.ErrUnknown. If the program repeats such calls, it must use txn.Retry."
	}

	if os.Getenv(replay.SeedVariable) != "" { // martinelli test prints its own command
		return text
	}
	return fmt.Sprintf("%s\nTo try it again, run this in the folder of the package: GRAINTEST_SEED=%d go test -run '%s'", text, f.seed, runPattern(t.Name()))
}

// runPattern returns the value of -run that selects only the named test. It is safe between a shell's single quotes.
func runPattern(name string) string {
	escape := strings.NewReplacer("/", "$/^", "'", `\x27`)

	return "^" + escape.Replace(regexp.QuoteMeta(name)) + "$"
}

func (e exploration) search(t *testing.T, seeds []uint64) (found *failedSeed) {
	for _, seed := range seeds {
		// All goroutines of the run inherit the label. Stack traces show it if the process ends without a report.
		label := pprof.Labels(seedVariable, strconv.FormatUint(seed, 10))
		pprof.Do(t.Context(), label, func(context.Context) {
			synctest.Test(t, func(inner *testing.T) { found = e.runSeed(inner, t, seed, nil) })
		})

		if found != nil || t.Failed() {
			return found
		}
	}
	return nil
}

// recoveryTime is the wait between the last fault and the check of the invariant. It is longer than a lease, because a silo may
// be serving when the last fault ends, and lose its lease a moment later.
const recoveryTime = 3 * time.Second

// programTimeout limits the duration of a program, in simulated time.
const programTimeout = 10 * time.Minute

// runSeed runs one seed in the synctest bubble of t. The assertions of the program and the invariant use outer, the test that has
// called Explore.
func (e exploration) runSeed(t, outer *testing.T, seed uint64, disks *disks) *failedSeed {
	failedBefore := outer.Failed()

	e.config.Seed = seed
	if seed%2 == 1 {
		e.config.Grains = slices.Clone(e.config.Grains)
		for i, k := range e.config.Grains {
			e.config.Grains[i] = wire.Spread(k) // removes the effect of //grain:place ledger
		}
	}
	c := startOn(t, e.config, silo.NewNetwork(), nil, disks)
	ctx, cancel := context.WithTimeout(t.Context(), programTimeout)
	defer cancel()
	d := &faultInjector{Cluster: c, r: rand.New(rand.NewPCG(seed, 1)), kinds: e.faults, start: time.Now()}

	failure := func(err error) *failedSeed {
		return &failedSeed{seed: seed, err: err, history: d.history, log: c.log.text()}
	}

	returned := false
	defer func() {
		if outer.Failed() && !failedBefore {
			t.Fail() // so that the cluster prints its log
		}

		switch {
		case t.Failed(): // by an assertion, or because the cluster has not recovered
			t.Log(failure(errors.New("the test has failed")).text(t))
		case !returned && !outer.Skipped(): // a panic under synctest discards the test's own output
			f := failure(errors.New("the run was aborted"))
			fmt.Fprintln(os.Stderr, f.log+f.text(t))
		}
	}()

	stop := make(chan struct{})
	var injectors sync.WaitGroup
	injectors.Go(func() { d.run(stop) })
	if e.faults&LostReplies != 0 {
		injectors.Go(func() { d.loseReplies(rand.New(rand.NewPCG(seed, 3)), stop) })
	}
	func() {
		defer injectors.Wait()
		defer close(stop) // also if the program ends the test
		e.program(ctx, c, rand.New(rand.NewPCG(seed, 2)))
	}()
	timeoutErr := ctx.Err()

	if e.faults != 0 && len(d.history) == 0 {
		reportNoFaults(t, seed)
	}

	time.Sleep(recoveryTime)
	c.Settle()
	err := e.invariant(t.Context(), c)
	returned = true

	if err != nil {
		return failure(errors.Join(err, timeoutErr))
	}
	if timeoutErr != nil {
		return failure(fmt.Errorf("the program did not end within %v", programTimeout))
	}
	return nil
}

// reportNoFaults warns of a run that has tested less than it seems to.
func reportNoFaults(t *testing.T, seed uint64) {
	message := fmt.Sprintf("with seed %d, %s", seed, replay.NoFaults)
	if os.Getenv(replay.SeedVariable) == "" {
		t.Log(message)
		return
	}

	fmt.Println(message) // The log of a test that passes would not reach martinelli test.
}

// faultInjector causes random faults in one cluster, on goroutines of its own, and records them.
type faultInjector struct {
	*Cluster
	r     *rand.Rand
	kinds Fault
	start time.Time

	historyMu sync.Mutex
	history   []string
}

func (d *faultInjector) record(format string, args ...any) {
	d.historyMu.Lock()
	defer d.historyMu.Unlock()

	d.history = append(d.history, fmt.Sprintf("%9v  %s", time.Since(d.start).Round(time.Millisecond), fmt.Sprintf(format, args...)))
}

// run injects one fault after another until stop is closed, and leaves the cluster healthy.
func (d *faultInjector) run(stop <-chan struct{}) {
	var enabled []Fault
	for f := Kills; f <= Shutdowns; f <<= 1 {
		if d.kinds&f != 0 {
			enabled = append(enabled, f)
		}
	}

	sleep := func(limit time.Duration) (stopped bool) { return sleepUpTo(d.r, limit, stop) }
	if len(enabled) == 0 || len(d.silos) < 2 {
		return
	}

	for stopped := sleep(time.Second); !stopped; stopped = sleep(3 * time.Second) {
		i := d.r.IntN(len(d.silos))
		j := (i + 1 + d.r.IntN(len(d.silos)-1)) % len(d.silos)
		endFault := func() {
			d.record("the fault ends")
			d.Heal()
		}

		switch enabled[d.r.IntN(len(enabled))] {
		case Kills:
			d.record("silo %d dies", i)
			d.Kill(i)
			endFault = func() {
				d.record("silo %d starts again", i)
				d.Restart(i)
			}
		case Cuts:
			d.record("silos %d and %d cannot reach each other", i, j)
			d.network.Cut(d.addr(i), d.addr(j))
		case Delays:
			delay := time.Duration(d.r.Int64N(int64(500 * time.Millisecond)))
			d.record("messages from silo %d to silo %d take %v", i, j, delay.Round(time.Millisecond))
			d.Delay(i, j, delay)
		case Pauses:
			d.record("silo %d is paused", i)
			d.Pause(i)
		case Partitions:
			d.record("silo %d is partitioned from all others", i)
			d.Partition(i)
		case Drops:
			d.record("messages from silo %d to silo %d are lost", i, j)
			d.Drop(i, j)
		case Shutdowns:
			d.shutDown(i)
			endFault = func() {
				d.record("silo %d starts again", i)
				d.Restart(i)
			}
		}

		sleep(5 * time.Second)
		endFault()
	}
}

// shutDown stops a silo gracefully. An incomplete handover of its data to the other silos is not a failure, because the silo
// returns with its data.
func (d *faultInjector) shutDown(i int) {
	d.record("silo %d shuts down", i)

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	err := d.Stop(ctx, i)
	if err != nil {
		d.record("the shutdown of silo %d returns: %v", i, err)
	}
}

// sleepUpTo sleeps for a random time of up to limit, and reports whether stop has interrupted the sleep.
func sleepUpTo(r *rand.Rand, limit time.Duration, stop <-chan struct{}) (stopped bool) {
	select {
	case <-stop:
		return true
	case <-time.After(time.Duration(r.Int64N(int64(limit)))):
		return false
	}
}
