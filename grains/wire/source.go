package wire

import (
	"context"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// batchTime is for how long an element waits for others before it is sent, and for how long a method has the
	// turn before it has to stand still at a yield.
	batchTime = 20 * time.Millisecond
	// quietTime is after which time a call is answered without elements: in good time before the end of one that
	// has the usual limit.
	quietTime = 10 * time.Second
)

// source is the grain's side of a stream. The method runs on a goroutine of its own, as the calls that ask for
// elements let it: in the turn of one of them it goes on until a batch is full, and then stands still in its yield.
// Where it takes longer than the reader is to wait, the call is answered with what there is, and the method keeps
// the turn. Then the calls that follow need none: they wait for what it yields next.
type source[A, R any] struct {
	m       *StreamMethod[A, R]
	host    StreamHost
	encoded bool // for a reader elsewhere
	run     func()
	own     context.Context // what the method was given
	cancel  context.CancelCauseFunc
	present present
	goOn    chan struct{} // 1: lets a method that stands still go on; it may not have come that far
	scratch []byte        // the method's, for the element that it yields

	mu      sync.Mutex
	work    work
	stopped chan struct{} // closed when a method that is at work is so no more
	since   time.Time     // when it got the turn
	seq     uint64        // of now
	now     *filling[R]   // what was asked for last; nil: nothing was
	held    *filling[R]   // an element that did not fit, or that the method has yielded before it was asked for
	refused bool          // its yields return false from now on
	lost    error         // why the stream was ended
	leaving bool          // see leave
}

// work is what a method does.
type work uint8

const (
	fresh  work = iota // it has not begun
	stands             // still in its yield
	runs               // or waits for something
	over               // it has returned
)

// filling is a batch, and how far it has come.
type filling[R any] struct {
	batch[R]
	count, want int
	size        int
	alone       bool          // it is whole only when the method stands still, or has ended
	late        bool          // nobody has waited for its first element
	done        chan struct{} // closed when it is whole
	whole       bool
	timer       *time.Timer // makes it whole in time
}

// full says that no element is to be added.
func (f *filling[R]) full() bool { return f.count >= f.want || f.size >= batchBytes }

// present is the context of the turn that a method has, without its end: what the method was given lasts as long as
// its stream.
type present struct {
	turn   atomic.Pointer[context.Context]
	source awaiting
}

func (p *present) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }
func (p *present) Done() <-chan struct{}                   { return nil }
func (p *present) Err() error                              { return nil }

func (p *present) Value(key any) any {
	if key == (StreamKey{}) {
		return p.source
	}
	if ctx := p.turn.Load(); ctx != nil {
		return (*ctx).Value(key)
	}
	return nil
}

// pull answers one call of a stream: in the turn of ctx, or in none where joins has said so.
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
		n = &stream{source: m.open(host, impl, a, encoded), reader: reader{from.Principal, from.Client}, takes: int64(batchBytes + len(p.args))}
		if n, ok = streams.add(p.id, n); !ok {
			return &batch[R]{status: batchOverloaded, detail: "too many iterators are open, of the grain or at its silo"}, nil
		}
	}
	if n == nil {
		return &batch[R]{status: batchLost, detail: "the grain does not know it: it has moved, was idle, or the reader has paused for too long"}, nil
	}
	s, ok := n.source.(*source[A, R])
	if !ok || s.encoded != encoded || s.m != m {
		streams.leave(p.id, n, false, true, 0)
		return &batch[R]{status: batchLost, detail: "it is another's"}, nil
	}
	if p.over {
		s.end(ctx, context.Canceled)
		streams.leave(p.id, n, true, false, 0)
		return &batch[R]{end: true}, nil
	}
	b, lost, err := s.answer(ctx, p, streams.forget.On())
	// What has ended with its first batch is not asked for again, or may be run again.
	streams.leave(p.id, n, b.end, !lost && !(b.end && (p.seq == 0 || !encoded)), len(b.encoded))
	return b, err
}

// open makes the source of a new stream; the method runs when its first element is asked for.
func (m *StreamMethod[A, R]) open(host StreamHost, impl any, a A, encoded bool) *source[A, R] {
	s := &source[A, R]{m: m, host: host, encoded: encoded, goOn: make(chan struct{}, 1)}
	s.present.source = s
	s.own, s.cancel = context.WithCancelCause(&s.present)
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

// answer returns the batch that is asked for, never nil: the next one, or the last one again. Lost says that there is
// no stream any more.
func (s *source[A, R]) answer(ctx context.Context, p pull, forget bool) (b *batch[R], lost bool, err error) {
	s.mu.Lock()
	if forget && s.now != nil {
		s.seq = p.seq - 1
	}
	f, why := s.ask(p, BlockOf(ctx) != nil)
	if f == nil {
		defer s.mu.Unlock()
		return &batch[R]{status: batchLost, detail: why}, s.lost != nil, nil
	}
	var stopped chan struct{} // of the work that is done in the turn of ctx
	if !f.whole && s.work != runs {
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
		b, err = &batch[R]{status: batchCut, detail: "the context has ended of the call that asked for more: " + why.Error()}, nil
	}
	if stopped != nil {
		s.part(ctx, stopped)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return b, s.lost != nil, err
}

// part ends a call in whose turn the method has gone on. Where it is still at work it keeps the turn; but not that of
// a block, which must not end before all that was done in it is known.
func (s *source[A, R]) part(ctx context.Context, stopped chan struct{}) {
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

// ask returns the batch that is asked for, which it begins if it is the next. Where there is none it says why; s.mu
// is held.
func (s *source[A, R]) ask(p pull, alone bool) (f *filling[R], why string) {
	switch {
	case s.lost != nil:
		return nil, "it was ended: " + s.lost.Error()
	case s.now != nil && p.seq == s.seq:
		return s.now, ""
	case s.now == nil && p.seq != 0, s.now != nil && (p.seq != s.seq+1 || !s.now.whole):
		return nil, "what is asked for does not follow what was asked for"
	}
	f, s.held = s.held, nil
	if f == nil {
		f = &filling[R]{}
	}
	f.want, f.alone, f.done = p.want, alone, make(chan struct{})
	s.seq, s.now = p.seq, f
	switch {
	case s.work == over:
		s.complete(f)
	case f.full(), f.late:
		s.complete(f)
	case !alone:
		wait := quietTime
		if f.count > 0 {
			wait = batchTime
		}
		f.timer = time.AfterFunc(wait, func() { s.send(f) })
	}
	return f, ""
}

// complete ends the filling of a batch; s.mu is held.
func (s *source[A, R]) complete(f *filling[R]) {
	if f.whole {
		return
	}
	if f.timer != nil {
		f.timer.Stop()
	}
	f.whole, f.end = true, s.work == over && s.held == nil
	close(f.done)
}

// send answers the calls that wait for a batch with what there is of it.
func (s *source[A, R]) send(f *filling[R]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.alone {
		return
	}
	s.complete(f)
	if s.leaving {
		s.cut(errGone)
	}
}

// joins implements anySource. Where it says yes, a batch that was not begun is: the method does not stand still
// before that is whole.
func (s *source[A, R]) joins(p pull) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.lost != nil, s.work == over:
		return true
	case s.now != nil && p.seq == s.seq && !p.over:
		return s.now.whole || s.work == runs
	case s.work == runs && p.over:
		s.cut(context.Canceled)
		return true
	case s.work == runs, s.held != nil && s.held.late && !p.over:
		_, _ = s.ask(p, false)
		return true
	}
	return false
}

// resume lets the method go on in the turn of ctx; s.mu is held. What it returns is closed when the method stands
// still again, or has returned.
func (s *source[A, R]) resume(ctx context.Context) (stopped chan struct{}) {
	begins := s.work == fresh
	s.work, s.since, s.stopped = runs, time.Now(), make(chan struct{})
	s.present.turn.Store(&ctx)
	if begins {
		go s.run()
	} else {
		s.goOn <- struct{}{}
	}
	return s.stopped
}

// stop notes that the method is not at work any more; s.mu is held.
func (s *source[A, R]) stop(is work) {
	s.work = is
	s.present.turn.Store(nil)
	close(s.stopped)
}

// yield takes what the method yields. It returns when the method may go on, or has to return.
func (s *source[A, R]) yield(v R, err error) bool {
	if misplaced := s.host.Yielded(*s.present.turn.Load()); misplaced != nil {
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
	if !s.now.whole && !s.now.full() && s.held == nil && time.Since(s.since) <= batchTime {
		return true
	}
	s.stop(stands)
	s.complete(s.now)
	s.mu.Unlock()
	<-s.goOn
	s.mu.Lock()
	return !s.refused
}

// finish notes that the method has returned.
func (s *source[A, R]) finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stop(over)
	s.complete(s.now)
	s.cancel(nil)
}

// put adds an element to the batch that was asked for, as it is now: the method may go on changing it; or an error,
// of the method or of the host's own.
func (s *source[A, R]) put(v R, err error, own bool) {
	i, size := item[R]{err: err}, 0
	switch {
	case s.encoded:
		s.scratch = appendItem(s.scratch[:0], v, err, own, s.m.Element, s.m.Errors)
		size = len(s.scratch)
	case err == nil:
		i.value, size = s.m.Element.Copy(v), s.measure(v)
	case !own:
		i.err = MethodError(err, s.m.Errors)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refused {
		return
	}
	f := s.now
	if f.whole || s.encoded && f.count > 0 && len(f.encoded)+size > batchBytes {
		s.held = &filling[R]{late: f.whole}
		f = s.held
	} else if f.count == 0 && f.timer != nil {
		f.timer.Reset(batchTime)
	}
	if f.count, f.size = f.count+1, f.size+size; s.encoded {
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

// cut ends the stream; s.mu is held. A method that stands still has to be let go on after that.
func (s *source[A, R]) cut(why error) {
	if s.lost != nil {
		return
	}
	s.lost, s.refused, s.held = why, true, nil
	if s.now != nil && !s.now.whole {
		s.now.batch = batch[R]{status: batchLost, detail: "it was ended: " + why.Error()}
		s.complete(s.now)
	}
	s.cancel(why)
}

// interrupt implements anySource.
func (s *source[A, R]) interrupt(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.work == runs {
		s.cut(why)
	}
}

// end implements anySource.
func (s *source[A, R]) end(ctx context.Context, why error) {
	s.mu.Lock()
	s.cut(why)
	var stopped chan struct{}
	if s.work == stands {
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
	if s.work == runs && s.now.whole {
		s.cut(errGone)
	}
}
