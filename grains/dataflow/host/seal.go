package host

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// runGracePeriod is how long a run of a process may continue after its key's slot was sealed (see Host.Seal). Then its context is
// cancelled.
const runGracePeriod = 2 * time.Second

// actionGracePeriod replaces runGracePeriod for triggers and invariants, because repeating their actions would duplicate side effects.
const actionGracePeriod = 30 * time.Second

// Seal gives up the keys of processes in the given slots, before the silo hands them over to other silos. Each slot is given as a
// row (view.Row), its entry in the membership. No new run starts in these slots. Runs in progress may finish, but are cancelled
// after 2 seconds, or after 30 seconds for actions. Runs that are waiting to catch up with other silos (catchup.go) are cancelled
// immediately. Operators are not sealed, because two instances of one operator are harmless.
//
// Seal returns immediately. It calls drained with the rows that have no run left, starting with the rows that had no run to begin
// with. These calls are made one at a time, on another goroutine. Each row is reported once, unless the host stops in the
// meantime.
//
// The caller must already have published the view.Standing in which these rows are sealed.
func (h *Host) Seal(rows []view.Row, drained func([]view.Row)) {
	h.SealWithin(rows, h.config.CutOff, drained)
}

// SealWithin is like Seal, for rows whose actions have already used some of their grace period (actionGracePeriod). It cancels the
// actions when cutOff is closed.
func (h *Host) SealWithin(rows []view.Row, cutOff <-chan struct{}, drained func([]view.Row)) {
	hasJobs := h.Progress().Keys > 0
	remaining, ended := h.scheduler.seal(rows, h.config.Standing().Table(), cutOff) // Config.Views may still have an older membership
	h.tasks.TryGo(func() {
		var empty []view.Row
		for i, n := range remaining {
			if n == 0 {
				empty = append(empty, rows[i])
			}
		}

		for runs := cap(ended); ; runs-- {
			if len(empty) > 0 {
				if hasJobs {
					h.replicateBeforeLeaving()
				}
				drained(empty)
			}

			if runs == 0 {
				return
			}

			empty = nil
			select {
			case i := <-ended:
				remaining[i]--
				if remaining[i] == 0 {
					empty = append(empty, rows[i])
				}
			case <-h.lifetime.Done():
				return
			}
		}
	})
}

// replicateBeforeLeaving waits, if this silo is leaving, until the other silos have the data that its jobs have read and written.
// This silo may be gone before the next owner catches up (catchup.go). After one timeout it no longer waits, so that a broken
// connection delays a shutdown only once.
func (h *Host) replicateBeforeLeaving() {
	own, _ := h.config.Standing().Table().Member(h.config.Self)
	if own.State != view.Leaving || h.config.AwaitSpread == nil || h.replicationFailed.Load() {
		return
	}

	ctx, cancel := context.WithTimeout(h.lifetime, runGracePeriod)
	defer cancel()

	if err := h.config.AwaitSpread(ctx); err != nil {
		h.replicationFailed.Store(true)
		h.log.Warn("processes move before all silos have their latest inputs and outputs", "error", err)
	}
}

// seal removes the jobs (the keys of processes) whose slots are in rows. remaining counts the runs in progress for each row.
// Whenever one of these runs ends, the index of its row is sent on ended, whose capacity is the total number of runs.
func (s *scheduler) seal(rows []view.Row, table *view.Table, cutOff <-chan struct{}) (remaining []int, ended chan int) {
	index := table.IndexRows(rows)
	remaining = make([]int, len(rows))
	var running []*job
	var rowIndexes []int

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, p := range s.processes {
		for key, j := range p.jobs {
			i, sealed := index.Find(p.name, view.Slot(wire.NewID(p.name, key)))
			if !sealed {
				continue
			}

			cancel := j.cancel
			j.cancel = nil // keep remove from cancelling the run, which may still finish by itself
			s.remove(j)

			if j.running {
				remaining[i]++
				running = append(running, j)
				rowIndexes = append(rowIndexes, i)

				switch {
				case p.kind.Stays, j.waitingReads > 0: // a long-running process, or a run that waits to catch up
					cancel()
				case p.kind.HasAction():
					s.host.tasks.TryGo(func() {
						defer cancel()

						select {
						case <-time.After(actionGracePeriod):
						case <-cutOff:
						case <-s.host.lifetime.Done():
						}
					})
				default:
					time.AfterFunc(runGracePeriod, cancel)
				}
			}
		}
	}

	ended = make(chan int, len(running))
	for n, j := range running {
		j.onRunEnd = func() { ended <- rowIndexes[n] }
	}

	return remaining, ended
}

// mustNotStart reports whether j has an action that must not start, because the silo is stopping or the slot is about to move.
// The next owner then runs the action. The caller holds s.mu.
func (s *scheduler) mustNotStart(j *job) bool {
	return j.process.kind.HasAction() && (s.shuttingDown || s.host.config.Standing().BeginBackground(j.grant) != nil)
}

// Acting returns the slots in which a trigger or an invariant is running.
func (h *Host) Acting() map[view.Place]bool {
	table := h.config.Standing().Table()
	s := h.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()

	places := map[view.Place]bool{}
	for j := range s.runStarts {
		if row, ok := table.Of(wire.NewID(j.process.name, j.key)); ok && j.process.kind.HasAction() {
			places[row.Place] = true
		}
	}

	return places
}

// FinishActions is for a silo that shuts down without handing over its slots. It prevents new actions from starting, and waits
// for the running actions until ctx ends or the silo loses its lease.
func (h *Host) FinishActions(ctx context.Context) {
	h.scheduler.mu.Lock()
	h.scheduler.shuttingDown = true
	h.scheduler.mu.Unlock()
	for len(h.Acting()) > 0 && h.config.Standing().Leased(h.config.Now()) && backoff.Sleep(ctx, 50*time.Millisecond) {
	}
}
