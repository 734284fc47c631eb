package host

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The scheduler runs the processes of a silo. It has a job for each key whose slot the silo holds. Changes of variables,
// views and the membership put jobs into one queue, and a fixed number of workers (serve) run them. A job never runs twice
// at a time: a change during its run sets job.again. Each run notes what it reads in the indexes (turn.go), and a change
// looks there for the jobs to queue.
//
// Two more things queue a job. A failed run sets the timer job.retry. A change of the job's record queues a check
// (job.checkOnly), because a silo that had the key before may have written late. The check compares the record with
// job.outputs, and queues a run if they differ. If the record changes while the job runs, job.suspect has the check follow.

// scheduler runs the processes of a silo. A change removes the entries of the indexes that it has matched: the job will run,
// and that run notes again what it reads.
type scheduler struct {
	host    *Host
	workers int
	stops   []func()

	mu        sync.Mutex
	work      *sync.Cond // something is in the queue, or the scheduler has stopped
	started   bool
	stopped   bool
	finishing bool // no action begins any more
	processes map[string]*process
	of        map[string][]*process          // by family
	keys      map[string]map[string]struct{} // of those families, that are known here
	queue     []*job
	running   int
	replaced  int // how many workers have been replaced, and still run an action; see replaceWorker
	runs      int
	rounds    int
	logged    map[string]bool    // processes whose failure has been logged
	began     map[*job]time.Time // of the runs that workers are at
	takeovers takeovers

	// The indexes: the jobs that depend on each variable, family or view. See reads.
	byVariable map[wire.ID]map[*job]struct{}
	byConcern  map[wire.ID]map[*job]struct{} // jobs to which only some changes of the variable matter
	byOutput   map[wire.ID]map[*job]struct{}
	byFamily   map[string]map[*job]struct{}
	byView     map[string]map[*job]struct{}
	sharedBy   map[string]map[*shared]struct{} // by view
}

func newScheduler(h *Host, workers int) *scheduler {
	s := &scheduler{
		host: h, workers: workers, processes: map[string]*process{}, of: map[string][]*process{}, keys: map[string]map[string]struct{}{},
		byVariable: map[wire.ID]map[*job]struct{}{}, byConcern: map[wire.ID]map[*job]struct{}{},
		byFamily: map[string]map[*job]struct{}{}, byView: map[string]map[*job]struct{}{},
		sharedBy: map[string]map[*shared]struct{}{}, logged: map[string]bool{}, began: map[*job]time.Time{}, byOutput: map[wire.ID]map[*job]struct{}{},
	}

	s.work = sync.NewCond(&s.mu)
	for name, k := range h.config.Kinds {
		if k.Process() == nil {
			continue
		}

		p := &process{
			name: name, kind: k.Process(), jobs: map[string]*job{}, dirty: map[*job]struct{}{},
			shared: map[string]*shared{}, failing: map[*job]struct{}{}, bulk: map[string]*bulkCatchUp{},
		}

		s.processes[name] = p
		if of := p.kind.Of; of != "" {
			s.of[of] = append(s.of[of], p)
			s.keys[of] = map[string]struct{}{}
		}
	}

	return s
}

// start starts the workers, subscribes to variables and to the membership, and queues the keys that the silo has.
func (s *scheduler) start() error {
	if len(s.processes) > 0 {
		for range s.workers {
			s.host.Follower.work.Go(s.serve)
		}

		s.stops = append(s.stops, s.host.variables.Watch(
			func(wire.ID) bool { return true },
			func(id wire.ID, novelty []byte) {
				if id.Kind() == record.Name {
					s.outputsChanged(id)
					s.noteRecord(id)
				} else {
					s.variableChanged(id, novelty)
				}
			},
		))

		for _, p := range s.processes {
			if err := s.followOwn(p, record.Name, p.kind.Of); err != nil {
				return fmt.Errorf("following the variables of process %s: %w", p.name, err)
			}
		}

		for family := range s.keys {
			s.host.variables.Names(family, func(id wire.ID) { s.variableChanged(id, nil) })
		}

		s.host.variables.Names(record.Name, s.noteRecord)
		s.stops = append(s.stops, s.host.config.Views.Subscribe(func(*view.Table) { s.moved() }))
		s.moved()
	}

	s.mu.Lock()
	s.started = true
	s.mu.Unlock()

	return nil
}

func (s *scheduler) stop() {
	for _, stop := range s.stops {
		stop()
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.stopped = true
	for _, p := range s.processes {
		for _, j := range p.jobs {
			if j.retry != nil {
				j.retry.Stop()
			}
		}
	}

	s.work.Broadcast()
}

// moved is called at each change of the membership. It makes jobs for the keys that this silo has gained, and removes those
// of the keys that it has lost.
func (s *scheduler) moved() {
	for _, p := range s.processes {
		s.refollow(p)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	standing := s.host.config.Standing()
	s.takeovers.add(standing.Table().Number, standing.Left(s.host.config.Now()))

	for _, p := range s.processes {
		for _, j := range p.jobs {
			if !s.owns(j) {
				s.remove(j)
			} else if j.lacksReplica.Load() {
				s.enqueue(j)
			}
		}

		if p.kind.Of == "" {
			s.take(p, "", false)
		}

		for key := range s.keys[p.kind.Of] {
			s.take(p, key, false)
		}
	}
}

// take makes sure that there is a job for a key, if this silo owns the key. It queues the job if that is new, or if changed
// is set. s.mu is held.
func (s *scheduler) take(p *process, key string, changed bool) {
	j := p.jobs[key]
	if j == nil {
		g, held := s.held(p, key)
		if !held {
			return
		}

		j = &job{p: p, key: key, grant: g, read: newReads()}
		p.jobs[key] = j
		if p.kind.Stays {
			s.runContinuously(j)
			return
		}

		changed = true
	}

	if changed {
		s.enqueue(j)
	}
}

// remove forgets a job, and cancels its run. s.mu is held.
func (s *scheduler) remove(j *job) {
	p := j.p
	j.gone = true
	delete(p.jobs, j.key)
	delete(p.dirty, j)
	delete(p.failing, j)

	if j.retry != nil {
		j.retry.Stop()
	}
	if j.cancel != nil {
		j.cancel()
	}

	s.forget(j, j.read, newReads())
	s.ranInRound(j)
}

// enqueue has a job run: soon, or again after its present run. s.mu is held.
func (s *scheduler) enqueue(j *job) {
	switch {
	case j.gone || s.stopped:
		return
	case j.retry != nil && j.p.kind.Acts:
		// A failed action waits for its timer, however often its variable changes.
		return
	case j.queued:
		j.checkOnly = false
		return
	case j.running:
		j.again = true
		return
	}

	if j.retry != nil {
		j.retry.Stop()
		j.retry = nil
	}

	j.queued = true
	s.queue = append(s.queue, j)
	s.work.Signal()
}

// outputsChanged is called when the record of a job changes. It queues a comparison of the record with what the job's last
// run left there. The job's own writes cause such calls too. The comparison is for late writes of a silo that ran the job
// before.
func (s *scheduler) outputsChanged(id wire.ID) {
	name, key, _ := record.Split(id.Key())
	s.mu.Lock()
	defer s.mu.Unlock()

	p := s.processes[name]
	if p == nil {
		return
	}

	switch j := p.jobs[key]; {
	case j == nil || j.gone || j.queued || s.stopped:
	case j.running:
		j.suspect = true
	case j.retry != nil:
		// The job has failed, and its retry reads the record anyway. A comparison would take the place of that retry.
	default:
		s.enqueue(j)
		j.checkOnly = true
	}
}

// check compares j's record with what its last run left there, without the lock.
func (s *scheduler) check(ctx context.Context, j *job) (same bool) {
	now, err := record.Read(ctx, s.host.config.Engine, j.p.name, j.key)
	return err == nil && maps.Equal(now, j.outputs)
}

// serve is one worker. It takes jobs from the queue until the scheduler stops, and holds s.mu except while a job runs.
func (s *scheduler) serve() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for {
		for len(s.queue) == 0 && !s.stopped {
			s.work.Wait()
		}

		if s.stopped {
			return
		}

		j := s.queue[0]
		s.queue[0] = nil
		s.queue = s.queue[1:]
		j.queued = false

		if j.gone {
			continue
		}

		if s.holdsBack(j) {
			s.ranInRound(j) // the other keys must not wait for it
			continue
		}

		ctx, cancel := context.WithTimeout(s.host.life, s.host.timing.run)
		checkOnly := j.checkOnly
		j.running = true
		j.cancel = cancel
		j.checkOnly = false
		j.suspect = false
		s.running++
		s.began[j] = time.Now()

		if checkOnly {
			s.mu.Unlock()
			same := s.check(ctx, j)
			cancel()

			s.mu.Lock()
			s.end(j)
			if j.again || !same {
				j.again = false
				s.enqueue(j)
			} else if j.suspect {
				s.enqueue(j)
				j.checkOnly = j.queued
			}

			continue
		}

		j.fresh = newReads()
		_, inRound := j.p.round[j]
		s.mu.Unlock()

		err := s.run(ctx, j)
		cancel()
		s.mu.Lock()
		s.end(j)
		s.runs++
		s.ended(j, err, inRound)

		if j.replaced {
			j.replaced = false
			s.replaced--
			return
		}
	}
}

// maxReplaced is how many actions may wait without taking a worker from other processes.
const maxReplaced = 256

// replaceWorker starts a new worker, because the one that runs j may wait for long in an action. The old worker ends after
// this run.
func (s *scheduler) replaceWorker(j *job) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !j.replaced && s.replaced < maxReplaced {
		j.replaced = true
		s.replaced++
		s.host.work.TryGo(s.serve)
	}
}

// end notes that j does not run any more.
func (s *scheduler) end(j *job) {
	j.running = false
	j.cancel = nil
	if !j.p.kind.Stays {
		s.running--
		delete(s.began, j)
	}

	if j.over != nil {
		j.over()
		j.over = nil
	}
}

// ended takes the result of a run. After a success, the job depends only on what that run has read. After a failure, it is
// tried again later. InRound says that the run began after the job's round did, and so counts for that round. s.mu is held.
func (s *scheduler) ended(j *job, err error, inRound bool) {
	if j.gone {
		// What it read after it was removed.
		s.forget(j, j.read, newReads())
		return
	}

	p := j.p
	j.failure.Note(err)
	if err == nil {
		s.forget(j, j.read, j.fresh)
		j.read = j.fresh
		j.failures = 0
		j.caughtUp.endRun()
		delete(p.failing, j)

		if len(p.failing) == 0 {
			delete(s.logged, p.name)
		}
	} else if !s.stopped {
		s.failed(j, err)
	}

	if inRound {
		s.ranInRound(j)
	}

	switch {
	case j.again:
		j.again = false
		s.enqueue(j)
	case j.suspect && err == nil && !j.queued:
		s.enqueue(j)
		j.checkOnly = j.queued
	}
}

// failed has j run again later. Of a streak of failures of a process the first is logged.
func (s *scheduler) failed(j *job, err error) {
	if !s.logged[j.p.name] {
		s.logged[j.p.name] = true
		s.host.log.Error("a process failed and is tried again, later each time; siloctl status counts the keys that fail",
			"process", j.p.name, "key", j.key, "error", err)
	}

	if len(j.p.failing) == 0 {
		j.p.failingSince = time.Now()
	}

	j.p.failing[j] = struct{}{}
	pause := backoff.Doubled(10*time.Millisecond, j.failures, s.host.timing.backoff)
	j.failures++

	j.retry = time.AfterFunc(pause, func() {
		s.mu.Lock()
		defer s.mu.Unlock()

		if j.p.kind.Acts {
			j.retry = nil
		}

		s.enqueue(j)
	})
}

// learned returns a state that holds only the novelty, for the wire.Concern of each job to look at. It returns nil if no job
// has a concern for the variable, or if anything may have changed.
func (s *scheduler) learned(id wire.ID, novelty []byte) wire.Object {
	s.mu.Lock()
	concerned := len(s.byConcern[id]) > 0
	s.mu.Unlock()

	if !concerned || novelty == nil {
		return nil
	}

	state := s.host.kinds[id.Kind()].Variable().Lattice.New()
	if _, err := state.Join(novelty); err != nil {
		return nil
	}

	return state
}

// variableChanged queues the jobs of the variable's own key, and those that have read the variable or listed its family. A
// nil novelty says that anything may have changed, or that the variable is deleted.
func (s *scheduler) variableChanged(id wire.ID, novelty []byte) {
	learned := s.learned(id, novelty)
	s.mu.Lock()
	defer s.mu.Unlock()

	if of := s.of[id.Kind()]; len(of) > 0 {
		s.keys[id.Kind()][id.Key()] = struct{}{}
		for _, p := range of {
			s.take(p, id.Key(), true)
		}

		if novelty == nil {
			s.dropRetired(id)
		}
	}

	for _, jobs := range []map[*job]struct{}{s.byVariable[id], s.byFamily[id.Kind()]} {
		for j := range jobs {
			s.enqueue(j)
		}
	}

	if novelty == nil && s.host.isDeleted(id) {
		for j := range s.byOutput[id] {
			s.enqueue(j)
		}
	}

	delete(s.byVariable, id)
	delete(s.byFamily, id.Kind())

	// A concern is a job's test of whether a change matters to it.
	for j := range s.byConcern[id] {
		if learned == nil || j.read.concerns[id](learned) {
			s.enqueue(j)
			delete(s.byConcern[id], j)
		}
	}
}

// viewChanged has what depends on the view run in the next round.
func (s *scheduler) viewChanged(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for v := range s.sharedBy[name] {
		v.changed = true
	}

	delete(s.sharedBy, name)
	jobs := s.byView[name]
	delete(s.byView, name)

	of := map[*process]struct{}{}
	for j := range jobs {
		if !j.gone {
			j.p.dirty[j] = struct{}{}
			of[j.p] = struct{}{}
		}
	}

	for p := range of {
		s.startRound(p)
	}
}

func newReads() reads {
	return reads{map[wire.ID]struct{}{}, map[wire.ID]wire.Concern{}, map[string]struct{}{}, map[string]struct{}{}, map[wire.ID]struct{}{}}
}

// note records that the present run of j depends on something: in the job's reads, and in the scheduler's index. The run
// calls it before it reads, so that it misses no change. s.mu is held.
func note[K comparable, V any](s *scheduler, j *job, what K, how V, read, fresh map[K]V, index map[K]map[*job]struct{}) {
	if j.gone {
		return
	}
	read[what], fresh[what] = how, how
	add(index, what, j)
}

func add[K, V comparable](index map[K]map[V]struct{}, k K, v V) {
	if index[k] == nil {
		index[k] = map[V]struct{}{}
	}
	index[k][v] = struct{}{}
}

// forget takes j out of the indexes for all that is in old and not in now.
func (s *scheduler) forget(j *job, old, now reads) {
	drop(j, old.variables, now.variables, s.byVariable)
	drop(j, old.concerns, now.concerns, s.byConcern)
	drop(j, old.families, now.families, s.byFamily)
	drop(j, old.outputs, now.outputs, s.byOutput)
	drop(j, old.views, now.views, s.byView)
}

func drop[K comparable, V any](j *job, old, now map[K]V, index map[K]map[*job]struct{}) {
	for k := range old {
		if _, stays := now[k]; stays {
			continue
		}

		delete(index[k], j)
		if len(index[k]) == 0 {
			delete(index, k)
		}
	}
}
