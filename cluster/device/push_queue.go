package device

import (
	"slices"
	"sort"
)

// See doc.go for the terms that this file uses.

// queue determines the order in which the changes of all logs are pushed.
//
// A variable that the silo has postponed is parked: its changes leave the queue, and are pushed from its log, in separate pushes.
// So no matter how many of them are pending, other changes need not skip over them, and do not stay in memory behind them.
type queue struct {
	*env
	groups *groupOrder

	entries []*entry // in the order of their ordinals; some may be done or parked
	parked  []*variable
	retry   bool // a parked variable may have changes to retry
}

// add is called for each entry that is appended to a log.
func (q *queue) add(v *variable, e *entry) {
	if !v.parked {
		q.entries = append(q.entries, e)
	} else if !v.paused {
		q.retry = true
	}
}

// queued reports whether an entry in the queue still has to be pushed from the queue.
func (q *queue) queued(e *entry) bool { return !e.done && !q.vars.byID[e.Variable].parked }

// trim drops the oldest entries while they are done or parked.
func (q *queue) trim() {
	for len(q.entries) > 0 && !q.queued(q.entries[0]) {
		q.entries[0], q.entries = nil, q.entries[1:]
	}
}

func (q *queue) park(v *variable) {
	if !v.parked {
		v.parked, q.parked = true, append(q.parked, v)
	}
}

// retryParked makes the next push consider the parked variables.
func (q *queue) retryParked() { q.retry = len(q.parked) > 0 }

// unpark unparks each variable that has nothing left to retry.
func (q *queue) unpark() {
	q.parked = slices.DeleteFunc(q.parked, func(v *variable) bool {
		v.parked = v.paused || len(v.resubmissions) > 0 || v.unanswered() != nil
		return !v.parked
	})
}

// requeue puts the parked changes back among the others, in their order. A new session needs that: an authorization hook on the
// silo may allow a change because of an earlier one, and the silo remembers only the changes that it has postponed in the same
// session.
func (q *queue) requeue() {
	if len(q.parked) == 0 {
		return
	}

	q.parked = slices.DeleteFunc(q.parked, func(v *variable) bool {
		v.parked = len(v.resubmissions) > 0
		return !v.parked
	})

	q.entries = nil
	for _, v := range q.vars.byID {
		if !v.parked {
			q.entries = append(q.entries, v.unanswered()...)
		}
	}

	sort.Slice(q.entries, func(i, j int) bool { return q.entries[i].ordinal < q.entries[j].ordinal })
}

func (q *queue) startOver() {
	q.entries = nil
	q.parked = nil
}

// offerQueued calls add with the oldest changes that are not parked, until add returns false. isDue reports whether the changes
// from an ordinal onwards may be pushed now.
func (q *queue) offerQueued(isDue func(ordinal uint64) bool, add func(*entry) bool) {
	if len(q.entries) == 0 || !isDue(q.entries[0].ordinal) {
		return
	}

	barrier := q.groups.barrier()
	for _, e := range q.entries {
		if e.ordinal >= barrier || q.queued(e) && !add(e) {
			return
		}
	}
}

// offerParked is offerQueued for the parked variables that are not paused. When the push is full, it rotates the list, so that no
// variable is always first.
func (q *queue) offerParked(isDue func(ordinal uint64) bool, add func(*entry) bool) {
	if !q.retry {
		return
	}

	q.unpark()
	q.retry = false
	barrier := q.groups.barrier()
	for i, v := range q.parked {
		if v.paused || len(v.resubmissions) > 0 {
			continue
		}

		q.retry = true
		log := v.unanswered()
		if !isDue(log[0].ordinal) {
			continue
		}

		if v.waitReason != "" && v.lattice != nil { // one change is enough to learn whether the silo accepts them now
			log = log[:1]
		}

		for _, e := range log {
			if e.ordinal >= barrier {
				break
			}

			if !e.done && !add(e) {
				q.parked = slices.Concat(q.parked[i+1:], q.parked[:i+1])
				return
			}
		}
	}
}
