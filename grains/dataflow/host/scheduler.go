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

// The scheduler runs the processes of a silo. It has a job for each key whose slot the silo holds. Changes of variables, views
// and the membership put jobs into one queue, and a fixed number of worker goroutines (runWorker) run them. A job never runs
// concurrently with itself: a change during its run sets job.rerun. Each run registers what it reads in the dependency indexes
// (run_engine.go), in which a change looks up the jobs to queue.
//
// Two more events queue a job. A failed run sets the timer job.retry. A change of the job's record, which lists the elements that
// it has written (outputs.go), queues a check (job.checkRecordOnly), because a previous owner's write may arrive after the key has
// moved. The check compares the record with job.outputs, and queues a run if they differ. If the record changes while the job runs,
// job.recordChanged causes a check after the run.

// scheduler runs the processes of a silo. A change removes the index entries that it has matched, because the job will run, and
// that run registers its dependencies again.
type scheduler struct {
	host         *Host
	workers      int
	unsubscribes []func()

	mu              sync.Mutex
	workReady       *sync.Cond // signalled when a job is queued, or when the scheduler stops
	started         bool
	stopped         bool
	shuttingDown    bool // no new action may start
	processes       map[string]*process
	processesOf     map[string][]*process          // the processes of each family
	keys            map[string]map[string]struct{} // the keys of those families that this silo knows
	queue           []*job
	running         int
	replacedWorkers int // how many workers have been replaced, and still run an action; see replaceWorker
	runs            int
	rounds          int
	logged          map[string]bool    // processes whose failure has been logged
	runStarts       map[*job]time.Time // the start time of each run in progress on a worker
	takeovers       takeovers

	// The dependency indexes: the jobs that depend on each variable, family or view. See the type dependencies.
	byVariable     map[wire.ID]map[*job]struct{}
	byChangeFilter map[wire.ID]map[*job]struct{} // jobs to which only some changes of the variable matter
	byOutput       map[wire.ID]map[*job]struct{}
	byFamily       map[string]map[*job]struct{}
	byView         map[string]map[*job]struct{}
	sharedByView   map[string]map[*sharedValue]struct{} // by view
}

func newScheduler(h *Host, workers int) *scheduler {
	s := &scheduler{
		host: h, workers: workers, processes: map[string]*process{}, processesOf: map[string][]*process{}, keys: map[string]map[string]struct{}{},
		byVariable: map[wire.ID]map[*job]struct{}{}, byChangeFilter: map[wire.ID]map[*job]struct{}{},
		byFamily: map[string]map[*job]struct{}{}, byView: map[string]map[*job]struct{}{},
		sharedByView: map[string]map[*sharedValue]struct{}{}, logged: map[string]bool{},
		runStarts: map[*job]time.Time{}, byOutput: map[wire.ID]map[*job]struct{}{},
	}

	s.workReady = sync.NewCond(&s.mu)
	for name, k := range h.config.Kinds {
		if k.Process() == nil {
			continue
		}

		p := &process{
			name: name, kind: k.Process(), jobs: map[string]*job{}, dirty: map[*job]struct{}{},
			shared: map[string]*sharedValue{}, failing: map[*job]struct{}{}, bulk: map[string]*bulkCatchUp{},
		}

		s.processes[name] = p
		if family := p.kind.Of; family != "" {
			s.processesOf[family] = append(s.processesOf[family], p)
			s.keys[family] = map[string]struct{}{}
		}
	}

	return s
}

// start starts the workers, subscribes to variables and to the membership, and queues the keys that the silo has.
func (s *scheduler) start() error {
	if len(s.processes) > 0 {
		for range s.workers {
			s.host.Follower.tasks.Go(s.runWorker)
		}

		s.unsubscribes = append(s.unsubscribes, s.host.variables.Watch(
			func(wire.ID) bool { return true },
			func(id wire.ID, novelty []byte) {
				if id.Kind() == record.Name {
					s.outputsChanged(id)
					s.finalizeIfDeleted(id)
				} else {
					s.variableChanged(id, novelty)
				}
			},
		))

		for _, p := range s.processes {
			if err := s.followJobKeys(p, record.Name, p.kind.Of); err != nil {
				return fmt.Errorf("subscribing to the variables of process %s: %w", p.name, err)
			}
		}

		for family := range s.keys {
			s.host.variables.Names(family, func(id wire.ID) { s.variableChanged(id, nil) })
		}

		s.host.variables.Names(record.Name, s.finalizeIfDeleted)
		s.unsubscribes = append(s.unsubscribes, s.host.config.Views.Subscribe(func(*view.Table) { s.membershipChanged() }))
		s.membershipChanged()
	}

	s.mu.Lock()
	s.started = true
	s.mu.Unlock()

	return nil
}

func (s *scheduler) stop() {
	for _, stop := range s.unsubscribes {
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

	s.workReady.Broadcast()
}

// membershipChanged creates jobs for the keys that this silo has gained, and removes the jobs of the keys that it has lost.
func (s *scheduler) membershipChanged() {
	for _, p := range s.processes {
		s.updateSubsets(p)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	heldSlots := s.host.config.Standing()
	s.takeovers.add(heldSlots.Table().Number, heldSlots.Left(s.host.config.Now())) // Left is the remaining time of the lease

	for _, p := range s.processes {
		for _, j := range p.jobs {
			if !s.owns(j) {
				s.remove(j)
			} else if j.replicaMayBeDown.Load() {
				s.enqueue(j)
			}
		}

		if p.kind.Of == "" {
			s.ensureJob(p, "", false)
		}

		for key := range s.keys[p.kind.Of] {
			s.ensureJob(p, key, false)
		}
	}
}

// ensureJob creates a job for a key if there is none, and if this silo owns the key. It queues the job if the job is new, or if
// changed is set. The caller holds s.mu.
func (s *scheduler) ensureJob(p *process, key string, changed bool) {
	j := p.jobs[key]
	if j == nil {
		g, held := s.grantFor(p, key)
		if !held {
			return
		}

		j = &job{process: p, key: key, grant: g, deps: newDependencies()}
		p.jobs[key] = j
		if p.kind.Stays { // a long-running process, such as a Bind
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
	p := j.process
	j.removed = true
	delete(p.jobs, j.key)
	delete(p.dirty, j)
	delete(p.failing, j)

	if j.retry != nil {
		j.retry.Stop()
	}
	if j.cancel != nil {
		j.cancel()
	}

	s.dropDependencies(j, j.deps, newDependencies())
	s.finishInRound(j)
}

// enqueue schedules a run of a job. If the job is running, it runs again afterwards. The caller holds s.mu.
func (s *scheduler) enqueue(j *job) {
	switch {
	case j.removed || s.stopped:
		return
	case j.retry != nil && j.process.kind.Acts:
		// A failed action waits for its timer, however often its variable changes.
		return
	case j.queued:
		j.checkRecordOnly = false
		return
	case j.running:
		j.rerun = true
		return
	}

	if j.retry != nil {
		j.retry.Stop()
		j.retry = nil
	}

	j.queued = true
	s.queue = append(s.queue, j)
	s.workReady.Signal()
}

// outputsChanged is called when the record of a job changes. It queues a comparison of the record with what the job's last run
// left there. The job's own writes cause such calls too. The purpose of the comparison is to detect a previous owner's writes that
// arrive after the job has moved.
func (s *scheduler) outputsChanged(id wire.ID) {
	name, key, _ := record.Split(id.Key())
	s.mu.Lock()
	defer s.mu.Unlock()

	p := s.processes[name]
	if p == nil {
		return
	}

	switch j := p.jobs[key]; {
	case j == nil || j.removed || j.queued || s.stopped:
	case j.running:
		j.recordChanged = true
	case j.retry != nil:
		// The job has failed, and its retry reads the record anyway. A comparison would take the place of that retry.
	default:
		s.enqueue(j)
		j.checkRecordOnly = true
	}
}

// recordUnchanged reports whether j's record is as its last run left it. The caller does not hold the lock.
func (s *scheduler) recordUnchanged(ctx context.Context, j *job) (same bool) {
	entries, err := record.Read(ctx, s.host.config.Engine, j.process.name, j.key)
	return err == nil && maps.Equal(entries, j.outputs)
}

// runWorker is the loop of one worker. It takes jobs from the queue until the scheduler stops, and holds s.mu except while a job
// runs.
func (s *scheduler) runWorker() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for {
		for len(s.queue) == 0 && !s.stopped {
			s.workReady.Wait()
		}

		if s.stopped {
			return
		}

		j := s.queue[0]
		s.queue[0] = nil
		s.queue = s.queue[1:]
		j.queued = false

		if j.removed {
			continue
		}

		if s.mustNotStart(j) {
			s.finishInRound(j) // the other keys must not wait for it
			continue
		}

		ctx, cancel := context.WithTimeout(s.host.lifetime, s.host.timing.run)
		checkRecordOnly := j.checkRecordOnly
		j.running = true
		j.cancel = cancel
		j.checkRecordOnly = false
		j.recordChanged = false
		s.running++
		s.runStarts[j] = time.Now()

		if checkRecordOnly {
			s.mu.Unlock()
			same := s.recordUnchanged(ctx, j)
			cancel()

			s.mu.Lock()
			s.markNotRunning(j)
			if j.rerun || !same {
				j.rerun = false
				s.enqueue(j)
			} else if j.recordChanged {
				s.enqueue(j)
				j.checkRecordOnly = j.queued
			}

			continue
		}

		j.runDeps = newDependencies()
		_, inRound := j.process.round[j]
		s.mu.Unlock()

		err := s.run(ctx, j)
		cancel()
		s.mu.Lock()
		s.markNotRunning(j)
		s.runs++
		s.handleResult(j, err, inRound)

		if j.workerReplaced {
			j.workerReplaced = false
			s.replacedWorkers--
			return
		}
	}
}

// maxReplacedWorkers is how many actions may wait without taking a worker from other processes.
const maxReplacedWorkers = 256

// replaceWorker starts a new worker, because the one that runs j may wait for a long time in an action. The old worker ends after
// this run.
func (s *scheduler) replaceWorker(j *job) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !j.workerReplaced && s.replacedWorkers < maxReplacedWorkers {
		j.workerReplaced = true
		s.replacedWorkers++
		s.host.tasks.TryGo(s.runWorker)
	}
}

// markNotRunning records that j has stopped running.
func (s *scheduler) markNotRunning(j *job) {
	j.running = false
	j.cancel = nil
	if !j.process.kind.Stays {
		s.running--
		delete(s.runStarts, j)
	}

	if j.onRunEnd != nil {
		j.onRunEnd()
		j.onRunEnd = nil
	}
}

// handleResult handles the result of a run. After a success, the job depends only on what that run has read. After a failure, the
// job is retried later. inRound is true if the run began after the job's round did, and therefore counts for that round. The
// caller holds s.mu.
func (s *scheduler) handleResult(j *job, err error, inRound bool) {
	if j.removed {
		// Drop the dependencies that the job registered after it was removed.
		s.dropDependencies(j, j.deps, newDependencies())
		return
	}

	p := j.process
	j.failure.Note(err)
	if err == nil {
		s.dropDependencies(j, j.deps, j.runDeps)
		j.deps = j.runDeps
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
		s.finishInRound(j)
	}

	switch {
	case j.rerun:
		j.rerun = false
		s.enqueue(j)
	case j.recordChanged && err == nil && !j.queued:
		s.enqueue(j)
		j.checkRecordOnly = j.queued
	}
}

// failed schedules a retry of j, with exponential backoff. Only the first of a process's consecutive failures is logged.
func (s *scheduler) failed(j *job, err error) {
	if !s.logged[j.process.name] {
		s.logged[j.process.name] = true
		s.host.log.Error("a process failed and will be retried with backoff; siloctl status counts the keys that fail",
			"process", j.process.name, "key", j.key, "error", err)
	}

	if len(j.process.failing) == 0 {
		j.process.failingSince = time.Now()
	}

	j.process.failing[j] = struct{}{}
	delay := backoff.Doubled(10*time.Millisecond, j.failures, s.host.timing.backoff)
	j.failures++

	j.retry = time.AfterFunc(delay, func() {
		s.mu.Lock()
		defer s.mu.Unlock()

		if j.process.kind.Acts {
			j.retry = nil
		}

		s.enqueue(j)
	})
}

// noveltyState returns a state that holds only the novelty (the new part of a delta), for the jobs that have a change filter: a
// function (wire.Concern) that tests whether a change matters to the job. It returns nil if no job has a filter for the variable,
// or if anything may have changed.
func (s *scheduler) noveltyState(id wire.ID, novelty []byte) wire.Object {
	s.mu.Lock()
	hasChangeFilters := len(s.byChangeFilter[id]) > 0
	s.mu.Unlock()

	if !hasChangeFilters || novelty == nil {
		return nil
	}

	state := s.host.kinds[id.Kind()].Variable().Lattice.New()
	if _, err := state.Join(novelty); err != nil {
		return nil
	}

	return state
}

// variableChanged queues the jobs of the variable's own key, and the jobs that have read the variable or listed its family. A nil
// novelty means that anything may have changed, or that the variable is deleted.
func (s *scheduler) variableChanged(id wire.ID, novelty []byte) {
	state := s.noveltyState(id, novelty)
	s.mu.Lock()
	defer s.mu.Unlock()

	if processes := s.processesOf[id.Kind()]; len(processes) > 0 {
		s.keys[id.Kind()][id.Key()] = struct{}{}
		for _, p := range processes {
			s.ensureJob(p, id.Key(), true)
		}

		if novelty == nil {
			s.dropFinalized(id)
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

	// A job with a change filter runs again only if its filter accepts the change.
	for j := range s.byChangeFilter[id] {
		if state == nil || j.deps.changeFilters[id](state) {
			s.enqueue(j)
			delete(s.byChangeFilter[id], j)
		}
	}
}

// viewChanged marks the jobs and shared values that depend on a view, so that they are recomputed in the next round.
func (s *scheduler) viewChanged(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for v := range s.sharedByView[name] {
		v.changed = true
	}

	delete(s.sharedByView, name)
	jobs := s.byView[name]
	delete(s.byView, name)

	affected := map[*process]struct{}{}
	for j := range jobs {
		if !j.removed {
			j.process.dirty[j] = struct{}{}
			affected[j.process] = struct{}{}
		}
	}

	for p := range affected {
		s.startRound(p)
	}
}

func newDependencies() dependencies {
	return dependencies{map[wire.ID]struct{}{}, map[wire.ID]wire.Concern{}, map[string]struct{}{}, map[string]struct{}{}, map[wire.ID]struct{}{}}
}

// addDependency records that the current run of j depends on key, both in the job's dependencies and in the scheduler's index.
// The run calls it before it reads, so that it misses no change. The caller holds s.mu.
func addDependency[K comparable, V any](s *scheduler, j *job, key K, value V, deps, runDeps map[K]V, index map[K]map[*job]struct{}) {
	if j.removed {
		return
	}
	deps[key], runDeps[key] = value, value
	addToIndex(index, key, j)
}

func addToIndex[K, V comparable](index map[K]map[V]struct{}, k K, v V) {
	if index[k] == nil {
		index[k] = map[V]struct{}{}
	}
	index[k][v] = struct{}{}
}

// dropDependencies removes j from the indexes for every dependency that is in old and not in current.
func (s *scheduler) dropDependencies(j *job, old, current dependencies) {
	dropFromIndex(j, old.variables, current.variables, s.byVariable)
	dropFromIndex(j, old.changeFilters, current.changeFilters, s.byChangeFilter)
	dropFromIndex(j, old.families, current.families, s.byFamily)
	dropFromIndex(j, old.outputs, current.outputs, s.byOutput)
	dropFromIndex(j, old.views, current.views, s.byView)
}

func dropFromIndex[K comparable, V any](j *job, old, current map[K]V, index map[K]map[*job]struct{}) {
	for k := range old {
		if _, isCurrent := current[k]; isCurrent {
			continue
		}

		delete(index[k], j)
		if len(index[k]) == 0 {
			delete(index, k)
		}
	}
}
