package host

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file contains the scheduler's data (a process, and a job for each of its keys on this silo), the execution of one run, and
// rounds. A change of a variable queues a job immediately. A change of a view only marks the job as dirty, and all dirty jobs of
// the process are later queued together, which is called a round. scheduler.go contains the queue and the workers. All methods of
// scheduler in this file, except run, are called with the scheduler's lock held.

// process is one process on this silo. The scheduler's lock guards it.
type process struct {
	name string
	kind *wire.ProcessKind
	jobs map[string]*job // by key, for the keys that this silo owns

	// A round runs the jobs that are dirty. The next round begins at least kind.Round after the last of those runs has ended.
	dirty     map[*job]struct{} // jobs whose last run read a view that has changed since
	round     map[*job]struct{} // the jobs of the current round that have not run yet; nil between rounds
	lastRound time.Time
	timerSet  bool // a timer is set to start the next round

	subsets     keySubsets
	bulk        map[string]*bulkCatchUp // by family
	newestToken atomic.Uint64           // the newest fencing token of the slots that this silo holds

	shared  map[string]*sharedValue // the values of dataflow.Shared, by name
	failing map[*job]struct{}       // jobs whose last run failed
	// failingSince is when the failing set last became non-empty.
	failingSince time.Time
}

// job is one key of a process.
type job struct {
	process *process
	key     string
	grant   view.Grant // the slot and fencing token under which it runs

	queued, running  bool
	checkRecordOnly  bool // queued to compare its record (outputs.go) with outputs, and to run if they differ
	rerun            bool // a dependency changed during the run
	recordChanged    bool // the job's record changed during the run
	workerReplaced   bool // a new worker has taken the place of the one that runs this job; see replaceWorker
	removed          bool // the silo no longer owns the job
	cancel           context.CancelFunc
	onRunEnd         func() // called once when the current run ends; nil unless something waits for that
	retry            *time.Timer
	failures         int
	failure          wire.Failing
	replicaMayBeDown atomic.Bool // a replica of a trigger's variable may be down; see runEngine.Align

	// Only the goroutine that runs the job uses these three fields, and it does so without the lock.
	outputs       map[string]struct{} // the entries of the job's record, as the last run left them
	uncertain     uncertainEntries    // the state of the uncertain entries of that record
	unsavedRecord []byte              // an action's record that runEngine.Finish has not managed to save yet

	deps    dependencies // what the last successful run read, and everything that was read since
	runDeps dependencies // what the current run has read so far

	caughtUp     catchUpState
	waitingReads int // how many reads of the current run may be waiting to catch up; see runEngine.waitInterruptibly
}

// dependencies lists the data that a run depends on.
type dependencies struct {
	variables     map[wire.ID]struct{}
	changeFilters map[wire.ID]wire.Concern // variables of which only the changes that a filter (wire.Concern) accepts matter
	families      map[string]struct{}      // families whose keys were listed
	views         map[string]struct{}
	outputs       map[wire.ID]struct{} // variables that appear in the job's record; only their deletion matters
}

// sharedValue is a value that the runs of a process share.
type sharedValue struct {
	done    chan struct{} // closed when value and err are set
	value   any
	err     error
	views   map[string]struct{}
	changed bool   // one of the views has changed since it was read
	token   uint64 // jobs with a fencing token up to this value may use the shared value
}

// Progress counts the jobs, runs and rounds of the processes on a silo.
type Progress struct {
	Keys    int // keys for which this silo runs processes
	Queued  int
	Running int
	Dirty   int // jobs that wait for a round
	Failing int // jobs whose last run failed, and that will be retried
	Runs    int // runs that have ended since the host started
	Rounds  int // rounds that have begun since the host started
}

// Progress returns the current counts for the processes of this silo.
func (h *Host) Progress() Progress {
	s := h.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()

	p := Progress{Queued: len(s.queue), Running: s.running, Runs: s.runs, Rounds: s.rounds}
	for _, process := range s.processes {
		p.Keys += len(process.jobs)
		p.Dirty += len(process.dirty)
		p.Failing += len(process.failing)
	}

	return p
}

// Idle reports whether no process on this silo is running or due to run. It cannot account for changes of variables or views that
// are still in transit to this silo.
func (h *Host) Idle() bool {
	s := h.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.started || len(s.queue) > 0 || s.running > 0 {
		return false
	}

	for _, p := range s.processes {
		if len(p.dirty)+len(p.failing) > 0 || p.round != nil {
			return false
		}
	}

	return true
}

// run calls the process's function once for j, or finalizes j if its variable is deleted. The lock is not held. A panic
// becomes an error.
func (s *scheduler) run(ctx context.Context, j *job) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("it panicked: %v\n%s", p, debug.Stack())
		}
	}()

	t := &runEngine{engine: s.host.config.Engine, scheduler: s, job: j}
	if s.host.isDeleted(wire.NewID(j.process.kind.Of, j.key)) {
		return t.finalize(ctx)
	}
	if err := j.process.kind.Run(ctx, t, j.key); err != nil {
		return err
	}

	return t.forgetDeleted(ctx)
}

// runContinuously is for a process whose run does not return (ProcessKind.Stays). It runs j on a goroutine of its own, and
// again after each failure, until the silo loses the key.
func (s *scheduler) runContinuously(j *job) {
	ctx, cancel := context.WithCancel(s.host.lifetime)
	j.running = true
	j.cancel = cancel

	s.host.tasks.TryGo(func() {
		defer cancel()

		for lastLogged := ""; ; {
			start := time.Now()
			err := s.run(ctx, j)
			j.failure.NoteRun(err, time.Since(start), s.host.timing.backoff)

			if !backoff.Sleep(ctx, s.host.timing.backoff) {
				break
			}

			if text := fmt.Sprint(err); text != lastLogged {
				lastLogged = text
				s.host.log.Error("a process failed and will be retried", "process", j.process.name, "error", err)
			}
		}

		s.mu.Lock()
		defer s.mu.Unlock()

		s.markNotRunning(j)
	})
}

// grantFor returns the grant under which the silo holds a key of p, if it does. The silo may currently have no lease. In that
// case runs fail, and are retried.
func (s *scheduler) grantFor(p *process, key string) (view.Grant, bool) {
	return s.host.config.Standing().Holds(wire.NewID(p.name, key))
}

// owns reports whether the newest membership still gives this silo the grant of j. A sealed slot, one that is about to move, counts
// as owned: Seal ends its jobs, and has to find the runs that are in progress.
func (s *scheduler) owns(j *job) bool {
	row, ok := s.host.config.Standing().Table().Of(wire.NewID(j.process.name, j.key))
	return ok && row.Holder.ID == s.host.config.Self && row.Token == j.grant.Token
}

// startRound starts a round of p if p has dirty jobs and no round is in progress. If it is too early for the next round, it sets
// a timer instead.
func (s *scheduler) startRound(p *process) {
	if s.stopped || p.round != nil || len(p.dirty) == 0 {
		return
	}

	if wait := time.Until(p.lastRound.Add(p.kind.Round)); wait > 0 {
		if !p.timerSet {
			p.timerSet = true
			time.AfterFunc(wait, func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				p.timerSet = false
				s.startRound(p)
			})
		}

		return
	}

	s.rounds++
	p.round = p.dirty
	p.dirty = map[*job]struct{}{}

	// A shared value whose views have changed is computed again, by the first run of the round that asks for it.
	for name, v := range p.shared {
		if v.changed {
			delete(p.shared, name)
		}
	}

	for j := range p.round {
		s.enqueue(j)
	}
}

// finishInRound removes j from the current round, and ends the round if j was its last job.
func (s *scheduler) finishInRound(j *job) {
	p := j.process
	if _, inRound := p.round[j]; !inRound {
		return
	}

	delete(p.round, j)
	if len(p.round) == 0 {
		p.round = nil
		p.lastRound = time.Now()
		s.startRound(p)
	}
}

func (s *scheduler) markDirty(j *job) {
	if !j.removed {
		j.process.dirty[j] = struct{}{}
		s.startRound(j.process)
	}
}
