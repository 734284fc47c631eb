package wire

import (
	"context"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// This file is the grain's side of a method that returns an iterator (a "stream" here). The reader (stream.go) fetches the
// elements in numbered batches, with one call for each. StreamMethod.pull serves such a call: it finds or opens the iterator
// in the activation's Streams (streams.go), and calls answer. That lets the method's goroutine run in the call's turn, and
// waits until the batch is ready. The last batch is kept, so a repeated call gets the same elements.
//
// A call brings a pull: the stream's id, the number of the batch (seq; 0 opens the stream), the most elements (want), and
// whether the reader has stopped (over). A batch has the elements, as values or encoded, and says whether the method has
// returned (end). It is full at batchBytes. A status other than good ends the reading with an error.
//
// The invariant is that the method runs only in a turn of its grain. So a call that resumes the method keeps its turn until
// the method is suspended or has returned, even beyond its own answer (holdTurn). A call that finds the method running gives
// its turn up while it waits (StreamHost.Aside), or takes none (joins). To end a suspended method takes a turn too (end).

const (
	// batchTime is how long an element waits for others before it is sent. It is also how long a method may have the turn
	// before it is suspended at its next yield.
	batchTime = 20 * time.Millisecond
	// quietTime is the time after which a call is answered without elements. That is well before the usual limit of a call.
	quietTime = 10 * time.Second
)

// source runs the method of one iterator, on a goroutine of its own. The method runs only in the turn of a call that asks
// for elements. It goes on until the batch is full, and is then suspended inside its yield. If it takes longer than the
// reader should wait, the call is answered with the elements so far, and the method keeps the turn. The calls that follow
// then need no turn: they wait for what the method yields next.
type source[A, R any] struct {
	m           *StreamMethod[A, R]
	host        StreamHost
	encoded     bool            // the reader is on another node, so batches hold encodings
	forSession  bool            // the reader is an untrusted session: see ErrorForOrigin
	run         func()          // the body of the method's goroutine
	own         context.Context // the context that the method was given
	cancel      context.CancelCauseFunc
	turnContext turnContext
	wake        chan struct{} // resumes the suspended method; capacity 1, because it may not be receiving yet
	scratch     []byte        // the encoding of the element being yielded; only the method's goroutine uses it

	mu          sync.Mutex
	methodState methodState
	stopped     chan struct{}    // closed when the running method is suspended or returns
	since       time.Time        // when the method got the turn
	seq         uint64           // the number of current
	current     *pendingBatch[R] // the batch that was asked for last; nil before the first
	overflow    *pendingBatch[R] // an element that did not fit, or that the method has yielded before it was asked for
	refused     bool             // the method's yields return false from now on
	lost        error            // why the stream was ended
	leaving     bool             // the grain is about to leave its silo
}

// methodState is the state of the method's goroutine.
type methodState uint8

const (
	notStarted     methodState = iota // the first batch has not been asked for
	suspended                         // blocked inside its yield, without a turn
	running                           // at work, or waiting for something of its own
	methodReturned                    // its goroutine has ended
)

// pendingBatch is a batch that is being filled, or is ready to be sent. source.mu guards it.
type pendingBatch[R any] struct {
	batch[R]
	count, want int
	size        int
	inBlock     bool          // the reader is in an atomic block, so no timer sends the batch while the method runs
	late        bool          // its first element came after the batch before was sent, so it is sent as soon as it is asked for
	done        chan struct{} // closed when ready is set
	ready       bool
	timer       *time.Timer // makes the batch ready after batchTime or quietTime
}

// full says that no element is to be added.
func (f *pendingBatch[R]) full() bool { return f.count >= f.want || f.size >= batchBytes }

// turnContext is the parent of the method's context. It has the values of the turn that the method has run in last. It never
// ends, because the method outlives each of those calls.
type turnContext struct {
	turn   atomic.Pointer[context.Context]
	source waitingStream
}

func (p *turnContext) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }
func (p *turnContext) Done() <-chan struct{}                   { return nil }
func (p *turnContext) Err() error                              { return nil }

func (p *turnContext) Value(key any) any {
	if key == (StreamKey{}) {
		return p.source
	}
	if ctx := p.turn.Load(); ctx != nil {
		return (*ctx).Value(key)
	}

	return nil
}

// pull answers one call of a reader. It runs in the turn of ctx, or outside any turn if joins has returned true. args
// returns the method's arguments, and is called only to open the stream.
func (m *StreamMethod[A, R]) pull(ctx context.Context, impl any, p pull, encoded bool, args func() (A, error)) (*batch[R], error) {
	engine := engineOf(impl)
	host, ok := engine.(StreamHost)
	if !ok {
		return nil, ErrUnsupported
	}

	streams := host.Streams()
	n := streams.read(p.id)
	if n == nil && p.first() {
		a, err := args()
		if err != nil {
			return nil, err
		}

		if m.BindArgs != nil {
			a = m.BindArgs(engine, a)
		}

		from := OriginOf(ctx)
		opened := m.open(host, impl, a, encoded)
		opened.forSession = from.isSessionCall()
		n = &stream{source: opened, reader: reader{from.Principal, from.Client}, reserved: int64(batchBytes + len(p.args))}
		n, ok = streams.add(p.id, n)
		if !ok {
			return &batch[R]{status: batchOverloaded, detail: "too many iterators are open, of the grain or at its silo"}, nil
		}
	}

	if n == nil {
		return &batch[R]{status: batchLost, detail: "the grain does not know it: it has moved, was idle, or the reader has paused for too long"}, nil
	}

	s, ok := n.source.(*source[A, R])
	// The id is that of a stream of another method, or of a reader of the other sort, local or remote. That stream stays.
	if !ok || s.encoded != encoded || s.m != m {
		streams.endCall(p.id, n, false, true, 0)
		return &batch[R]{status: batchLost, detail: "it is another's"}, nil
	}

	if p.over {
		s.end(ctx, context.Canceled)
		// The stream is over, and nothing of it is kept.
		streams.endCall(p.id, n, true, false, 0)
		return &batch[R]{end: true}, nil
	}

	b, lost, err := s.answer(ctx, p, streams.forget.On())

	// A stream that has ended is kept only for a remote reader that may repeat its last call. A first call is not repeated,
	// unless the method may run again.
	streams.endCall(p.id, n, b.end, !lost && !(b.end && (p.seq == 0 || !encoded)), len(b.encoded))
	return b, err
}

// open makes the source of a new stream; the method runs when its first element is asked for.
func (m *StreamMethod[A, R]) open(host StreamHost, impl any, a A, encoded bool) *source[A, R] {
	s := &source[A, R]{m: m, host: host, encoded: encoded, wake: make(chan struct{}, 1)}
	s.turnContext.source = s
	s.own, s.cancel = context.WithCancelCause(&s.turnContext)
	s.run = func() {
		returned := false
		defer func() {
			if p := recover(); p != nil || !returned {
				if p == nil {
					p = "it has ended its goroutine"
				}
				var none R
				s.put(none, host.Panicked(m.Name, p, debug.Stack()), true)
			}

			s.finish()
		}()

		for v, err := range m.Do(s.own, impl, a) {
			if !s.yield(v, err) {
				break
			}
		}

		returned = true
	}

	return s
}

// answer returns the batch that p asks for, never nil: the next one, or the last one again. lost says that the stream has
// been aborted. forget is a fault for tests, which makes a repeated call get the next batch.
func (s *source[A, R]) answer(ctx context.Context, p pull, forget bool) (b *batch[R], lost bool, err error) {
	s.mu.Lock()
	if forget && s.current != nil {
		s.seq = p.seq - 1
	}

	f, why := s.ask(p, BlockOf(ctx) != nil)
	if f == nil {
		defer s.mu.Unlock()
		return &batch[R]{status: batchLost, detail: why}, s.lost != nil, nil
	}

	var stopped chan struct{} // set if this call has resumed the method in its own turn
	if !f.ready && s.methodState != running {
		stopped = s.resume(ctx)
	}
	s.mu.Unlock()

	wait := func() error {
		select {
		case <-f.done:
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

	b = &f.batch
	if ctx.Err() != nil { // the reader does not wait any more
		why := context.Cause(ctx)
		if stopped == nil {
			s.interrupt(why)
		} else {
			s.end(ctx, why)
		}

		b = &batch[R]{status: batchCut, detail: "the context has ended of the call that asked for more: " + why.Error()}
		err = nil
	}

	if stopped != nil {
		s.holdTurn(ctx, stopped)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	return b, s.lost != nil, err
}

// holdTurn runs at the end of a call that has resumed the method. If the method is still running, the host keeps the call's
// turn for it until stopped is closed. In an atomic block the call itself waits, because the block must not end before all
// that was done in it is known.
func (s *source[A, R]) holdTurn(ctx context.Context, stopped chan struct{}) {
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

// ask returns the batch that p asks for, and begins it if it is the next one. If p is out of order, or the stream was
// aborted, it returns nil and the reason. s.mu is held.
func (s *source[A, R]) ask(p pull, inBlock bool) (f *pendingBatch[R], why string) {
	switch {
	case s.lost != nil:
		return nil, "it was ended: " + s.lost.Error()
	case s.current != nil && p.seq == s.seq:
		return s.current, ""
	case s.current == nil && p.seq != 0, s.current != nil && (p.seq != s.seq+1 || !s.current.ready):
		return nil, "what is asked for does not follow what was asked for"
	}

	f = s.overflow
	s.overflow = nil
	if f == nil {
		f = &pendingBatch[R]{}
	}

	f.want = p.want
	f.inBlock = inBlock
	f.done = make(chan struct{})
	s.seq = p.seq
	s.current = f

	switch {
	case s.methodState == methodReturned:
		s.complete(f)
	// The batch has begun with the element from overflow, and is not to wait for more.
	case f.full(), f.late:
		s.complete(f)
	case !inBlock:
		wait := quietTime
		if f.count > 0 {
			wait = batchTime
		}
		f.timer = time.AfterFunc(wait, func() { s.send(f) })
	}

	return f, ""
}

// complete makes a batch ready, and wakes the calls that wait for it; s.mu is held.
func (s *source[A, R]) complete(f *pendingBatch[R]) {
	if f.ready {
		return
	}

	if f.timer != nil {
		f.timer.Stop()
	}

	f.ready, f.end = true, s.methodState == methodReturned && s.overflow == nil
	close(f.done)
}

// send runs when the timer of a batch fires. It answers the calls that wait with the elements so far.
func (s *source[A, R]) send(f *pendingBatch[R]) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if f.inBlock {
		return
	}

	s.complete(f)

	// A method that was suspended just as the timer fired needs a turn to return, so it is left to Streams.Close.
	if s.leaving && s.methodState == running {
		s.abort(errGone)
	}
}

// joins implements anySource. A call needs no turn if its answer is ready, or if the method is running in an earlier turn.
// If such a call asks for the next batch, joins begins that batch under the same lock, so the method is not suspended before
// the batch is ready.
func (s *source[A, R]) joins(p pull) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch {
	case s.lost != nil, s.methodState == methodReturned:
		return true
	case s.current != nil && p.seq == s.seq && !p.over: // a repeated call
		return s.current.ready || s.methodState == running
	case s.methodState == running && p.over:
		s.abort(context.Canceled)
		return true
	case s.methodState == running, s.overflow != nil && s.overflow.late && !p.over:
		_, _ = s.ask(p, false)
		return true
	}

	return false
}

// resume starts or wakes the method in the turn of ctx; s.mu is held. The channel is closed when the method is suspended
// again, or has returned.
func (s *source[A, R]) resume(ctx context.Context) (stopped chan struct{}) {
	begins := s.methodState == notStarted
	s.methodState = running
	s.since = time.Now()
	s.stopped = make(chan struct{})
	s.turnContext.turn.Store(&ctx)

	if begins {
		go s.run()
	} else {
		s.wake <- struct{}{}
	}

	return s.stopped
}

// stop records that the method is suspended or has returned; s.mu is held.
func (s *source[A, R]) stop(is methodState) {
	s.methodState = is
	close(s.stopped)
}

// yield is the method's yield function, on its goroutine. It adds the element to the batch. If the batch is ready or full,
// or the method has had the turn for batchTime, it blocks until a call resumes the method. It returns false if the method
// must return.
func (s *source[A, R]) yield(v R, err error) bool {
	// A method that has begun an atomic block must not be suspended in it. The reader gets that error as the last element.
	if misplaced := s.host.Yielded(*s.turnContext.turn.Load()); misplaced != nil {
		var none R
		s.put(none, misplaced, true)
		s.mu.Lock()
		s.refused = true
		s.mu.Unlock()

		s.cancel(misplaced) // for the block, which this makes fail for good
		return false
	}

	s.put(v, err, false)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refused {
		return false
	}
	if !s.current.ready && !s.current.full() && s.overflow == nil && time.Since(s.since) <= batchTime {
		return true
	}
	s.stop(suspended)
	s.complete(s.current)
	s.mu.Unlock()

	<-s.wake
	s.mu.Lock()
	return !s.refused
}

// finish notes that the method has returned.
func (s *source[A, R]) finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stop(methodReturned)
	s.complete(s.current)
	s.cancel(nil)
}

// put adds an element or an error to the current batch, or to overflow if that batch is ready or has no room. It encodes or
// clones the element at once, because the method may go on changing it. own says that err is the host's, and not the
// method's.
func (s *source[A, R]) put(v R, err error, own bool) {
	i := item[R]{err: err}
	size := 0
	switch {
	case s.encoded:
		table := s.m.Errors
		if err != nil && s.forSession {
			table = table.withoutTransparency()
		}

		s.scratch = appendItem(s.scratch[:0], v, err, own, s.m.Element, table)
		size = len(s.scratch)
	case err == nil:
		i.value = s.m.Element.Copy(v)
		size = s.measure(v)
	case !own:
		i.err = MethodError(err, s.m.Errors)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.refused {
		return
	}

	f := s.current
	// yield suspends the method while there is an overflow, and the next ask takes it. So there is only one.
	if f.ready || s.encoded && f.count > 0 && len(f.encoded)+size > batchBytes {
		s.overflow = &pendingBatch[R]{late: f.ready}
		f = s.overflow
	} else if f.count == 0 && f.timer != nil {
		f.timer.Reset(batchTime)
	}

	f.count = f.count + 1
	f.size = f.size + size
	if s.encoded {
		f.encoded = append(f.encoded, s.scratch...)
	} else {
		f.items = append(f.items, i)
	}

	if cap(s.scratch) > batchBytes {
		s.scratch = nil
	}
}

// scratch is memory to measure elements in.
var scratch = sync.Pool{New: func() any { return new([]byte) }}

// measure is the size of an element's encoding.
func (s *source[A, R]) measure(v R) int {
	b := scratch.Get().(*[]byte)
	defer scratch.Put(b)

	*b = s.m.Element.Append((*b)[:0], v)
	size := len(*b)
	if size > batchBytes {
		*b = nil
	}

	return size
}

// abort ends the stream, and cancels the method's context; s.mu is held. A suspended method must be resumed afterwards, so
// that it returns.
func (s *source[A, R]) abort(why error) {
	if s.lost != nil {
		return
	}

	s.lost = why
	s.refused = true
	s.overflow = nil

	if s.current != nil && !s.current.ready {
		s.current.batch = batch[R]{status: batchLost, detail: "it was ended: " + why.Error()}
		s.complete(s.current)
	}

	s.cancel(why)
}

// interrupt implements anySource.
func (s *source[A, R]) interrupt(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.methodState == running {
		s.abort(why)
	}
}

// end implements anySource.
func (s *source[A, R]) end(ctx context.Context, why error) {
	s.mu.Lock()
	s.abort(why)
	var stopped chan struct{}
	if s.methodState == suspended {
		stopped = s.resume(ctx)
	}
	s.mu.Unlock()

	if stopped != nil {
		<-stopped
	}
}

// leave implements anySource.
func (s *source[A, R]) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.leaving = true
	if s.methodState == running && s.current.ready {
		s.abort(errGone)
	}
}
