package host

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// sealTime is how long a run of a process may go on after its key was sealed; then its context ends.
const sealTime = 2 * time.Second

// Seal gives up the keys of processes in these rows of the slot table, before the silo hands those slots to others. No new
// run begins there. Runs that are under way end, or are cancelled after 2 seconds. Operators are not sealed: two instances
// of one do no harm.
//
// Seal returns at once. It calls drained with the rows that have no run left, beginning with those that had none. These
// calls come one at a time, on another goroutine. Each row is reported once, unless the host stops meanwhile.
//
// The standing in which these rows are sealed must have been published before.
func (h *Host) Seal(rows []view.Row, drained func([]view.Row)) {
	left, ended := h.scheduler.seal(rows, h.config.Standing().Table()) // Config.Views may still have an older membership
	h.work.TryGo(func() {
		var empty []view.Row
		for i, n := range left {
			if n == 0 {
				empty = append(empty, rows[i])
			}
		}
		for runs := cap(ended); ; runs-- {
			if len(empty) > 0 {
				drained(empty)
			}
			if runs == 0 {
				return
			}
			empty = nil
			select {
			case i := <-ended:
				if left[i]--; left[i] == 0 {
					empty = append(empty, rows[i])
				}
			case <-h.life.Done():
				return
			}
		}
	})
}

// seal removes the jobs whose keys are in rows. left counts, for each row, the runs that are under way. ended gets the index
// of the row whenever one of them ends. Its capacity is their number.
func (s *scheduler) seal(rows []view.Row, table *view.Table) (left []int, ended chan int) {
	type slot struct {
		kind string
		slot int
	}
	at := map[slot]int{}
	for i, r := range rows {
		for _, kind := range table.Kinds(r.Pool) {
			at[slot{kind, r.Slot}] = i
		}
	}
	left = make([]int, len(rows))
	var running []*job
	var in []int
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.processes {
		for key, j := range p.jobs {
			i, sealed := at[slot{p.name, view.Slot(wire.NewID(p.name, key))}]
			if !sealed {
				continue
			}
			cancel := j.cancel
			j.cancel = nil // it may end by itself
			s.remove(j)
			if j.running {
				left[i]++
				running, in = append(running, j), append(in, i)
				if p.kind.Stays {
					cancel()
				} else {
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
