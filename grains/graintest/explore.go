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
	// Kills: a silo dies, and comes back with what it had stored.
	Kills Fault = 1 << iota
	// Cuts: a silo and another do not reach each other for a while.
	Cuts
	// Delays: messages between two silos take up to half a second for a while.
	Delays
	// Pauses: a silo stands still for a while, and its messages arrive late.
	Pauses
	// Partitions: a silo reaches no other silo for a while.
	Partitions
	// Drops: messages from one silo to another are lost for a while, in one direction.
	Drops
	// Shutdowns: a silo shuts down gracefully, as in a deployment, and starts again.
	Shutdowns
	// LostReplies: calls of the client or of a silo run, but their replies are lost, so they return grains.ErrUnknown. It happens
	// about once a second, beside the other faults, and also with one silo.
	LostReplies

	// AllFaults are the first six. Its value is fixed, so that seeds keep their faults. Add Shutdowns and LostReplies to it.
	AllFaults = Kills | Cuts | Delays | Pauses | Partitions | Drops
)

// Explore runs a program once per seed, each time on a new cluster under random faults. It fails the test at the first seed after
// which the invariant does not hold.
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
// Program runs while the faults happen. So its calls may fail, as they may in production: what it does then is a part of
// what is tried. It takes its decisions from r. Ctx ends after ten minutes. When it has returned, all silos are up and reach
// each other again, and invariant is called. Time is simulated: see testing/synctest.
//
// Blocks take no simulated time where their ledger leads, so no fault would come between two of them. Odd seeds therefore
// ignore //grain:place ledger.
//
// Faults and decisions follow from a seed. The error names it, and lists the faults. Set GRAINTEST_SEED to that number to
// try it alone, a hundred times: which goroutine is first is up to Go, so one run may go well. After a panic, a leaked
// goroutine or a timeout of go test, the stack traces show the seed as the goroutine label GRAINTEST_SEED.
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

	tries := make([]uint64, seeds)
	for i := range tries {
		tries[i] = uint64(i)
	}

	if text := os.Getenv(seedVariable); text != "" {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("GRAINTEST_SEED is %q: it must be a number, as in the error of graintest.Explore", text)
		}

		tries = make([]uint64, 100)
		for i := range tries {
			tries[i] = seed
		}
	}

	if f := e.search(t, tries); f != nil {
		f.fail(t)
	}
}

// seedVariable is the environment variable that selects one seed under go test.
const seedVariable = "GRAINTEST_SEED"

// exploration is what Explore was asked for.
type exploration struct {
	config    Config
	faults    Fault
	program   func(ctx context.Context, c *Cluster, r *rand.Rand)
	invariant func(ctx context.Context, c *Cluster) error
}

// finding is a seed that has failed, with the faults that happened.
type finding struct {
	seed    uint64
	err     error
	history []string
	log     string // of the cluster
}

// fail prints the cluster's log, and fails the test. The cluster cannot print it, because it has stopped by now.
func (f finding) fail(t *testing.T) {
	t.Helper()

	_, _ = io.WriteString(t.Output(), f.log)
	t.Fatal(f.text(t))
}

func (f finding) text(t *testing.T) string {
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

func (e exploration) search(t *testing.T, seeds []uint64) (found *finding) {
	for _, seed := range seeds {
		// All goroutines of the run inherit the label. Stack traces show it if the process ends without a report.
		label := pprof.Labels(seedVariable, strconv.FormatUint(seed, 10))
		pprof.Do(t.Context(), label, func(context.Context) {
			synctest.Test(t, func(inner *testing.T) { found = e.try(inner, t, seed, nil) })
		})

		if found != nil || t.Failed() {
			return found
		}
	}
	return nil
}

// aftermath is the wait between the last fault and the check of the invariant. It is longer than a lease: a silo may serve
// when the last fault ends, and lose its lease a moment later.
const aftermath = 3 * time.Second

// tryWithin bounds a program, by the simulated clock.
const tryWithin = 10 * time.Minute

// try runs one seed in the synctest bubble of t. The assertions of the program and the invariant use outer, the test that has
// called Explore.
func (e exploration) try(t, outer *testing.T, seed uint64, disks *disks) *finding {
	failedBefore := outer.Failed()

	e.config.Seed = seed
	if seed%2 == 1 {
		e.config.Grains = slices.Clone(e.config.Grains)
		for i, k := range e.config.Grains {
			e.config.Grains[i] = wire.Spread(k)
		}
	}
	c := startOn(t, e.config, silo.NewNetwork(), nil, disks)
	ctx, cancel := context.WithTimeout(t.Context(), tryWithin)
	defer cancel()
	d := &faultInjector{Cluster: c, r: rand.New(rand.NewPCG(seed, 1)), kinds: e.faults, began: time.Now()}

	failure := func(err error) *finding {
		return &finding{seed: seed, err: err, history: d.history, log: c.log.text()}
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
	var disturbing sync.WaitGroup
	disturbing.Go(func() { d.run(stop) })
	if e.faults&LostReplies != 0 {
		disturbing.Go(func() { d.loseReplies(rand.New(rand.NewPCG(seed, 3)), stop) })
	}
	func() {
		defer disturbing.Wait()
		defer close(stop) // also where the program ends the test
		e.program(ctx, c, rand.New(rand.NewPCG(seed, 2)))
	}()
	late := ctx.Err()

	if e.faults != 0 && len(d.history) == 0 {
		reportNoFaults(t, seed)
	}

	time.Sleep(aftermath)
	c.Settle()
	err := e.invariant(t.Context(), c)
	returned = true

	if err != nil {
		return failure(errors.Join(err, late))
	}
	if late != nil {
		return failure(fmt.Errorf("the program did not end within %v", tryWithin))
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
	began time.Time

	noting  sync.Mutex
	history []string
}

func (d *faultInjector) note(format string, args ...any) {
	d.noting.Lock()
	defer d.noting.Unlock()

	d.history = append(d.history, fmt.Sprintf("%9v  %s", time.Since(d.began).Round(time.Millisecond), fmt.Sprintf(format, args...)))
}

// run lets one fault happen after the other, and leaves the cluster whole.
func (d *faultInjector) run(stop <-chan struct{}) {
	var all []Fault
	for f := Kills; f <= Shutdowns; f <<= 1 {
		if d.kinds&f != 0 {
			all = append(all, f)
		}
	}

	pause := func(most time.Duration) (over bool) { return sleepUpTo(d.r, most, stop) }
	if len(all) == 0 || len(d.silos) < 2 {
		return
	}

	for over := pause(time.Second); !over; over = pause(3 * time.Second) {
		i := d.r.IntN(len(d.silos))
		j := (i + 1 + d.r.IntN(len(d.silos)-1)) % len(d.silos)
		end := func() {
			d.note("the fault ends")
			d.Heal()
		}

		switch all[d.r.IntN(len(all))] {
		case Kills:
			d.note("silo %d dies", i)
			d.Kill(i)
			end = func() {
				d.note("silo %d starts again", i)
				d.Restart(i)
			}
		case Cuts:
			d.note("silos %d and %d lose each other", i, j)
			d.network.Cut(d.addr(i), d.addr(j))
		case Delays:
			delay := time.Duration(d.r.Int64N(int64(500 * time.Millisecond)))
			d.note("messages from silo %d to silo %d take %v", i, j, delay.Round(time.Millisecond))
			d.Delay(i, j, delay)
		case Pauses:
			d.note("silo %d stands still", i)
			d.Pause(i)
		case Partitions:
			d.note("silo %d loses all others", i)
			d.Partition(i)
		case Drops:
			d.note("messages from silo %d to silo %d are lost", i, j)
			d.Drop(i, j)
		case Shutdowns:
			d.shutDown(i)
			end = func() {
				d.note("silo %d starts again", i)
				d.Restart(i)
			}
		}

		pause(5 * time.Second)
		end()
	}
}

// shutDown stops a silo gracefully. An incomplete handover is no failure, because the silo returns with its data.
func (d *faultInjector) shutDown(i int) {
	d.note("silo %d shuts down", i)

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	err := d.Stop(ctx, i)
	if err != nil {
		d.note("the shutdown of silo %d returns: %v", i, err)
	}
}

// sleepUpTo sleeps for a random time, and reports whether stop has ended that.
func sleepUpTo(r *rand.Rand, most time.Duration, stop <-chan struct{}) (stopped bool) {
	select {
	case <-stop:
		return true
	case <-time.After(time.Duration(r.Int64N(int64(most)))):
		return false
	}
}
