package actor

import (
	"context"
	"time"
)

// A cheap way to learn that a served request has ended. Package grains/host uses it for turns. A cancellation calls the watcher's
// function directly (servedRequest.end). Only a deadline needs a timer, and startDeadlineTimers starts one for the few requests
// that are still running after up to watchTimerDelay.

// watchTimerDelay is the longest time for which a watched request has no timer for its deadline. Nearly all requests end before
// they get one.
const watchTimerDelay = time.Second

// Watcher signals the end of a request. It costs less than the channel of its context, which requires a timer.
type Watcher servedRequest

// Watch returns the watcher of a handler's context. It is nil for other contexts, and for one that has ended or ends soon.
func Watch(ctx context.Context) *Watcher {
	s, ok := ctx.(*servedRequest)
	if !ok || s.endsSoon() {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.err != nil {
		return nil
	}

	return (*Watcher)(s)
}

// AfterFunc is [context.AfterFunc], but f must not block: it may run on the goroutine that ends the request.
func (w *Watcher) AfterFunc(f func()) (stop func() bool) {
	s := (*servedRequest)(w)
	s.mu.Lock()

	// A request can hold one watcher (servedRequest.watcher). A second watcher, and a request that has ended, ends soon or has a
	// timer already, use package context.
	if s.err != nil || s.watcher != nil || s.hasTimer || s.endsSoon() {
		s.mu.Unlock()
		return context.AfterFunc(s, f)
	}
	s.watchers++
	s.watcher = f
	number := s.watchers
	s.mu.Unlock()

	// One timer serves all requests of the node. t.timerScheduled reports whether it is scheduled.
	if t := s.table; !t.timerScheduled.Load() && !t.timerScheduled.Swap(true) {
		time.AfterFunc(watchTimerDelay, t.startDeadlineTimers)
	}

	return func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()

		if s.watcher == nil || s.watchers != number {
			return false
		}

		s.watcher = nil
		return true
	}
}

// endsSoon reports whether startDeadlineTimers might run after the deadline.
func (s *servedRequest) endsSoon() bool { return time.Until(s.deadline) <= 2*watchTimerDelay }

// startDeadlineTimers starts a deadline timer for each watched request that has none, so that its watcher is notified at the
// deadline.
func (t *servedTable) startDeadlineTimers() {
	t.timerScheduled.Store(false) // clear this first, so that a request that is missed below sets it again
	var all []*servedRequest

	// This deletes nothing. It only lists the requests.
	t.deleteIf(func(_ callKey, s *servedRequest) bool {
		all = append(all, s)
		return false
	})

	for _, s := range all {
		s.mu.Lock()
		needsTimer := s.watcher != nil && !s.hasTimer
		s.hasTimer = s.hasTimer || needsTimer
		s.mu.Unlock()

		if needsTimer {
			context.AfterFunc(s, s.notifyWatcher)
		}
	}
}

// notifyWatcher calls the watcher's function, once.
func (s *servedRequest) notifyWatcher() {
	s.mu.Lock()
	f := s.watcher
	s.watcher = nil
	s.mu.Unlock()

	if f != nil {
		f()
	}
}
