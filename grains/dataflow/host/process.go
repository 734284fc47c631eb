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

// This file has the scheduler's data (a process, and a job for each of its keys on this silo), one run of a job, and rounds.
// A change of a variable queues a job at once. A change of a view only marks it as dirty, and a round later queues all dirty
// jobs of the process. scheduler.go has the queue and the workers. The scheduler's lock is held in all its methods here but
// run.

// process is one process on this silo. The scheduler's lock guards it.
type process struct {
	name string
	kind *wire.ProcessKind
	jobs map[string]*job // of the keys that this silo owns

	// A round runs the jobs that are dirty. The next round begins at least kind.Round after the last of those runs has ended.
	dirty     map[*job]struct{} // a view that the last run read has changed
	round     map[*job]struct{} // of the round under way, not run yet; nil between rounds
	lastRound time.Time
	timer     bool // a timer will begin a round

	own         ownShares
	bulk        map[string]*bulkCatchUp // by family
	newestToken atomic.Uint64           // of the slots that this silo holds

	shared  map[string]*shared // the values of dataflow.Shared, by name
	failing map[*job]struct{}  // whose last run failed
	// failingSince is since when failing has not been empty.
	failingSince time.Time
}

// job is one key of a process.
type job struct {
	p     *process
	key   string
	grant view.Grant // the slot and fencing token under which it runs

	queued, running bool
	checkOnly       bool // queued to compare its record with outputs, and to run if they differ
	again           bool // something changed while it ran
	suspect         bool // its record changed while it ran
	replaced        bool // another worker has replaced the one that runs it
	gone            bool // the silo does not own it any more
	cancel          context.CancelFunc
	over            func() // is called, once, when the present run has ended; nil while nobody waits for that
	retry           *time.Timer
	failures        int
	failure         wire.Failing
	lacksReplica    atomic.Bool // see turn.Align

	// Only the goroutine that runs the job uses these three, without the lock.
	outputs map[string]struct{} // its record, as the last run left it
	doubts  doubts              // about the entries of that record
	unsaved []byte              // see wire.Fenced.Finish

	read  reads // what the last whole run read, and what was read since
	fresh reads // what the present run has read so far

	caughtUp caughtUp
	waits    int // how many reads of the present run may be waiting to catch up; see turn.waiting
}

// reads are what a run depends on.
type reads struct {
	variables map[wire.ID]struct{}
	concerns  map[wire.ID]wire.Concern // variables of which only some changes matter
	families  map[string]struct{}      // whose keys were listed
	views     map[string]struct{}
	outputs   map[wire.ID]struct{} // variables that its record names: only their deletion matters
}

// shared is a value that runs of a process share.
type shared struct {
	done    chan struct{} // closed when value and err are there
	value   any
	err     error
	views   map[string]struct{}
	changed bool   // one of the views has changed since
	token   uint64 // jobs with a fencing token up to this one may use it
}

// Progress says how far the processes of a silo are.
type Progress struct {
	Keys    int // that this silo runs processes for
	Queued  int
	Running int
	Dirty   int // wait for a round
	Failing int // whose last run failed; they are tried again
	Runs    int // that have ended since the start
	Rounds  int // that have begun since the start
}

// Progress says how far the processes of this silo are.
func (h *Host) Progress() Progress {
	s := h.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()

	p := Progress{Queued: len(s.queue), Running: s.running, Runs: s.runs, Rounds: s.rounds}
	for _, of := range s.processes {
		p.Keys += len(of.jobs)
		p.Dirty += len(of.dirty)
		p.Failing += len(of.failing)
	}

	return p
}

// Idle says whether no process of this silo runs or has a reason to. What is on its way here, as changes
// of variables or views, is not known.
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

// run calls the process's function once for j, or retires j if its variable is deleted. The lock is not held. A panic
// becomes an error.
func (s *scheduler) run(ctx context.Context, j *job) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("it panicked: %v\n%s", p, debug.Stack())
		}
	}()

	t := &turn{engine: s.host.config.Engine, s: s, job: j}
	if s.host.isDeleted(wire.NewID(j.p.kind.Of, j.key)) {
		return t.retire(ctx)
	}
	if err := j.p.kind.Run(ctx, t, j.key); err != nil {
		return err
	}

	return t.forgetDeleted(ctx)
}

// runContinuously is for a process whose run does not return (ProcessKind.Stays). It runs j on a goroutine of its own, and
// again after each failure, until the silo loses the key.
func (s *scheduler) runContinuously(j *job) {
	ctx, cancel := context.WithCancel(s.host.life)
	j.running = true
	j.cancel = cancel

	s.host.work.TryGo(func() {
		defer cancel()

		for logged := ""; ; {
			began := time.Now()
			err := s.run(ctx, j)
			j.failure.NoteRun(err, time.Since(began), s.host.timing.backoff)

			if !backoff.Sleep(ctx, s.host.timing.backoff) {
				break
			}

			if text := fmt.Sprint(err); text != logged {
				logged = text
				s.host.log.Error("a process failed and is tried again", "process", j.p.name, "error", err)
			}
		}

		s.mu.Lock()
		defer s.mu.Unlock()

		s.end(j)
	})
}

// held returns the grant under which the silo holds a key of p, if it does. The silo may have no lease at the moment. Then
// runs fail, and are tried again.
func (s *scheduler) held(p *process, key string) (view.Grant, bool) {
	return s.host.config.Standing().Holds(wire.NewID(p.name, key))
}

// owns says whether the newest membership still gives this silo the grant of j. A sealed slot counts as owned: Seal ends its
// jobs, and has to find the runs that are under way.
func (s *scheduler) owns(j *job) bool {
	row, ok := s.host.config.Standing().Table().Of(wire.NewID(j.p.name, j.key))
	return ok && row.Holder.ID == s.host.config.Self && row.Token == j.grant.Token
}

// startRound begins a round of p when there is reason to and the time has come, or sets a timer.
func (s *scheduler) startRound(p *process) {
	if s.stopped || p.round != nil || len(p.dirty) == 0 {
		return
	}

	if wait := time.Until(p.lastRound.Add(p.kind.Round)); wait > 0 {
		if !p.timer {
			p.timer = true
			time.AfterFunc(wait, func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				p.timer = false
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

// ranInRound notes that j needs no run for the round any more.
func (s *scheduler) ranInRound(j *job) {
	p := j.p
	if _, in := p.round[j]; !in {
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
	if !j.gone {
		j.p.dirty[j] = struct{}{}
		s.startRound(j.p)
	}
}
