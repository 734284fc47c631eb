package wire

import (
	"context"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// This file is the grain's side of a method that returns an iterator (a "stream" here). The reader (stream.go) fetches the
// elements in numbered batches, with one call per batch. StreamMethod.pull serves such a call: it finds or opens the iterator in
// the activation's Streams (stream_registry.go), and calls producer.answer, which lets the method's goroutine run in the call's
// turn, and waits until the batch is ready. The last batch is kept, so a repeated call gets the same elements.
//
// A call carries a pull: the stream's id, the number of the batch (seq; 0 opens the stream), the maximum number of elements
// (want), and whether the reader has stopped (over). A batch holds the elements, as values or encoded, and reports whether the
// method has returned (end). It is full at batchBytes. Any status other than batchOK ends the iteration with an error.
//
// The invariant is that the method runs only in a turn of its grain. So a call that resumes the method keeps its turn until the
// method is suspended or has returned, even after the call has been answered (holdTurn). A call that finds the method already
// running releases its turn while it waits (StreamHost.Aside), or takes no turn at all (needsNoTurn). Ending a suspended method
// requires a turn too (producer.end).

const (
	// batchTime is how long an element waits for others before it is sent. It is also how long a method may hold the turn before
	// it is suspended at its next yield.
	batchTime = 20 * time.Millisecond
	// emptyBatchTime is the time after which a call is answered without elements. It is well below the usual timeout of a call.
	emptyBatchTime = 10 * time.Second
)

// producer runs the method of one iterator, on a separate goroutine. The method runs only in the turn of a call that asks for
// elements. It continues until the batch is full, and is then suspended inside its yield. If it takes longer than the reader
// should wait, the call is answered with the elements so far, and the method keeps the turn. The following calls then need no
// turn: they wait for the elements that the method yields next.
type producer[A, R any] struct {
	m           *StreamMethod[A, R]
	host        StreamHost
	encoded     bool            // the reader is on another node, so batches hold encodings
	forSession  bool            // the reader is an untrusted client: see ErrorForOrigin
	run         func()          // the body of the method's goroutine
	methodCtx   context.Context // the context that the method was given
	cancel      context.CancelCauseFunc
	turnContext turnContext
	wake        chan struct{} // resumes the suspended method; capacity 1, because it may not be receiving yet
	scratch     []byte        // the encoding of the element being yielded; only the method's goroutine uses it

	mu           sync.Mutex
	methodState  methodState
	stopped      chan struct{}    // closed when the running method is suspended or returns
	turnStart    time.Time        // when the method got the turn
	seq          uint64           // the number of the batch in current
	current      *pendingBatch[R] // the batch that was asked for last; nil before the first
	overflow     *pendingBatch[R] // an element that did not fit, or that the method has yielded before it was asked for
	yieldRefused bool             // the method's yields return false from now on
	abortErr     error            // why the stream was aborted
	leaving      bool             // the grain is about to leave its silo
}

// methodState is the state of the method's goroutine.
type methodState uint8

const (
	notStarted     methodState = iota // the first batch has not been asked for
	suspended                         // blocked inside its yield, without a turn
	running                           // executing, or blocked on something other than its yield
	methodReturned                    // its goroutine has ended
)

// pendingBatch is a batch that is being filled, or is ready to be sent. producer.mu guards it.
type pendingBatch[R any] struct {
	batch[R]
	count, want   int
	size          int
	inTransaction bool          // the reader is in a transaction, so no timer sends the batch while the method runs
	sendAtOnce    bool          // its first element arrived after the previous batch was sent, so it is sent as soon as it is requested
	done          chan struct{} // closed when ready is set
	ready         bool
	timer         *time.Timer // makes the batch ready after batchTime or emptyBatchTime
}

// isFull reports whether the batch accepts no more elements.
func (f *pendingBatch[R]) isFull() bool { return f.count >= f.want || f.size >= batchBytes }

// turnContext is the parent of the method's context. It has the values of the most recent turn in which the method has run. It
// never ends, because the method outlives each of those calls.
type turnContext struct {
	turn     atomic.Pointer[context.Context]
	producer waitingStream
}

func (p *turnContext) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }
func (p *turnContext) Done() <-chan struct{}                   { return nil }
func (p *turnContext) Err() error                              { return nil }

func (p *turnContext) Value(key any) any {
	if key == (StreamKey{}) {
		return p.producer
	}
	if ctx := p.turn.Load(); ctx != nil {
		return (*ctx).Value(key)
	}

	return nil
}

// pull answers one call of a reader. It runs in the turn of ctx, or outside any turn if needsNoTurn has returned true. args
// returns the method's arguments, and is called only to open the stream.
func (m *StreamMethod[A, R]) pull(ctx context.Context, impl any, p pull, encoded bool, args func() (A, error)) (*batch[R], error) {
	engine := engineOf(impl)
	host, ok := engine.(StreamHost)
	if !ok {
		return nil, ErrUnsupported
	}

	streams := host.Streams()
	st := streams.beginCall(p.id)
	if st == nil && p.first() {
		a, err := args()
		if err != nil {
			return nil, err
		}

		if m.BindArgs != nil {
			a = m.BindArgs(engine, a)
		}

		origin := OriginOf(ctx)
		opened := m.open(host, impl, a, encoded)
		opened.forSession = origin.isSessionCall()
		st = &stream{producer: opened, reader: readerID{origin.Principal, origin.Client}, reserved: int64(batchBytes + len(p.args))}
		st, ok = streams.add(p.id, st)
		if !ok {
			return &batch[R]{status: batchOverloaded, detail: "too many iterators are open, of the grain or at its silo"}, nil
		}
	}

	if st == nil {
		return &batch[R]{
			status: batchLost,
			detail: "the grain does not know this iterator: the grain has moved or was idle, or the reader has paused for too long",
		}, nil
	}

	s, ok := st.producer.(*producer[A, R])
	// The id belongs to a stream of another method, or to a local reader while this one is remote, or vice versa. That stream is
	// left alone.
	if !ok || s.encoded != encoded || s.m != m {
		streams.endCall(p.id, st, false, true, 0)
		return &batch[R]{status: batchLost, detail: "the iterator's id belongs to another method or reader"}, nil
	}

	if p.over {
		s.end(ctx, context.Canceled)
		// The stream has ended, and is not kept.
		streams.endCall(p.id, st, true, false, 0)
		return &batch[R]{end: true}, nil
	}

	b, aborted, err := s.answer(ctx, p, streams.dropLastBatch.On())

	// A stream that has ended is kept only for a remote reader that may retry its last call. A first call is not retried, unless
	// the method may run again.
	streams.endCall(p.id, st, b.end, !aborted && !(b.end && (p.seq == 0 || !encoded)), len(b.encoded))
	return b, err
}

// open creates the producer of a new stream; the method runs when its first element is asked for.
func (m *StreamMethod[A, R]) open(host StreamHost, impl any, a A, encoded bool) *producer[A, R] {
	s := &producer[A, R]{m: m, host: host, encoded: encoded, wake: make(chan struct{}, 1)}
	s.turnContext.producer = s
	s.methodCtx, s.cancel = context.WithCancelCause(&s.turnContext)
	s.run = func() {
		returned := false
		defer func() {
			if p := recover(); p != nil || !returned {
				if p == nil {
					p = "it has ended its goroutine"
				}
				var zero R
				s.put(zero, host.Panicked(m.Name, p, debug.Stack()), true)
			}

			s.finish()
		}()

		for v, err := range m.Do(s.methodCtx, impl, a) {
			if !s.yield(v, err) {
				break
			}
		}

		returned = true
	}

	return s
}

// answer returns the batch that p asks for, which is never nil: the next batch, or the last one again. aborted reports whether
// the stream has been aborted. dropLastBatch injects a fault for tests, which makes a repeated call get the next batch.
func (s *producer[A, R]) answer(ctx context.Context, p pull, dropLastBatch bool) (b *batch[R], aborted bool, err error) {
	s.mu.Lock()
	if dropLastBatch && s.current != nil {
		s.seq = p.seq - 1
	}

	pending, reason := s.requestBatch(p, BlockOf(ctx) != nil)
	if pending == nil {
		defer s.mu.Unlock()
		return &batch[R]{status: batchLost, detail: reason}, s.abortErr != nil, nil
	}

	var stopped chan struct{} // set if this call has resumed the method in its own turn
	if !pending.ready && s.methodState != running {
		stopped = s.resume(ctx)
	}
	s.mu.Unlock()

	wait := func() error {
		select {
		case <-pending.done:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	if stopped == nil {
		err = s.host.Aside(ctx, wait)
	} else {
		err = wait()
	}

	b = &pending.batch
	if ctx.Err() != nil { // the reader has stopped waiting
		reason := context.Cause(ctx)
		if stopped == nil {
			s.interrupt(reason)
		} else {
			s.end(ctx, reason)
		}

		b = &batch[R]{status: batchContextEnded, detail: "the context of the call that asked for more elements has ended: " + reason.Error()}
		err = nil
	}

	if stopped != nil {
		s.holdTurn(ctx, stopped)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	return b, s.abortErr != nil, err
}

// holdTurn runs at the end of a call that has resumed the method. If the method is still running, the host keeps the call's turn
// for it until stopped is closed. In a transaction the call itself waits, because the transaction must not end before all of its
// operations are known.
func (s *producer[A, R]) holdTurn(ctx context.Context, stopped chan struct{}) {
	select {
	case <-stopped:
		return
	default:
	}

	if BlockOf(ctx) != nil {
		<-stopped
		return
	}

	release := s.host.Keep(ctx, s.interrupt)
	go func() {
		<-stopped
		release()
	}()
}

// requestBatch returns the batch that p asks for, and starts it if it is the next one. If p is out of order, or the stream was
// aborted, it returns nil and the reason. s.mu is held.
func (s *producer[A, R]) requestBatch(p pull, inTransaction bool) (pending *pendingBatch[R], reason string) {
	switch {
	case s.abortErr != nil:
		return nil, "it was ended: " + s.abortErr.Error()
	case s.current != nil && p.seq == s.seq:
		return s.current, ""
	case s.current == nil && p.seq != 0, s.current != nil && (p.seq != s.seq+1 || !s.current.ready):
		return nil, "the requested batch does not follow the previous one"
	}

	pending = s.overflow
	s.overflow = nil
	if pending == nil {
		pending = &pendingBatch[R]{}
	}

	pending.want = p.want
	pending.inTransaction = inTransaction
	pending.done = make(chan struct{})
	s.seq = p.seq
	s.current = pending

	switch {
	case s.methodState == methodReturned:
		s.complete(pending)
		// The batch already holds the element from overflow, and must not wait for more.
	case pending.isFull(), pending.sendAtOnce:
		s.complete(pending)
	case !inTransaction:
		wait := emptyBatchTime
		if pending.count > 0 {
			wait = batchTime
		}
		pending.timer = time.AfterFunc(wait, func() { s.flush(pending) })
	}

	return pending, ""
}

// complete makes a batch ready, and wakes the calls that wait for it; s.mu is held.
func (s *producer[A, R]) complete(pending *pendingBatch[R]) {
	if pending.ready {
		return
	}

	if pending.timer != nil {
		pending.timer.Stop()
	}

	pending.ready, pending.end = true, s.methodState == methodReturned && s.overflow == nil
	close(pending.done)
}

// flush runs when the timer of a batch fires. It answers the waiting calls with the elements so far.
func (s *producer[A, R]) flush(pending *pendingBatch[R]) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if pending.inTransaction {
		return
	}

	s.complete(pending)

	// A method that was suspended just as the timer fired needs a turn to return, so it is left to Streams.Close.
	if s.leaving && s.methodState == running {
		s.abort(errGrainGone)
	}
}

// needsNoTurn implements anyProducer. A call needs no turn if its answer is ready, or if the method is running in an earlier turn.
// If such a call asks for the next batch, needsNoTurn starts that batch under the same lock, so the method is not suspended
// before the batch is ready.
func (s *producer[A, R]) needsNoTurn(p pull) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.abortErr != nil, s.methodState == methodReturned:
		return true
	case s.current != nil && p.seq == s.seq && !p.over: // a repeated call
		return s.current.ready || s.methodState == running
	case s.methodState == running && p.over:
		s.abort(context.Canceled)
		return true
	case s.methodState == running, s.overflow != nil && s.overflow.sendAtOnce && !p.over:
		_, _ = s.requestBatch(p, false)
		return true
	}

	return false
}

// resume starts or wakes the method in the turn of ctx; s.mu is held. The channel is closed when the method is suspended
// again, or has returned.
func (s *producer[A, R]) resume(ctx context.Context) (stopped chan struct{}) {
	isFirstRun := s.methodState == notStarted
	s.methodState = running
	s.turnStart = time.Now()
	s.stopped = make(chan struct{})
	s.turnContext.turn.Store(&ctx)

	if isFirstRun {
		go s.run()
	} else {
		s.wake <- struct{}{}
	}

	return s.stopped
}

// markStopped records that the method is suspended or has returned; s.mu is held.
func (s *producer[A, R]) markStopped(state methodState) {
	s.methodState = state
	close(s.stopped)
}

// yield is the method's yield function, on its goroutine. It adds the element to the batch. If the batch is ready or full, or the
// method has held the turn for batchTime, it blocks until a call resumes the method. It returns false if the method must return.
func (s *producer[A, R]) yield(v R, err error) bool {
	// A method must not be suspended inside a transaction that it has begun. The reader gets that error as the last element.
	if yieldErr := s.host.Yielded(*s.turnContext.turn.Load()); yieldErr != nil {
		var zero R
		s.put(zero, yieldErr, true)
		s.mu.Lock()
		s.yieldRefused = true
		s.mu.Unlock()

		s.cancel(yieldErr) // this makes the transaction fail permanently
		return false
	}

	s.put(v, err, false)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.yieldRefused {
		return false
	}
	if !s.current.ready && !s.current.isFull() && s.overflow == nil && time.Since(s.turnStart) <= batchTime {
		return true
	}
	s.markStopped(suspended)
	s.complete(s.current)
	s.mu.Unlock()

	<-s.wake
	s.mu.Lock()
	return !s.yieldRefused
}

// finish records that the method has returned.
func (s *producer[A, R]) finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.markStopped(methodReturned)
	s.complete(s.current)
	s.cancel(nil)
}

// put adds an element or an error to the current batch, or to overflow if that batch is ready or the element does not fit. It
// encodes or clones the element immediately, because the method may keep modifying it. fromHost is true if err comes from the
// host, and not from the method.
func (s *producer[A, R]) put(v R, err error, fromHost bool) {
	entry := item[R]{err: err}
	size := 0
	switch {
	case s.encoded:
		table := s.m.Errors
		if err != nil && s.forSession { // an untrusted client gets no details about the errors of other packages
			table = table.withoutTransparency()
		}

		s.scratch = appendItem(s.scratch[:0], v, err, fromHost, s.m.Element, table)
		size = len(s.scratch)
	case err == nil:
		entry.value = s.m.Element.Copy(v)
		size = s.measure(v)
	case !fromHost:
		entry.err = MethodError(err, s.m.Errors)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.yieldRefused {
		return
	}

	pending := s.current
	// yield suspends the method while overflow is set, and the next requestBatch consumes it. So there is never more than one
	// overflow.
	if pending.ready || s.encoded && pending.count > 0 && len(pending.encoded)+size > batchBytes {
		s.overflow = &pendingBatch[R]{sendAtOnce: pending.ready}
		pending = s.overflow
	} else if pending.count == 0 && pending.timer != nil {
		pending.timer.Reset(batchTime)
	}

	pending.count = pending.count + 1
	pending.size = pending.size + size
	if s.encoded {
		pending.encoded = append(pending.encoded, s.scratch...)
	} else {
		pending.items = append(pending.items, entry)
	}

	if cap(s.scratch) > batchBytes {
		s.scratch = nil
	}
}

// measureBuffers holds buffers into which elements are encoded to measure their size.
var measureBuffers = sync.Pool{New: func() any { return new([]byte) }}

// measure returns the size of an element's encoding.
func (s *producer[A, R]) measure(v R) int {
	b := measureBuffers.Get().(*[]byte)
	defer measureBuffers.Put(b)

	*b = s.m.Element.Append((*b)[:0], v)
	size := len(*b)
	if size > batchBytes {
		*b = nil
	}

	return size
}

// abort ends the stream, and cancels the method's context; s.mu is held. A suspended method must be resumed afterwards, so
// that it returns.
func (s *producer[A, R]) abort(cause error) {
	if s.abortErr != nil {
		return
	}

	s.abortErr = cause
	s.yieldRefused = true
	s.overflow = nil

	if s.current != nil && !s.current.ready {
		s.current.batch = batch[R]{status: batchLost, detail: "it was ended: " + cause.Error()}
		s.complete(s.current)
	}

	s.cancel(cause)
}

// interrupt implements anyProducer.
func (s *producer[A, R]) interrupt(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.methodState == running {
		s.abort(cause)
	}
}

// end implements anyProducer.
func (s *producer[A, R]) end(ctx context.Context, cause error) {
	s.mu.Lock()
	s.abort(cause)
	var stopped chan struct{}
	if s.methodState == suspended {
		stopped = s.resume(ctx)
	}
	s.mu.Unlock()

	if stopped != nil {
		<-stopped
	}
}

// leave implements anyProducer.
func (s *producer[A, R]) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.leaving = true
	if s.methodState == running && s.current.ready {
		s.abort(errGrainGone)
	}
}
