package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/internal/baddisk"
	"github.com/martinelli-go/martinelli/integration/internal/register"
)

// This file has the life of one cluster, which seeds and experiments share. run.perform starts the proxies, silos and
// clients, and plays a script. Then it runs all checkers over the history, the journals and the final values, and stops
// everything. The rest of the file has helpers for scripts.

// silos is how many found the cluster.
const silos = 3

// result is what one run has shown.
type result struct {
	Seed       uint64                     `json:"seed"`
	Operations int                        `json:"operations"`      // by the callers
	Checked    int                        `json:"checked"`         // of these the successful ones
	Walked     int                        `json:"walked"`          // of these the transactions over lists
	Spans      map[int]int                `json:"spans,omitempty"` // and those by the number of their ledgers
	InTime     int                        `json:"inTime"`          // those that had committed when the planned duration was over
	AmidFaults int                        `json:"amidFaults"`      // those that committed while a fault lasted
	Shapes     map[shape]int              `json:"shapes"`          // transactions of rushes that ended as they should
	Raised     int                        `json:"raised"`          // successful calls of the tally
	InLane     int                        `json:"inLane"`          // attempts; only counted with placed grains
	Outcomes   map[outcome]int            `json:"outcomes"`
	Faults     map[kind]int               `json:"faults"`
	Flips      []*flip                    `json:"flips,omitempty"`    // bytes that were changed
	Restores   []string                   `json:"restores,omitempty"` // how older copies were refused
	Missed     []string                   `json:"missed,omitempty"`   // faults that could not be made, and why
	NoPower    string                     `json:"noPower,omitempty"`  // why power cuts were skipped
	Violations []violation                `json:"violations,omitempty"`
	Goodput    goodput                    `json:"goodput"`
	Takeover   map[string][]time.Duration `json:"takeover"`            // by "silo" and "leader"
	AfterKill  []time.Duration            `json:"afterKill,omitempty"` // recoveries
	AfterStall []time.Duration            `json:"afterStall,omitempty"`
	AfterZone  []time.Duration            `json:"afterZone,omitempty"`
	Slowest    time.Duration              `json:"slowest"` // operation
	Stalled    time.Duration              `json:"stalled"` // how long the clients' process stood still
	Dir        string                     `json:"dir,omitempty"`
}

// worthKeeping reports whether the files of a run are needed even without a violation: a fault could not be made, or a
// takeover took too long.
func (r *result) worthKeeping() bool {
	for _, took := range r.Takeover {
		if len(took) > 0 && slices.Max(took) > takeoverAtMost {
			return true
		}
	}

	return len(r.Missed) > 0
}

// run is one cluster, from its bootstrap to its end, and what is done with it.
type run struct {
	name     string // for people
	seed     uint64
	duration time.Duration // of the load, where the script does not say
	mutate   string        // the safety check that the silos run without
	tunings  string        // for tuning.Set
	balances bool          // slots move by load
	ledgers  int           // silo.Config.Ledgers; 0: one
	spare    int           // silos beyond the three bootstrap silos
	joined   int           // of those, the ones that run from the beginning
	zones    []string      // of the silos, in their order; nil: they have none
	places   int           // how many child clients the fabric has room for
	paced    bool          // see pace
	placed   bool          // see hosted
	follow   bool          // placement follows transactions
	power    bool          // all may lose it at once
	dir      string
	say      func(format string, args ...any)

	fabric       *fabric
	disk         *baddisk.Image // nil: silos keep their data in dir
	silos        []*member
	addrs        []string // by name
	history      *history
	load         *load
	childClients []*childClient
	began        time.Time
	overtime     time.Duration // of the load, beyond duration
	ops          []*operation  // all, once the script is over

	faulting sync.WaitGroup
	taking   sync.Mutex                 // held by the fault that takes silos away, so that only one does at a time
	asked    atomic.Uint64              // how often a leader to be killed was asked for
	copies   map[time.Duration]*oldCopy // by the At of their faults; set before the first fault
	mu       sync.Mutex
	result   result
	spans    []span
	still    []stall
}

// perform starts the cluster, plays the script, and checks. An error means that it could not run; violations are in the
// result.
func (r *run) perform(ctx context.Context, script func(context.Context) error) (*result, error) {
	if err := r.tune(); err != nil {
		return nil, err
	}

	r.history = newHistory()
	r.result = result{
		Seed:     r.seed,
		Spans:    map[int]int{},
		Shapes:   map[shape]int{},
		Faults:   map[kind]int{},
		Outcomes: map[outcome]int{},
		Takeover: map[string][]time.Duration{},
	}

	// The clock on the wall orders what processes note; the other one tells whether it was set meanwhile.
	first := bothClocks()
	watch := watchStalls()
	err := r.start(ctx)
	if err == nil {
		err = script(ctx)
	}

	r.still = watch.end()
	if err == nil {
		err = r.check(ctx)
	}

	for _, failed := range r.close() {
		r.violate(found(checkSilosStand, "%v", failed))
	}

	if err != nil {
		for _, v := range r.result.Violations {
			err = fmt.Errorf("%w; before that: %s: %s", err, v.Check, v.Detail)
		}
		return nil, err
	}

	last := bothClocks()
	if off := (last.Round(0).Sub(first.Round(0)) - last.Sub(first)).Abs(); off > 5*time.Millisecond {
		r.violate(found(checkClockIsSound, "it moved by %v against the monotonic one: the run proves nothing, run it again", off))
	}

	blame(r.result.Violations, r.began.UnixNano(), r.spans)
	for _, v := range r.result.Violations[:min(shownViolations, len(r.result.Violations))] {
		r.say("%s: VIOLATION: %s: %s", r.name, v.Check, v.Detail)
	}

	return &r.result, r.writeResult()
}

// check checks what was done and what is left behind.
func (r *run) check(ctx context.Context) error {
	unread := r.load.readLists(ctx)
	if unread != nil {
		r.violate(found(checkSerial, "what is there cannot be read after everything was mended: %v", unread))
	}

	r.ops = r.history.close()
	r.count(r.ops)
	if err := writeHistory(filepath.Join(r.dir, "history.jsonl"), r.ops); err != nil {
		return err
	}

	r.say("%s: check %d operations", r.name, len(r.ops))
	turns, err := r.turns()
	if err != nil {
		return err
	}

	rest := &finalState{}
	if err := rest.read(ctx, r.load); err != nil {
		r.violate(found(checkConvergence, "what is there cannot be read after everything was mended: %v", err))
	} else {
		if unread != nil {
			rest.marked = nil // only the final lists say which transaction was the last to change these sets
		}
		r.violate(rest.check(r.ops, r.running())...)
	}

	r.violate(answered(r.ops, r.still)...)
	r.violate(linear(r.ops)...)
	r.violate(serial(r.ops)...)
	r.violate(activations(turns, r.ops, r.began.UnixNano())...)
	r.violate(commits(turns)...)
	r.violate(relays(turns)...)
	r.violate(earlyTurns(r.ops)...)

	return context.Cause(ctx)
}

// running counts the silos that run.
func (r *run) running() (n int) {
	for _, s := range r.silos {
		if s.current() != nil {
			n++
		}
	}

	return n
}

func (r *run) violate(all ...violation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.result.Violations = append(r.result.Violations, all...)
}

// start starts proxies, silos and clients.
func (r *run) start(ctx context.Context) error {
	ports, err := freePorts(silos + r.spare)
	if err != nil {
		return err
	}

	r.fabric, err = newFabric(r.seed, append(slices.Clone(ports), make([][]int, r.places)...))
	if err != nil {
		return err
	}

	for i := range ports {
		r.addrs = append(r.addrs, net.JoinHostPort(nameOf(i+1), strconv.Itoa(ports[i][0])))
	}

	data := r.dir
	if r.power {
		r.disk, err = baddisk.Mount(r.dir, r.paced)
		if errors.Is(err, baddisk.ErrNoImage) {
			r.say("%s: without power cuts: %v", r.name, err)
			r.result.NoPower = err.Error()
		} else if err != nil {
			return err
		} else {
			data = r.disk.Dir
		}
	}

	for i := range ports {
		n := i + 1
		s := &member{number: n, log: filepath.Join(r.dir, fmt.Sprintf("silo-%d.log", n)), dir: filepath.Join(data, fmt.Sprintf("silo-%d", n))}
		s.args = []string{
			"--silo", strconv.Itoa(n), "--listen", net.JoinHostPort(direct.String(), strconv.Itoa(ports[i][0])),
			"--advertise", r.addrs[i], "--join", r.join(), "--dir", s.dir, "--mutate", r.mutate, "--ledgers", strconv.Itoa(r.ledgers),
		}

		if tunings := r.siloTunings(); tunings != "" {
			s.args = append(s.args, "--tunings", tunings)
		}
		if r.follow {
			s.args = append(s.args, "--follow")
		}
		if r.placed {
			s.args = append(s.args, "--placed")
		}
		if r.balances {
			s.args = append(s.args, "--balance", "250ms")
		}
		if r.zones != nil {
			s.args = append(s.args, "--zone", r.zones[i])
		}

		r.silos = append(r.silos, s)
	}

	r.say("%s: start %d silos", r.name, r.size())
	errs := make([]error, silos)
	each(silos, func(i int) { errs[i] = r.silos[i].start(ctx) })

	if err := errors.Join(errs...); err != nil {
		return err
	}

	for _, s := range r.silos[silos:r.size()] {
		if err := s.start(ctx); err != nil {
			return err
		}
	}

	bounded, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()

	r.load, err = connect(bounded, r.join(), r.history)
	if err != nil {
		return err
	}

	r.load.walks.ledgers = r.ledgers
	return r.load.open(bounded, r.size())
}

// size is how many silos run from the beginning.
func (r *run) size() int { return silos + r.joined }

// join is the list of those who found the cluster. One that comes later is not in it.
func (r *run) join() string { return strings.Join(r.addrs[:silos], ",") }

// freePorts returns, for each silo, a port and the next one, on loopback. They are this process's own until it ends.
func freePorts(n int) (ports [][]int, err error) {
	for range n {
		port, _, err := porttest.Reserve(2)
		if err != nil {
			return nil, err
		}
		ports = append(ports, []int{port, port + 1})
	}

	return ports, nil
}

// close ends everything that start and the script have started. The errors are those of silos.
func (r *run) close() (errs []error) {
	for _, o := range r.childClients {
		_ = o.proc.Stop() // a client holds nothing
	}

	if r.load != nil {
		r.load.close()
	}

	// All at once: those that are left have no majority to wait for.
	var mu sync.Mutex
	each(len(r.silos), func(i int) {
		if r.silos[i].current() == nil {
			return
		}

		if err := r.silos[i].stop(); err != nil && !r.silos[i].excused() {
			mu.Lock()
			errs = append(errs, err)
			mu.Unlock()
		}
	})

	if r.fabric != nil {
		_ = r.fabric.close() // nobody listens any more
	}

	if r.disk != nil {
		if err := r.disk.Close(); err != nil {
			r.say("%s: %v", r.name, err)
		}
	}

	return errs
}

// underLoad does f while callers call, and makes sure that all bootstrap silos are running when it is over.
func (r *run) underLoad(ctx context.Context, f func(context.Context) error) error {
	r.began = time.Now()
	r.load.begin(r.seed)
	err := f(ctx)
	r.load.end()
	r.faulting.Wait()

	if err != nil {
		return err
	}

	for _, s := range r.silos[:r.size()] {
		if err := s.alive(); err != nil && !s.excused() {
			r.violate(found(checkSilosStand, "%v", err))
		}
		if s.current() == nil || s.alive() != nil { // the rest is checked all the same
			r.revive(ctx, s)
		}
	}

	return context.Cause(ctx)
}

// hold waits.
func hold(ctx context.Context, d time.Duration) { backoff.Sleep(ctx, d) }

// revive starts a silo that is down. If the silo refuses its damaged files, an empty one replaces it.
func (r *run) revive(ctx context.Context, s *member) {
	var err error
	if s.excused() {
		err = s.alive() // it has served, and has come upon the damage then
	}
	if err == nil {
		err = s.start(ctx)
	}
	if err != nil && ctx.Err() == nil && s.excused() {
		err = r.replace(ctx, s, err)
	}
	if err != nil && ctx.Err() == nil {
		r.violate(found(checkSilosStand, "%v", err))
	}
}

// locate finds out, within two seconds, which silos have the first n bystanders.
func (r *run) locate(ctx context.Context, n int) map[int]int64 {
	bounded, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return r.load.locate(bounded, n)
}

// settledWithin is how long silos may take until each has its share of the grains again.
const settledWithin = 30 * time.Second

// settled waits until each silo that runs answers for its share of n bystanders, and none of them has moved for
// a while, and says who has them. Keys hash to slots by chance, so of 300 some silo has fewer than 80 in one of fifty
// clusters, but not fewer than 60.
func (r *run) settled(ctx context.Context, n int) (map[int]int64, error) {
	bounded, cancel := context.WithTimeout(ctx, settledWithin)
	defer cancel()

	for at := r.locate(bounded, n); ; {
		hold(bounded, time.Second)
		before := at
		at = r.locate(bounded, n)
		if bounded.Err() != nil {
			at = before // it was cut short
		}

		had := map[int64]int{}
		for _, silo := range at {
			had[silo]++
		}

		even := maps.Equal(at, before) && len(at) == n
		for _, s := range r.silos {
			even = even && (s.current() == nil || 5*had[int64(s.number)]*r.running() >= 3*n)
		}

		if even {
			return at, nil
		}
		if bounded.Err() != nil {
			return nil, fmt.Errorf("not each of %d silos has its share of %d grains after %v: %v", r.running(), n, settledWithin, had)
		}
	}
}

// leader asks the silos who leads the log of the views.
func (r *run) leader(ctx context.Context) (int, error) {
	return r.leaderOf(ctx, func(report *cluster.Report) string { return report.Leader })
}

// eitherLeader asks which silo leads one of the two logs. It alternates between the membership log and the ledger.
func (r *run) eitherLeader(ctx context.Context) (int, error) {
	if r.asked.Add(1)%2 == 1 {
		return r.leader(ctx)
	}
	return r.ledgerLeader(ctx)
}

// ledgerLeader asks the silos which of them leads the ledger.
func (r *run) ledgerLeader(ctx context.Context) (int, error) {
	return r.leaderOf(ctx, func(report *cluster.Report) string { return report.LedgerLeader })
}

func (r *run) leaderOf(ctx context.Context, of func(*cluster.Report) string) (int, error) {
	bounded, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	for bounded.Err() == nil {
		if report, err := r.load.clients[0].Inspect(bounded, cluster.Inspection{}); err == nil {
			if i := slices.Index(r.addrs, of(report)); i >= 0 {
				return i + 1, nil
			}
		}

		hold(bounded, 50*time.Millisecond)
	}

	return 0, errors.New("no silo says that it leads the log")
}

// count sums the history up.
func (r *run) count(ops []*operation) {
	res := &r.result
	for _, s := range r.silos {
		res.InLane += int(s.inLane.Load())
	}

	for _, s := range r.still {
		res.Stalled += time.Duration(s.to - s.from)
	}

	for _, o := range ops {
		res.Slowest = max(res.Slowest, time.Duration(o.Return-o.Invoke))
		if !o.ofLoad() {
			continue
		}

		res.Operations++
		res.Outcomes[o.Outcome]++
		if o.Shape != "" && (o.Outcome == done || o.Outcome == declined) {
			res.Shapes[o.Shape]++
		}

		if o.Outcome == done {
			res.Checked++
			if o.Kind == raise {
				res.Raised++
			}

			if len(o.Steps) > 0 {
				res.Walked++
				if o.Return <= r.began.Add(r.duration).UnixNano() {
					res.InTime++
				}

				at := time.Duration(o.Return - r.began.UnixNano())
				if slices.ContainsFunc(r.spans, func(s span) bool { return s.begin <= at && at <= s.end }) {
					res.AmidFaults++
				}
				if r.ledgers > 0 {
					res.Spans[r.load.walks.span(o)]++
				}
			}
		}
	}
}

// turns reads the journals of all runs of all silos.
func (r *run) turns() (all []register.Turn, err error) {
	for _, s := range r.silos {
		for _, file := range s.journals() {
			turns, err := register.Turns(file)
			if err != nil {
				return nil, err
			}
			all = append(all, turns...)
		}
	}

	return all, nil
}

// writeResult puts what was found beside the histories.
func (r *run) writeResult() error {
	b, err := json.MarshalIndent(r.result, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.dir, "result.json"), append(b, '\n'), 0o644)
}

// bothClocks is time.Now, read again if the process may have been paused between its wall clock and its monotonic one.
func bothClocks() time.Time {
	for {
		before, now := time.Now(), time.Now()
		if time.Since(before) < time.Millisecond {
			return now
		}
	}
}
