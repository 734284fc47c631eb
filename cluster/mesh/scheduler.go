package mesh

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file decides when the node's processes and invariants run. Each key of a process is a job, and a run is one call of the
// process's function for that key (run_engine.go). A run records what it reads. When one of those variables changes, requestRun
// queues the job again, or delays it until a later tick. After the node has released mu, dispatch starts workers (goroutines),
// which take jobs from the queue. dispatch, startWorker and finish are called without Node.mu, and the other methods with it.
//
// A wire.ProcessKind describes each process. Of names the family for each of whose keys it runs, or is "" if it runs once. Round is
// the minimum interval between two runs that views cause. Stays marks a long-running process, whose run continues until it fails or
// the node closes. The node's interest is the set of variables that it holds, and a barrier is a sequence number that the node
// passes when it has caught up with its neighbours.

const (
	// runTimeout bounds the context of a run.
	runTimeout = time.Minute
	// maxWorkers is how many runs of a process may start concurrently. A run that lasts beyond a tick no longer counts towards
	// this limit.
	maxWorkers = 8
	// runsPerTick bounds the runs for one key in a period, so that a process that triggers itself cannot monopolize a CPU.
	runsPerTick = 4
	maxBackoff  = 30 * time.Second
	// Processes start only when the node has caught up, because they would otherwise write results computed from outdated inputs.
	// They wait at most isolatedTimeout while there is no neighbour, and catchUpTicks longer if there is one.
	isolatedTimeout = 5 * time.Second
	catchUpTicks    = 240
)

// scheduler runs the processes of a node. It counts time in ticks, so it behaves the same in the simulator. Node.mu guards it.
type scheduler struct {
	n            *Node
	processes    []*process          // fixed after open
	barrier      uint64              // no run begins before the node has caught up to this spread.Machine.Barrier
	waitingSince time.Duration       // when that barrier was set
	now          time.Duration       // the ticks so far, times the period
	lastSerial   uint64              // the serial number of the last job that was created
	readers      map[dependency]jobs // the jobs to run again when something changes
	delayed      jobs                // jobs that are requested, but not allowed to run yet
	versions     map[string]uint64   // counts the changes of each kind
	sources      map[string][]string // caches build.sourcesOf, by view
}

// process holds the jobs of one declared process or invariant.
type process struct {
	name    string
	kind    *wire.ProcessKind
	jobs    map[string]*job
	queue   []*job
	workers int // the runs that have started since the last tick and are still in progress
	shared  map[string]*sharedValue

	running, failing, skipped jobs // skipped: the last run used something outside the interest
}

// job is one key of a process.
type job struct {
	process *process
	key     string
	serial  uint64
	reads   []dependency

	queued, requested bool          // whether the job is in its process's queue; whether another run has been requested
	due               time.Duration // the earliest time for the requested run
	lastStart         time.Duration // when the last run began
	runs              int           // how many runs began in that tick
	failures          int           // consecutive failures
	retryAt           time.Duration // after a failure, no run begins before this time
	err               error
}

type jobs map[*job]struct{}

// sorted returns the jobs in the order of their creation, so that a simulation does not depend on the order of a map.
func (js jobs) sorted() []*job {
	if len(js) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Keys(js), func(a, b *job) int { return cmp.Compare(a.serial, b.serial) })
}

// dependency is a variable that a run has read, or a whole kind: the source of a view, or the keys of a family.
type dependency struct {
	id        wire.ID
	wholeKind bool
}

func kindDependency(kind string) dependency { return dependency{wire.NewID(kind, ""), true} }

// open finds the processes in the node's configuration. firstNode is true for a node without Config.Join and without stored
// variables, which has no other node to catch up with.
func (s *scheduler) open(n *Node, firstNode bool) {
	*s = scheduler{n: n, readers: map[dependency]jobs{}, delayed: jobs{}, versions: map[string]uint64{}, sources: map[string][]string{}}
	for _, k := range n.config.Grains {
		if kind := k.Process(); kind != nil {
			s.processes = append(s.processes, &process{name: k.Name(), kind: kind, jobs: map[string]*job{}, running: jobs{}, failing: jobs{}, skipped: jobs{}})
		}
	}

	if !firstNode {
		s.catchUp()
	}
}

// interestChanged drops the jobs whose keys have left the interest, and requests a run for each key within it.
func (s *scheduler) interestChanged() {
	for _, p := range s.processes {
		p.shared = map[string]*sharedValue{}
		for _, key := range slices.Sorted(maps.Keys(p.jobs)) {
			if j := p.jobs[key]; !s.dropUnwanted(j) {
				s.requestRun(j, s.now)
			}
		}

		if p.kind.Of == "" {
			s.requestRunForKey(p, "")
		}

		for _, id := range s.n.machine.IDs(s.n.interestIn(p.kind.Of)) {
			s.requestRunForKey(p, id.Key())
		}
	}
}

// dropUnwanted removes a job whose key is outside the interest, unless the job is running. It reports whether it did.
func (s *scheduler) dropUnwanted(j *job) bool {
	p := j.process
	if _, isRunning := p.running[j]; isRunning || p.kind.Of == "" || s.n.machine.Interest().Has(wire.NewID(p.kind.Of, j.key)) {
		return false
	}

	s.forgetReads(j)
	delete(p.jobs, j.key)
	delete(p.failing, j)
	delete(p.skipped, j)
	delete(s.delayed, j)

	return true
}

// requestRunForKey requests a run for a key, and creates its job if there is none.
func (s *scheduler) requestRunForKey(p *process, key string) {
	if p.jobs[key] == nil {
		s.lastSerial++
		p.jobs[key] = &job{process: p, key: key, serial: s.lastSerial}
	}
	s.requestRun(p.jobs[key], s.now)
}

// changed requests runs of the jobs that depend on a changed variable. A job that has read a whole kind waits until the process's
// Round has passed since its last run began.
func (s *scheduler) changed(id wire.ID) {
	s.versions[id.Kind()]++
	for _, p := range s.processes {
		if p.kind.Of == id.Kind() {
			s.requestRunForKey(p, id.Key())
		}
	}

	for _, j := range s.readers[dependency{id: id}].sorted() {
		s.requestRun(j, s.now)
	}

	for _, j := range s.readers[kindDependency(id.Kind())].sorted() {
		s.requestRun(j, j.lastStart+j.process.kind.Round)
	}

	delete(s.readers, kindDependency(id.Kind())) // they will run, so further changes need not visit them
}

// requestRun requests a run that starts no earlier than notBefore. If the job is running or queued, the request is only recorded,
// and finish handles it. Otherwise the job goes into its process's queue if it may run now, or into delayed, which each tick
// scans.
func (s *scheduler) requestRun(j *job, notBefore time.Duration) {
	if !j.requested || notBefore < j.due {
		j.requested = true
		j.due = notBefore
	}

	if _, isRunning := j.process.running[j]; isRunning || j.queued {
		return
	}

	if tooOften := j.lastStart == s.now && j.runs >= runsPerTick; tooOften || max(j.due, j.retryAt) > s.now {
		s.delayed[j] = struct{}{}
		return
	}

	delete(s.delayed, j)
	j.queued, j.process.queue = true, append(j.process.queue, j)
}

// tick advances the time, stops waiting for a barrier that takes too long, and queues the delayed jobs that are due.
func (s *scheduler) tick() {
	period := s.n.config.Period
	s.now += period
	if waited := s.now - s.waitingSince; s.n.passedBarrier < s.barrier && waited >= isolatedTimeout {
		if waited >= isolatedTimeout+catchUpTicks*period || len(s.n.overlay.Neighbours(overlay.Everybody)) == 0 {
			s.barrier = 0
		}
	}

	for _, p := range s.processes {
		// Runs that continue from earlier ticks no longer count, so that slow keys do not hold up the others.
		p.workers = 0
	}

	for _, j := range s.delayed.sorted() {
		s.requestRun(j, j.due)
	}
}

// catchUp holds back all runs until the node has compared its variables with its neighbours.
func (s *scheduler) catchUp() {
	if len(s.processes) > 0 {
		s.barrier = s.n.machine.Barrier()
		s.waitingSince = s.now
	}
}

// addDependency makes a change of d run the job again. Each run begins without dependencies.
func (s *scheduler) addDependency(j *job, d dependency) {
	if s.readers[d] == nil {
		s.readers[d] = jobs{}
	}
	if _, known := s.readers[d][j]; !known {
		s.readers[d][j], j.reads = struct{}{}, append(j.reads, d)
	}
}

func (s *scheduler) forgetReads(j *job) {
	for _, d := range j.reads {
		delete(s.readers[d], j)
		if len(s.readers[d]) == 0 {
			delete(s.readers, d)
		}
	}

	j.reads = nil
}

// dispatch starts the runs that are due. The caller does not hold mu.
func (s *scheduler) dispatch() {
	for _, p := range s.processes {
		for {
			first := s.startWorker(p)
			if first == nil {
				break
			}

			s.n.spawn(p.kind.Stays, func() {
				for t := first; t != nil; {
					t = s.finish(t, t.run())
				}
			})
		}
	}
}

// startWorker returns the engine for the first run of a new worker, or nil.
func (s *scheduler) startWorker(p *process) (t *runEngine) {
	s.n.mu.Lock()
	defer s.n.mu.Unlock()

	if p.workers < maxWorkers {
		t = s.begin(p)
	}
	if t != nil {
		s.n.running.Add(1)
	}

	return t
}

// begin takes the next job from the queue and marks it as running. It returns nil if no run may begin.
func (s *scheduler) begin(p *process) *runEngine {
	for len(p.queue) > 0 && !s.n.closed && !s.n.machine.Leaving() && s.n.passedBarrier >= s.barrier {
		j := p.queue[0]

		// Skip a job that dropUnwanted has removed while it was queued.
		p.queue[0], p.queue = nil, p.queue[1:]
		if p.jobs[j.key] != j {
			continue
		}

		if j.lastStart != s.now {
			j.lastStart = s.now
			j.runs = 0
		}

		j.runs++
		p.workers++
		j.queued = false
		j.requested = false
		p.running[j] = struct{}{}
		s.forgetReads(j)
		delete(p.skipped, j)

		if p.kind.Stays { // such a run continues as long as it succeeds, so finish would never clear the failure
			delete(p.failing, j)
		}

		return &runEngine{engine: engine{n: s.n, inProcess: true, useTickTime: p.kind.Stays}, job: j}
	}

	return nil
}

// finish records the result of a run, and schedules a retry if it has failed. It returns the engine for the worker's next run, or
// nil.
func (s *scheduler) finish(t *runEngine, err error) *runEngine {
	s.n.mu.Lock()
	defer s.n.mu.Unlock()

	j := t.job
	p := t.job.process

	// A run that began before the last tick is no longer counted in workers.
	t.ended = true
	j.err = err
	if j.lastStart == s.now {
		p.workers--
	}

	delete(p.running, j)
	delete(p.failing, j)

	switch {
	case err == nil:
		j.failures = 0
	case errors.Is(err, ErrNoInterest): // not a failure, so there is no retry: interestChanged requests another run
		p.skipped[j] = struct{}{}
	default:
		j.retryAt = s.now + backoff.Doubled(s.n.config.Period, j.failures, maxBackoff)
		j.requested = true
		j.due = j.retryAt
		p.failing[j] = struct{}{}
		j.failures++
	}

	if !s.dropUnwanted(j) && j.requested {
		s.requestRun(j, j.due)
	}

	if p.workers >= maxWorkers {
		return nil
	}

	return s.begin(p)
}

// warnings returns health warnings for one failing and one hanging key of each process.
func (s *scheduler) warnings() (all []error) {
	for _, p := range s.processes {
		if failing := p.failing.sorted(); len(failing) > 0 {
			all = append(all, fmt.Errorf("process %s fails for key %.200q (%d in all), and is being retried: %w",
				p.name, failing[0].key, len(failing), failing[0].err))
		}

		for _, j := range p.running.sorted() {
			if !p.kind.Stays && s.now-j.lastStart > runTimeout+s.n.config.Period {
				all = append(all, fmt.Errorf("process %s hangs for key %.200q: make it return when its context ends", p.name, j.key))
				break
			}
		}
	}

	return all
}

func (s *scheduler) skipped() (names []string) {
	for _, p := range s.processes {
		if len(p.skipped) > 0 {
			names = append(names, p.name)
		}
	}

	return names
}
