package host

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// sealTime is how long a run of a process may go on after its key was sealed; then its context ends.
const sealTime = 2 * time.Second

// actionTime replaces sealTime for triggers and invariants, whose actions have effects that a repetition would double.
const actionTime = 30 * time.Second

// Seal gives up the keys of processes in these rows of the slot table, before the silo hands those slots to others. No new
// run begins there. Runs that are under way end, or are cancelled after 2 seconds, and actions after 30. Those that
// wait to catch up are cancelled at once. Operators are
// not sealed: two instances of one do no harm.
//
// Seal returns at once. It calls drained with the rows that have no run left, beginning with those that had none. These
// calls come one at a time, on another goroutine. Each row is reported once, unless the host stops meanwhile.
//
// The standing in which these rows are sealed must have been published before.
func (h *Host) Seal(rows []view.Row, drained func([]view.Row)) {
	h.SealWithin(rows, h.config.CutOff, drained)
}

// SealWithin is Seal for rows whose actions have already had some of their time. It cancels them when cutOff is closed.
func (h *Host) SealWithin(rows []view.Row, cutOff <-chan struct{}, drained func([]view.Row)) {
	hasJobs := h.Progress().Keys > 0
	left, ended := h.scheduler.seal(rows, h.config.Standing().Table(), cutOff) // Config.Views may still have an older membership
	h.work.TryGo(func() {
		var empty []view.Row
		for i, n := range left {
			if n == 0 {
				empty = append(empty, rows[i])
			}
		}

		for runs := cap(ended); ; runs-- {
			if len(empty) > 0 {
				if hasJobs {
					h.spreadBeforeLeaving()
				}
				drained(empty)
			}

			if runs == 0 {
				return
			}

			empty = nil
			select {
			case i := <-ended:
				left[i]--
				if left[i] == 0 {
					empty = append(empty, rows[i])
				}
			case <-h.life.Done():
				return
			}
		}
	})
}

// spreadBeforeLeaving waits until the other silos have what the jobs here have read and written, if this silo is leaving. It may
// have left before the next silo catches up (catchup.go). After one timeout it waits no more, so that a broken link delays a
// shutdown only once.
func (h *Host) spreadBeforeLeaving() {
	own, _ := h.config.Standing().Table().Member(h.config.Self)
	if own.State != view.Leaving || h.config.AwaitSpread == nil || h.spreadFailed.Load() {
		return
	}

	ctx, cancel := context.WithTimeout(h.life, sealTime)
	defer cancel()

	if err := h.config.AwaitSpread(ctx); err != nil {
		h.spreadFailed.Store(true)
		h.log.Warn("processes move before all silos have their latest inputs and outputs", "error", err)
	}
}

// seal removes the jobs whose keys are in rows. left counts, for each row, the runs that are under way. ended gets the index
// of the row whenever one of them ends. Its capacity is their number.
func (s *scheduler) seal(rows []view.Row, table *view.Table, cutOff <-chan struct{}) (left []int, ended chan int) {
	index := table.IndexRows(rows)
	left = make([]int, len(rows))
	var running []*job
	var in []int

	s.mu.Lock()
	defer s.mu.Unlock()

	for _, p := range s.processes {
		for key, j := range p.jobs {
			i, sealed := index.Find(p.name, view.Slot(wire.NewID(p.name, key)))
			if !sealed {
				continue
			}

			cancel := j.cancel
			j.cancel = nil // it may end by itself
			s.remove(j)

			if j.running {
				left[i]++
				running = append(running, j)
				in = append(in, i)

				switch {
				case p.kind.Stays, j.waits > 0:
					cancel()
				case p.kind.HasAction():
					s.host.work.TryGo(func() {
						defer cancel()

						select {
						case <-time.After(actionTime):
						case <-cutOff:
						case <-s.host.life.Done():
						}
					})
				default:
					time.AfterFunc(sealTime, cancel)
				}
			}
		}
	}

	ended = make(chan int, len(running))
	for n, j := range running {
		j.over = func() { ended <- in[n] }
	}

	return left, ended
}

// holdsBack reports whether j has an action that must not begin, because the silo stops or the slot is about to move. The next
// silo runs it then. The lock is held.
func (s *scheduler) holdsBack(j *job) bool {
	return j.p.kind.HasAction() && (s.finishing || s.host.config.Standing().BeginBackground(j.grant) != nil)
}

// Acting returns the slots in which a trigger or an invariant is running.
func (h *Host) Acting() map[view.Place]bool {
	table := h.config.Standing().Table()
	s := h.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()

	at := map[view.Place]bool{}
	for j := range s.began {
		if row, ok := table.Of(wire.NewID(j.p.name, j.key)); ok && j.p.kind.HasAction() {
			at[row.Place] = true
		}
	}

	return at
}

// FinishActions is for a silo that stops with its slots. It lets no new action begin, and waits for those under way until
// ctx ends or the silo loses its lease.
func (h *Host) FinishActions(ctx context.Context) {
	h.scheduler.mu.Lock()
	h.scheduler.finishing = true
	h.scheduler.mu.Unlock()
	for len(h.Acting()) > 0 && h.config.Standing().Leased(h.config.Now()) && backoff.Sleep(ctx, 50*time.Millisecond) {
	}
}
