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

// This file decides when the node's processes and invariants run. Each key of a process is a job, and a run is one call of
// the process's function for that key (turn.go). A run records what it reads. When one of those variables changes, want
// queues the job again, or delays it until a later tick. After the node has released mu, dispatch starts workers, which take
// jobs from the queue. dispatch, startWorker and finish are called without Node.mu, and the other methods with it.

const (
	// runTime bounds the context of a run.
	runTime = time.Minute
	// maxWorkers is how many runs of a process begin at once. One that lasts beyond a tick makes room for another.
	maxWorkers = 8
	// runsPerTick bounds the runs for one key in a period, so that a process that feeds itself cannot take a processor.
	runsPerTick  = 4
	longestPause = 30 * time.Second
	// Processes begin when the node has caught up, or else would write results of old inputs. They wait at most aloneTime while
	// there is no neighbour, and catchUpTicks beyond that with one.
	aloneTime    = 5 * time.Second
	catchUpTicks = 240
)

// scheduler runs the processes of a node. It counts time in ticks, so it does the same in the simulator. Node.mu guards it.
type scheduler struct {
	n            *Node
	processes    []*process          // fixed after open
	barrier      uint64              // no run begins before the node has passed it
	waitingSince time.Duration       // when that barrier was set
	now          time.Duration       // the ticks so far, times the period
	serial       uint64              // of the last job that was made
	readers      map[dependency]jobs // the jobs to run again when something changes
	delayed      jobs                // wanted, but not allowed to run yet
	versions     map[string]uint64   // counts the changes of each kind
	sources      map[string][]string // caches build.sourcesOf, by view
}

// process is the jobs of one declared process or invariant.
type process struct {
	name    string
	kind    *wire.ProcessKind
	jobs    map[string]*job
	queue   []*job
	workers int // runs that have begun since the last tick, and go on
	shared  map[string]*shared

	running, failing, lacking jobs // lacking: the last run used something outside the interest
}

// job is one key of a process.
type job struct {
	p      *process
	key    string
	serial uint64
	reads  []dependency

	queued, wanted bool          // it is in p.queue; another run has been asked for
	due            time.Duration // the earliest time for the run that is wanted
	began          time.Duration // when the last run began
	runs           int           // how many runs began in that tick
	failures       int           // in a row
	retry          time.Duration // after a failure, no run begins before this time
	err            error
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
	id    wire.ID
	whole bool
}

func onKind(kind string) dependency { return dependency{wire.NewID(kind, ""), true} }

// open finds the processes in the node's configuration. A founder is a node without Config.Join and without stored
// variables: it has nobody to catch up with.
func (s *scheduler) open(n *Node, founder bool) {
	*s = scheduler{n: n, readers: map[dependency]jobs{}, delayed: jobs{}, versions: map[string]uint64{}, sources: map[string][]string{}}
	for _, k := range n.config.Grains {
		if kind := k.Process(); kind != nil {
			s.processes = append(s.processes, &process{name: k.Name(), kind: kind, jobs: map[string]*job{}, running: jobs{}, failing: jobs{}, lacking: jobs{}})
		}
	}

	if !founder {
		s.catchUp()
	}
}

// interestChanged drops the jobs whose keys have left the interest, and asks for a run for each key within it.
func (s *scheduler) interestChanged() {
	for _, p := range s.processes {
		p.shared = map[string]*shared{}
		for _, key := range slices.Sorted(maps.Keys(p.jobs)) {
			if j := p.jobs[key]; !s.dropUnwanted(j) {
				s.want(j, s.now)
			}
		}

		if p.kind.Of == "" {
			s.runFor(p, "")
		}

		for _, id := range s.n.machine.IDs(s.n.interestIn(p.kind.Of)) {
			s.runFor(p, id.Key())
		}
	}
}

// dropUnwanted ends a job whose key is outside the interest, unless it runs.
func (s *scheduler) dropUnwanted(j *job) bool {
	p := j.p
	if _, runs := p.running[j]; runs || p.kind.Of == "" || s.n.machine.Interest().Has(wire.NewID(p.kind.Of, j.key)) {
		return false
	}

	s.forgetReads(j)
	delete(p.jobs, j.key)
	delete(p.failing, j)
	delete(p.lacking, j)
	delete(s.delayed, j)

	return true
}

// runFor asks for a run for a key, and makes its job if there is none.
func (s *scheduler) runFor(p *process, key string) {
	if p.jobs[key] == nil {
		s.serial++
		p.jobs[key] = &job{p: p, key: key, serial: s.serial}
	}
	s.want(p.jobs[key], s.now)
}

// changed asks for the runs that a change of a variable calls for. A job that has read a whole kind waits until the
// process's Round has passed since its last run began.
func (s *scheduler) changed(id wire.ID) {
	s.versions[id.Kind()]++
	for _, p := range s.processes {
		if p.kind.Of == id.Kind() {
			s.runFor(p, id.Key())
		}
	}

	for _, j := range s.readers[dependency{id: id}].sorted() {
		s.want(j, s.now)
	}

	for _, j := range s.readers[onKind(id.Kind())].sorted() {
		s.want(j, j.began+j.p.kind.Round)
	}

	delete(s.readers, onKind(id.Kind())) // they will run, so further changes need not visit them
}

// want asks for a run, not before a time. A job that runs or is queued only notes the wish, and finish looks at it.
// Otherwise the job goes into its process's queue if it may run now, or into delayed, which each tick looks through.
func (s *scheduler) want(j *job, at time.Duration) {
	if !j.wanted || at < j.due {
		j.wanted = true
		j.due = at
	}

	if _, runs := j.p.running[j]; runs || j.queued {
		return
	}

	if tooOften := j.began == s.now && j.runs >= runsPerTick; tooOften || max(j.due, j.retry) > s.now {
		s.delayed[j] = struct{}{}
		return
	}

	delete(s.delayed, j)
	j.queued, j.p.queue = true, append(j.p.queue, j)
}

// tick advances the time, gives up a barrier that takes too long, and queues the delayed jobs that are due.
func (s *scheduler) tick() {
	period := s.n.config.Period
	s.now += period
	if waited := s.now - s.waitingSince; s.n.passed < s.barrier && waited >= aloneTime {
		if waited >= aloneTime+catchUpTicks*period || len(s.n.overlay.Neighbours(overlay.Everybody)) == 0 {
			s.barrier = 0
		}
	}

	for _, p := range s.processes {
		// Runs that go on from earlier ticks no longer count, so that slow keys do not hold up the others.
		p.workers = 0
	}

	for _, j := range s.delayed.sorted() {
		s.want(j, j.due)
	}
}

// catchUp holds back all runs until the node has compared its variables with its neighbours.
func (s *scheduler) catchUp() {
	if len(s.processes) > 0 {
		s.barrier = s.n.machine.Barrier()
		s.waitingSince = s.now
	}
}

// depend has a change of d run the job again. Each run begins without dependencies.
func (s *scheduler) depend(j *job, d dependency) {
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

// startWorker returns the first turn of a new worker, or nil.
func (s *scheduler) startWorker(p *process) (t *turn) {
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
func (s *scheduler) begin(p *process) *turn {
	for len(p.queue) > 0 && !s.n.closed && !s.n.machine.Leaving() && s.n.passed >= s.barrier {
		j := p.queue[0]

		// Skip a job that dropUnwanted has ended while it was queued.
		p.queue[0], p.queue = nil, p.queue[1:]
		if p.jobs[j.key] != j {
			continue
		}

		if j.began != s.now {
			j.began = s.now
			j.runs = 0
		}

		j.runs++
		p.workers++
		j.queued = false
		j.wanted = false
		p.running[j] = struct{}{}
		s.forgetReads(j)
		delete(p.lacking, j)

		if p.kind.Stays { // such a run goes on while all is well, so finish would never clear the failure
			delete(p.failing, j)
		}

		return &turn{engine: engine{n: s.n, inProcess: true, detached: p.kind.Stays}, job: j}
	}

	return nil
}

// finish records the result of a run, and plans a retry if it has failed. It returns the worker's next turn, or nil.
func (s *scheduler) finish(t *turn, err error) *turn {
	s.n.mu.Lock()
	defer s.n.mu.Unlock()

	j := t.job
	p := t.job.p

	// A run that began before the last tick is no longer counted in workers.
	t.ended = true
	j.err = err
	if j.began == s.now {
		p.workers--
	}

	delete(p.running, j)
	delete(p.failing, j)

	switch {
	case err == nil:
		j.failures = 0
	case errors.Is(err, ErrNoInterest): // no failure, and no retry: interestChanged asks for another run
		p.lacking[j] = struct{}{}
	default:
		j.retry = s.now + backoff.Doubled(s.n.config.Period, j.failures, longestPause)
		j.wanted = true
		j.due = j.retry
		p.failing[j] = struct{}{}
		j.failures++
	}

	if !s.dropUnwanted(j) && j.wanted {
		s.want(j, j.due)
	}

	if p.workers >= maxWorkers {
		return nil
	}

	return s.begin(p)
}

// troubles names one failing and one hanging key of each process.
func (s *scheduler) troubles() (all []error) {
	for _, p := range s.processes {
		if failing := p.failing.sorted(); len(failing) > 0 {
			all = append(all, fmt.Errorf("process %s fails for key %.200q (%d in all), and is tried again: %w",
				p.name, failing[0].key, len(failing), failing[0].err))
		}

		for _, j := range p.running.sorted() {
			if !p.kind.Stays && s.now-j.began > runTime+s.n.config.Period {
				all = append(all, fmt.Errorf("process %s hangs for key %.200q: make it return when its context ends", p.name, j.key))
				break
			}
		}
	}

	return all
}

func (s *scheduler) skipped() (names []string) {
	for _, p := range s.processes {
		if len(p.lacking) > 0 {
			names = append(names, p.name)
		}
	}

	return names
}
