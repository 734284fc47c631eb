package actor

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Node.admit (serve.go) creates a servedRequest for each request, and keeps it in Node.served until the handler returns. A
// cancellation, a lost connection or Stop finds it there and ends its context. No reply is sent then. Most handlers never call
// Done, so servedRequest creates a real context only for handlers that do.

// servedRequest is a request that is being served, and the context of its handler. It costs no timer and no channel unless a
// goroutine waits for it to end.
type servedRequest struct {
	env      *Envelope
	from     origin
	handler  Handler
	size     int // the payload's size, as counted against the limits
	deadline time.Time
	next     *servedRequest // the next request in the same requestQueue
	table    *servedTable

	mu      sync.Mutex
	err     error                      // set once the request has ended
	waiting atomic.Pointer[stdContext] // nil until the first call of Done; then it points to std
	std     stdContext

	watcher  func() // the function to call when the request ends (see Watcher), or nil
	watchers uint32 // the number of watchers so far; distinguishes a watcher from its successors
	hasTimer bool   // a deadline timer has been started for a watcher
}

// stdContext is a standard library context, which can propagate its cancellation to child contexts.
type stdContext struct {
	context.Context
	cancel context.CancelFunc
}

// key identifies the request among all requests that a node serves.
func (s *servedRequest) key() callKey {
	return callKey{s.from.peer, s.env.SenderIncarnation, s.env.Id, s.from.channel}
}

// Deadline implements context.Context.
func (s *servedRequest) Deadline() (time.Time, bool) { return s.deadline, true }

// Done implements context.Context.
func (s *servedRequest) Done() <-chan struct{} {
	if w := s.waiting.Load(); w != nil {
		return w.Done()
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	w := s.waiting.Load()
	if w == nil {
		w = &s.std

		// The real context must report the same error that Err has reported.
		if s.err == context.Canceled { // it was cancelled before its deadline, which may have passed since
			w.Context, w.cancel = context.WithCancel(context.Background())
			w.cancel()
		} else {
			w.Context, w.cancel = context.WithDeadline(context.Background(), s.deadline)
		}

		s.waiting.Store(w)
	}

	return w.Done()
}

// Err implements context.Context.
func (s *servedRequest) Err() error {
	if w := s.waiting.Load(); w != nil {
		return w.Err()
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.err == nil && !time.Now().Before(s.deadline) {
		s.err = context.DeadlineExceeded
	}

	return s.err
}

// Value implements context.Context. A servedRequest has no values of its own. But package context uses Value, after it has called
// Done, to find the context that cancels its children.
func (s *servedRequest) Value(key any) any {
	if w := s.waiting.Load(); w != nil {
		return w.Value(key)
	}
	return nil
}

// end cancels the request's context, unless its deadline has already ended it.
func (s *servedRequest) end() {
	s.mu.Lock()
	if s.err == nil {
		s.err = context.Canceled
	}
	if w := s.waiting.Load(); w != nil {
		w.cancel()
	}
	watched := s.watcher != nil
	s.mu.Unlock()

	if watched {
		s.notifyWatcher()
	}
}

// callKey identifies a request among all requests that a node serves.
type callKey struct {
	peer        *peer
	incarnation uint64
	id          uint64
	channel     Channel
}

// servedTable holds the requests that are being served and whose callers still wait for a reply.
type servedTable struct {
	table[callKey, servedRequest]
	timerScheduled atomic.Bool // a call of startDeadlineTimers is scheduled
}

// add reports false when the request is being served already.
func (t *servedTable) add(r *servedRequest) bool {
	k := r.key()
	s := t.lock(k.id)
	defer s.Unlock()

	if s.get(k.id, k) != nil {
		return false
	}

	r.table = t
	s.put(k.id, k, r)
	return true
}

// remove reports whether the request had not been cancelled.
func (t *servedTable) remove(k callKey) bool { return t.take(k) != nil }

func (t *servedTable) take(k callKey) *servedRequest {
	s := t.lock(k.id)
	defer s.Unlock()

	r := s.get(k.id, k)
	if r != nil {
		s.delete(k.id, k)
	}

	return r
}

func (t *servedTable) cancel(k callKey) {
	if r := t.take(k); r != nil {
		r.end()
	}
}

func (t *servedTable) cancelFrom(p *peer, ch Channel) {
	t.cancelIf(func(k callKey, _ *servedRequest) bool { return k.peer == p && k.channel == ch })
}

// cancelConnection cancels the requests that arrived over the connection whose queue is r.
func (t *servedTable) cancelConnection(r *requestQueue) {
	t.cancelIf(func(_ callKey, s *servedRequest) bool { return s.from.requestQueue == r })
}

func (t *servedTable) cancelAll() {
	t.cancelIf(func(callKey, *servedRequest) bool { return true })
}

func (t *servedTable) cancelIf(match func(callKey, *servedRequest) bool) {
	var ended []*servedRequest
	t.deleteIf(func(k callKey, r *servedRequest) bool {
		if !match(k, r) {
			return false
		}
		ended = append(ended, r)
		return true
	})

	for _, r := range ended { // outside the locks, because end runs callbacks
		r.end()
	}
}
