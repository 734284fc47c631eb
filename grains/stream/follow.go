package stream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// flushEvery is how often it is noted what was delivered.
	flushEvery = 500 * time.Millisecond
	// passEvery is how often it is noted that only other parts had events. Their expiry is then no loss of this one.
	passEvery = 30 * time.Second
	// mostRefills is how many lanes of a part read the log at a time.
	mostRefills = 8
)

// following delivers a part, for as long as this silo holds it under one token.
type following struct {
	*deliverer
	part
	token   uint64
	calls   sync.WaitGroup
	room    chan struct{} // one: the window may have room
	refills chan struct{} // as many as read

	reading, rereading, noting, jammed wire.Failing

	mu      sync.Mutex
	track   *track // nil before the notes were read
	changed bool   // since the last flush
}

// run delivers the part until ctx ends, and what has begun then.
func (f *following) run(ctx context.Context) {
	f.room, f.refills = make(chan struct{}, 1), make(chan struct{}, mostRefills)
	id := f.name(f.part)
	notes := [...]note{{id: id}, {id: wire.NewID(id.Kind(), id.Key()+behindSuffix)}}
	var p progress
	opened := f.persist(ctx, &f.noting, func() (err error) {
		for i := range notes {
			if notes[i].value, notes[i].replace, err = f.Notes.Open(ctx, notes[i].id); err != nil {
				return err
			}
		}
		p, err = decodeProgress(notes[0].value, notes[1].value)
		return err
	})
	if !opened {
		return
	}
	t := newTrack(p)
	defer f.events.(deleting).WatchDeletions(wire.EventQuery{Stream: f.stream, Part: f.number}, func(key string, upTo uint64) {
		f.change(func() { t.delete(key, upTo) })
	})()
	f.mu.Lock()
	f.track = t
	for _, l := range f.track.lanes {
		f.calls.Go(func() { f.lane(ctx, l) })
	}
	f.mu.Unlock()
	flushing, end := context.WithCancel(f.life)
	var flusher sync.WaitGroup
	flusher.Go(func() { f.flush(flushing, notes[:], p.upTo) })
	f.persist(ctx, &f.reading, func() error { return f.read(ctx) })
	f.calls.Wait()
	end()
	flusher.Wait()
}

// persist tries until it succeeds, and returns false if ctx ends before.
func (f *following) persist(ctx context.Context, failing *wire.Failing, try func() error) bool {
	for n := 0; ctx.Err() == nil; n++ {
		began := time.Now()
		err := try()
		if err == nil {
			failing.Note(nil)
			return true
		}
		if ctx.Err() != nil {
			break
		}
		ran := time.Since(began)
		if ran > longestPause {
			n = 0
		}
		failing.NoteRun(err, ran, pauseAfter(n))
		if n&(n+1) == 0 && n > 0 {
			f.Logger.Warn("the events of a stream cannot be read, which is tried again", slog.String("stream", f.stream), slog.Int("part", f.number), slog.Any("error", err))
		}
		backoff.Sleep(ctx, pauseAfter(n))
	}
	return false
}

var (
	errReadEnded = errors.New("the provider has ended the reading")
	errJammed    = errors.New("as many keys are behind as a sixteenth of a stream can have")
)

// read reads the part until that fails. The lanes go on meanwhile.
func (f *following) read(ctx context.Context) error {
	timer := time.NewTimer(patience)
	defer timer.Stop()
	t := f.track // only this goroutine changes its front and its newest
	for e, err := range f.Log.Read(ctx, wire.EventQuery{Stream: f.stream, Part: f.number, After: t.front, Marks: true, Newest: t.newest.at, NewestTime: t.newest.time}) {
		if err != nil {
			return err
		}
		if e.Mark == 0 {
			if !f.begin(ctx, e, timer) {
				break
			}
			continue
		}
		f.mu.Lock()
		f.track.front = e.Position
		f.changed = f.changed || e.Mark != wire.MarkPassed
		f.mu.Unlock()
		switch e.Mark {
		case wire.MarkExpired:
			f.expired(fmt.Sprint("part ", f.number), e)
		case wire.MarkExpiredBefore: // earlier releases do not note that a part was only quiet
			f.Logger.Warn("events may have expired while no silo delivered them", slog.String("stream", f.stream),
				slog.String("method", f.kind+"."+f.Handler.method), slog.Int("part", f.number), slog.Uint64("up to", e.Position))
		}
	}
	return errReadEnded
}

// begin puts an event on its way, as soon as there is room. It returns false if ctx ends before.
func (f *following) begin(ctx context.Context, e wire.Event, timer *time.Timer) bool {
	for ctx.Err() == nil {
		now := time.Now()
		f.mu.Lock()
		wait := f.track.makeRoom(now)
		if wait == 0 {
			l := f.track.begin(e, now)
			f.mu.Unlock()
			if f.jammed.Note(nil); l != nil {
				f.calls.Go(func() { f.lane(ctx, l) })
			}
			return true
		}
		f.mu.Unlock()
		if timer.Stop(); wait > 0 {
			timer.Reset(wait)
		} else {
			f.jammed.Note(errJammed)
		}
		select {
		case <-f.room:
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return false
}

// change changes a lane under the lock, and has the reader look at the window again.
func (f *following) change(do func()) {
	f.mu.Lock()
	do()
	f.changed = true
	f.mu.Unlock()
	select {
	case f.room <- struct{}{}:
	default:
	}
}

// lane delivers the events of one key, one after the other. Where the part goes to another silo it leaves them to that.
func (f *following) lane(ctx context.Context, l *lane) {
	for more := true; more && ctx.Err() == nil; {
		f.mu.Lock()
		e, ok := f.track.first(l)
		f.mu.Unlock()
		if !ok {
			f.persist(ctx, &f.rereading, func() (err error) { more, err = f.refill(ctx, l); return err })
		} else if f.bring(ctx, l, e) {
			f.change(func() { more = f.track.end(l) })
		}
	}
}

// refill reads the next events of a lane that has spilled.
func (f *following) refill(ctx context.Context, l *lane) (more bool, _ error) {
	select {
	case f.refills <- struct{}{}:
		defer func() { <-f.refills }()
	case <-ctx.Done():
		return true, ctx.Err()
	}
	f.mu.Lock()
	upTo, last := max(l.from, l.deleted), l.last
	f.mu.Unlock()
	if upTo >= last {
		f.change(func() { more = f.track.refill(l, nil, last) })
		return more, nil
	}
	var events []wire.Event
	size, full := 0, false
	for e, err := range f.Log.Read(ctx, wire.EventQuery{Stream: f.stream, Key: l.key, After: upTo, Marks: true}) {
		if err != nil {
			return true, err
		}
		if e.Mark == 0 && e.Position <= last { // the part's reader brings later ones
			if size += cost(e); size > laneBytes && len(events) > 0 {
				upTo, full = e.Position-1, true
				break
			}
			events = append(events, e)
		} else if e.Mark != 0 && e.Mark != wire.MarkPassed {
			f.expired(wire.NewID(f.kind, l.key).String(), e)
		}
		if upTo = min(e.Position, last); upTo == last {
			break
		}
	}
	if !full && upTo < last {
		return true, errReadEnded
	}
	f.change(func() { more = f.track.refill(l, events, upTo) })
	return more, nil
}

// bring calls the method with the first event of a lane until it has succeeded, or the event is a dead letter or deleted. A
// series may make a later event the first. Bring returns false if ctx ends before.
func (f *following) bring(ctx context.Context, l *lane, e wire.Event) (done bool) {
	to, most := wire.NewRef(f.Caller, f.kind, e.Key), f.mostTries()
	for untaken := 0; ctx.Err() == nil; {
		if f.skips(l, e) {
			return true
		}
		last, known, err := f.try(to, l, e)
		e = last
		switch tries := l.tries; { // only this goroutine changes l.tries
		case err == nil && known:
			f.delivered.Add(1)
			f.mu.Lock()
			l.trouble = nil
			f.mu.Unlock()
			return true
		case f.life.Err() != nil:
			return false
		case err == nil || wire.Untaken(err) && !wire.Unactivated(err) && !errors.Is(err, wire.ErrUnknown) && !errors.Is(err, wire.ErrTooLarge):
			if err == nil {
				err = errors.New("the build of its silo lacks the method")
			}
			f.fail(l, tries, notTaken, err)
			if untaken++; untaken == 8 && f.mayWarn() {
				f.Logger.Warn("an event waits for a silo that takes it", slog.String("grain", to.String()), slog.String("method", f.Handler.method), slog.Any("error", err))
			}
			f.pause(ctx, l, e, pauseAfter(untaken-1))
		default: // it has run, or may have
			tries++
			f.failed.Add(1)
			f.fail(l, tries, methodFails, err)
			if tries >= most {
				return f.giveUp(ctx, l, e, tries, err)
			}
			if tries == 1 {
				f.Logger.Warn("a method that receives events has failed, and is called again", slog.String("grain", to.String()), slog.String("method", f.Handler.method), slog.Any("error", err))
			}
			f.pause(ctx, l, e, pauseAfter(tries-1))
		}
	}
	return false
}

// skips says whether the first event of a lane was deleted. That ends its trouble.
func (f *following) skips(l *lane, e wire.Event) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if e.Position > l.deleted {
		return false
	}
	l.trouble = nil
	return true
}

// pause waits between two tries of an event, unless that is deleted.
func (f *following) pause(ctx context.Context, l *lane, e wire.Event, d time.Duration) {
	wake := make(chan struct{}, 1)
	f.mu.Lock()
	l.wake = wake
	f.mu.Unlock()
	if !f.skips(l, e) {
		sleep(ctx, d, wake)
	}
}

func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
}

func (f *following) argsOf(e wire.Event) brought {
	if len(e.Data) > f.events.MaxMessage() {
		return brought{Method: f.Handler.method, At: e.Position, Large: true, Origin: e.Origin}
	}
	return brought{Method: f.Handler.method, At: e.Position, Data: e.Data, Origin: e.Origin}
}

// fail notes why the first event of a lane is still there.
func (f *following) fail(l *lane, tries int, sort *wire.Trouble, err error) {
	f.change(func() {
		next := &trouble{sort, err, time.Now()}
		if l.trouble != nil {
			next.since = l.trouble.since
		}
		l.tries, l.trouble = tries, next
	})
}

// giveUp makes an event a dead letter. It returns false if ctx ends before.
func (f *following) giveUp(ctx context.Context, l *lane, e wire.Event, tries int, cause error) bool {
	args := f.argsOf(e)
	args.Again = true
	letter := wire.Letter{
		Grain: wire.NewID(f.kind, e.Key), Method: f.Handler.method, Number: wire.DeliverNumber, Timeout: f.limits.Timeout,
		Args: broughtCodec.Append(nil, args),
	}
	return keep(ctx, f.events, letter, f.stream, e, tries, cause, func() bool { return f.skips(l, e) }, func(err error) {
		f.fail(l, tries, notKept, fmt.Errorf("%w; the event has failed with: %w", err, cause))
	})
}

// keep stores the dead letter of an event, and calls failed whenever that fails. It returns false if ctx ends before.
func keep(ctx context.Context, events wire.EventService, l wire.Letter, stream string, e wire.Event, tries int, cause error, deleted func() bool, failed func(error)) bool {
	l.Source, l.Name = wire.FromStream, fmt.Sprintf("%s/%d/%d", stream, e.Position, e.Time.UnixNano())
	l.Stream, l.Position, l.Due, l.Tries, l.Error = stream, e.Position, e.Time, tries, fmt.Sprint(cause)
	for n := 0; ; n++ {
		storing, cancel := context.WithTimeout(ctx, publishTimeout)
		err := events.GiveUp(storing, l, deleted)
		if cancel(); err == nil || ctx.Err() != nil {
			return err == nil
		}
		failed(err)
		backoff.Sleep(ctx, pauseAfter(n))
	}
}

// note is a record of progress.
type note struct {
	id      wire.ID
	value   []byte
	replace func(context.Context, []byte) error // nil if the record has to be opened again
}

// flush notes what was delivered, until ctx ends, and once more then.
func (f *following) flush(ctx context.Context, notes []note, upTo uint64) {
	ticks := time.NewTicker(flushEvery)
	defer ticks.Stop()
	var wrote time.Time
	var err error
	for over := false; !over; {
		if f.Idle != nil {
			f.Idle(ctx.Done())
		}
		select {
		case <-ticks.C:
		case <-ctx.Done():
			over = true
		}
		f.mu.Lock()
		passed := f.track.front != upTo && (over || time.Since(wrote) > passEvery)
		if !f.changed && !passed && err == nil {
			f.mu.Unlock()
			continue
		}
		p := f.track.progress()
		f.changed, upTo, wrote = false, f.track.front, time.Now()
		f.mu.Unlock()
		plain, full := p.encode()
		if err = f.write(&notes[0], plain); err == nil { // first: the full one may be removed
			err = f.write(&notes[1], full)
		}
		if err == errSuccessor {
			return
		}
		f.noting.Note(err)
	}
}

var errSuccessor = errors.New("another silo delivers the part")

// write replaces a record. What another silo has written there is replaced only while this one holds the part: it is the
// last word of the silo before.
func (f *following) write(n *note, value []byte) (err error) {
	ctx, cancel := context.WithTimeout(f.life, 4*flushEvery)
	defer cancel()
	for range 2 {
		if n.replace == nil {
			now, replace, err := f.Notes.Open(ctx, n.id)
			if err != nil {
				return err
			}
			if token, held := f.Holds(f.name(f.part)); (!held || token != f.token) && !bytes.Equal(now, n.value) {
				return errSuccessor
			}
			n.value, n.replace = now, replace
		}
		if bytes.Equal(value, n.value) {
			return nil
		}
		if err = n.replace(ctx, value); err == nil {
			n.value = value
			return nil
		}
		n.replace = nil
	}
	return err
}
