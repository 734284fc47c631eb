package actor

import (
	"context"
	"time"
)

// A cheap way to hear that a served request has ended. Package grains/host uses it for turns. A cancellation calls the
// watcher's function directly (served.end). Only a deadline needs a timer, and giveTimers adds one to the few requests that
// are still there after up to watchTime.

// watchTime is how long a watched request goes without a timer for its deadline, at most. Nearly all end without one.
const watchTime = time.Second

// Watcher tells of the end of a request. That costs less than the channel of its context, which requires a timer.
type Watcher served

// Watch returns the watcher of a handler's context. It is nil for other contexts, and for one that has ended or ends soon.
func Watch(ctx context.Context) *Watcher {
	s, ok := ctx.(*served)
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
	s := (*served)(w)
	s.mu.Lock()

	// A request has room for one watcher (served.watcher). A second one, and a request that has ended, ends soon or has a
	// timer already, use package context.
	if s.err != nil || s.watcher != nil || s.timed || s.endsSoon() {
		s.mu.Unlock()
		return context.AfterFunc(s, f)
	}
	s.watchers++
	s.watcher = f
	number := s.watchers
	s.mu.Unlock()

	// One timer serves all requests of the node. watched says that it is set.
	if t := s.table; !t.watched.Load() && !t.watched.Swap(true) {
		time.AfterFunc(watchTime, t.giveTimers)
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

// endsSoon says that giveTimers might come after the deadline.
func (s *served) endsSoon() bool { return time.Until(s.deadline) <= 2*watchTime }

// giveTimers sees to it that the watchers of all requests hear of their deadlines.
func (t *servedTable) giveTimers() {
	t.watched.Store(false) // first: a request that is missed below sets it again
	var all []*served

	// This deletes nothing. It only lists the requests.
	t.deleteIf(func(_ callKey, s *served) bool {
		all = append(all, s)
		return false
	})

	for _, s := range all {
		s.mu.Lock()
		lacks := s.watcher != nil && !s.timed
		s.timed = s.timed || lacks
		s.mu.Unlock()

		if lacks {
			context.AfterFunc(s, s.tellWatcher)
		}
	}
}

// tellWatcher calls the watcher's function, once.
func (s *served) tellWatcher() {
	s.mu.Lock()
	f := s.watcher
	s.watcher = nil
	s.mu.Unlock()

	if f != nil {
		f()
	}
}
