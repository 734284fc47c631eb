package stream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file delivers one part of a stream to one subscribed method. The deliverer (deliver.go) starts run when this silo
// gets the part. run loads the part's progress from the ledger, and then reads the log into the tracker (tracker.go). Each
// key with undelivered events has a goroutine, deliverKey, which calls the key's grain until each event has succeeded or is
// a dead letter. One more goroutine, flush, writes the progress back. All of them use the tracker under mu.

const (
	// flushEvery is how often the progress is written to the ledger, if it has changed.
	flushEvery = 500 * time.Millisecond
	// passEvery is how often the progress is written if only other parts had events. When those events expire, this part
	// then does not take that for a loss.
	passEvery = 30 * time.Second
	// mostRefills is how many queues of a part read the log at a time.
	mostRefills = 8
)

// partDelivery delivers a part, for as long as this silo holds the part's slot under one fencing token.
type partDelivery struct {
	*deliverer
	part
	token   uint64
	calls   sync.WaitGroup // the goroutines of deliverKey
	trying  atomic.Int32   // how many of them are in a call
	room    chan struct{}  // capacity one: wakes the reader when the window may have room
	refills chan struct{}  // a semaphore of mostRefills

	// What fails at present, for examine: reading the part, reading a key again, using the ledger, and too many keys behind.
	reading, rereading, noting, jammed wire.Failing

	mu      sync.Mutex
	tracker *tracker // nil before the notes were read
	changed bool     // since the last flush
}

// run delivers the part until ctx ends. It then waits for the calls under way, and writes the progress once more.
func (f *partDelivery) run(ctx context.Context) {
	f.room = make(chan struct{}, 1)
	f.refills = make(chan struct{}, mostRefills)
	id := f.name(f.part)
	notes := [...]note{{id: id}, {id: wire.NewID(id.Kind(), id.Key()+behindSuffix)}}
	var p progress
	opened := f.retry(ctx, &f.noting, func() (err error) {
		for i := range notes {
			notes[i].value, notes[i].replace, err = f.Notes.Open(ctx, notes[i].id)
			if err != nil {
				return err
			}
		}

		p, err = decodeProgress(notes[0].value, notes[1].value)
		return err
	})
	if !opened {
		return
	}

	t := newTracker(p)
	defer f.events.(deleting).WatchDeletions(wire.EventQuery{Stream: f.stream, Part: f.number}, func(key string, upTo uint64) {
		f.change(func() { t.delete(key, upTo) })
	})()

	f.mu.Lock()
	f.tracker = t

	// These are the keys that the stored progress names as behind.
	for _, q := range f.tracker.queues {
		f.calls.Go(func() { f.deliverKey(ctx, q) })
	}
	f.mu.Unlock()

	flushing, end := context.WithCancel(f.life)
	var flusher sync.WaitGroup
	flusher.Go(func() { f.flush(flushing, notes[:], p.upTo) })
	f.retry(ctx, &f.reading, func() error { return f.read(ctx) })
	f.calls.Wait()
	end()
	flusher.Wait()
}

// retry calls try until it succeeds, and records each outcome in failing. It returns false if ctx ends before.
func (f *partDelivery) retry(ctx context.Context, failing *wire.Failing, try func() error) bool {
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

		// Log after 2, 4, 8, … failures.
		if n&(n+1) == 0 && n > 0 {
			f.Logger.Warn("the events of a stream cannot be read, which is tried again",
				slog.String("stream", f.stream), slog.Int("part", f.number), slog.Any("error", err))
		}

		backoff.Sleep(ctx, pauseAfter(n))
	}

	return false
}

var (
	errReadEnded = errors.New("the provider has ended the reading")
	errJammed    = errors.New("as many keys are behind as a sixteenth of a stream can have")
)

// read reads the part until that fails. The queues go on meanwhile.
func (f *partDelivery) read(ctx context.Context) error {
	timer := time.NewTimer(windowWait)
	defer timer.Stop()

	t := f.tracker // only this goroutine changes its readUpTo and its newest
	for e, err := range f.Log.Read(ctx, wire.EventQuery{
		Stream:     f.stream,
		Part:       f.number,
		After:      t.readUpTo,
		Marks:      true,
		Newest:     t.newest.at,
		NewestTime: t.newest.time,
	}) {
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
		f.tracker.readUpTo = e.Position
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

// begin waits for room in the window, adds an event to the tracker, and starts a goroutine if the key has none. It returns
// false if ctx ends before.
func (f *partDelivery) begin(ctx context.Context, e wire.Event, timer *time.Timer) bool {
	for ctx.Err() == nil {
		now := time.Now()
		f.mu.Lock()
		wait := f.tracker.makeRoom(now)
		if wait == 0 {
			q := f.tracker.begin(e, now)
			f.mu.Unlock()
			f.jammed.Note(nil)

			if q != nil {
				f.calls.Go(func() { f.deliverKey(ctx, q) })
			}

			return true
		}
		f.mu.Unlock()

		// A negative wait says that too many keys are behind. Then only a change of the tracker can make room.
		timer.Stop()
		if wait > 0 {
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

// change calls do under the lock, marks the progress as changed, and wakes the reader to look at the window again.
func (f *partDelivery) change(do func()) {
	f.mu.Lock()
	do()
	f.changed = true
	f.mu.Unlock()

	select {
	case f.room <- struct{}{}:
	default:
	}
}

// deliverKey delivers the events of one key, one after the other, until its queue is empty. If ctx ends, it leaves the rest
// to the part's next silo.
func (f *partDelivery) deliverKey(ctx context.Context, q *keyQueue) {
	for more := true; more && ctx.Err() == nil; {
		f.mu.Lock()
		e, ok := f.tracker.first(q)
		f.mu.Unlock()

		if !ok {
			f.retry(ctx, &f.rereading, func() (err error) {
				more, err = f.refill(ctx, q)
				return err
			})
		} else if f.tryUntilDone(ctx, q, e) {
			f.change(func() { more = f.tracker.end(q) })
		}
	}
}

// refill reads the next events of a queue that has spilled, up to queueBytes, from the log. more says whether the queue has
// events left.
func (f *partDelivery) refill(ctx context.Context, q *keyQueue) (more bool, _ error) {
	select {
	case f.refills <- struct{}{}:
		defer func() { <-f.refills }()
	case <-ctx.Done():
		return true, ctx.Err()
	}

	f.mu.Lock()
	upTo, last := max(q.from, q.deleted), q.last
	f.mu.Unlock()

	// Nothing is left to read, for example because the rest was deleted.
	if upTo >= last {
		f.change(func() { more = f.tracker.refill(q, nil, last) })
		return more, nil
	}

	faults.Pause("streams/queue-refilled")
	var events []wire.Event
	size := 0
	full := false
	for e, err := range f.Log.Read(ctx, wire.EventQuery{Stream: f.stream, Key: q.key, After: upTo, Marks: true}) {
		if err != nil {
			return true, err
		}

		if e.Mark == 0 && e.Position <= last { // the part's reader brings later ones
			size += cost(e)
			if size > queueBytes && len(events) > 0 {
				upTo = e.Position - 1
				full = true
				break
			}

			events = append(events, e)
		} else if e.Mark != 0 && e.Mark != wire.MarkPassed {
			f.expired(wire.NewID(f.kind, q.key).String(), e)
		}

		upTo = min(e.Position, last)
		if upTo == last {
			break
		}
	}

	if !full && upTo < last {
		return true, errReadEnded
	}

	f.change(func() { more = f.tracker.refill(q, events, upTo) })
	return more, nil
}

// tryUntilDone calls the method with the first event of a queue until it has succeeded, or the event is a dead letter or
// deleted. A series may make a later event the first. A call that no grain has taken is repeated without counting as a try.
// So is one that fails because a grain that it called lost its silo, for wire.OutageTime. It returns false if ctx ends before.
func (f *partDelivery) tryUntilDone(ctx context.Context, q *keyQueue, e wire.Event) (done bool) {
	to := wire.NewID(f.kind, e.Key)
	most := f.mostTries()
	var outage time.Time // when the event first failed because a silo was lost
	for untaken, interrupted := 0, 0; ctx.Err() == nil; {
		if f.skips(q, e) {
			return true
		}

		lostSilo := f.events.(watchingSilos).WatchSilos(f.life)
		last, known, err := f.try(to, q, e)
		e = last
		switch tries := q.tries; { // only this goroutine changes q.tries
		case err == nil && known:
			f.delivered.Add(1)
			f.mu.Lock()
			q.trouble = nil
			f.mu.Unlock()
			return true
		case f.life.Err() != nil:
			return false
		case err == errSuccessor:
			faults.Probe("streams/delivery-meets-successor")
			<-ctx.Done() // the seal or the next membership ends it
			return false
		// The method has surely not run: the grain's build lacks it, or the call was not executed. That counts as no try,
		// unless the grain has failed to activate or the event is too large.
		case err == nil || wire.Untaken(err) && !wire.Unactivated(err) && !errors.Is(err, wire.ErrUnknown) && !errors.Is(err, wire.ErrTooLarge):
			if err == nil {
				err = errors.New("the build of its silo lacks the method")
			}

			f.fail(q, tries, notTaken, err)
			untaken++
			if untaken == 8 && f.mayWarn() {
				f.Logger.Warn("an event waits for a silo that takes it", slog.String("grain", to.String()),
					slog.String("method", f.Handler.method), slog.Any("error", err))
			}

			f.pause(ctx, q, e, pauseAfter(untaken-1))
		case (interrupted == 0 || time.Since(outage) < wire.OutageTime) && wire.Interrupted(err, lostSilo):
			interrupted++
			if interrupted == 1 {
				outage = time.Now()
			}

			f.failed.Add(1)
			f.fail(q, tries, methodFails, err)
			faults.Probe("streams/delivery-interrupted")
			f.pause(ctx, q, e, pauseAfter(interrupted-1))
		default: // it has run, or may have
			tries++
			f.failed.Add(1)
			f.fail(q, tries, methodFails, err)

			if tries >= most {
				return f.giveUp(ctx, q, e, tries, err)
			}

			if tries == 1 {
				f.Logger.Warn("a method that receives events has failed, and is called again",
					slog.String("grain", to.String()), slog.String("method", f.Handler.method), slog.Any("error", err))
			}

			f.pause(ctx, q, e, pauseAfter(tries-1))
		}
	}

	return false
}

// skips says whether e, the first event of a queue, was deleted. If so, it clears the queue's trouble.
func (f *partDelivery) skips(q *keyQueue, e wire.Event) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if e.Position > q.deleted {
		return false
	}

	q.trouble = nil
	return true
}

// pause waits between two tries of an event. A deletion of the event ends the wait.
func (f *partDelivery) pause(ctx context.Context, q *keyQueue, e wire.Event, d time.Duration) {
	wake := make(chan struct{}, 1)
	f.mu.Lock()
	q.wake = wake
	f.mu.Unlock()

	if !f.skips(q, e) {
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

func (f *partDelivery) argsOf(e wire.Event) brought {
	if len(e.Data) > f.events.MaxMessage() {
		return brought{Method: f.Handler.method, At: e.Position, Large: true, Origin: e.Origin}
	}
	return brought{Method: f.Handler.method, At: e.Position, Data: e.Data, Origin: e.Origin}
}

// fail notes why the first event of a queue is still there.
func (f *partDelivery) fail(q *keyQueue, tries int, sort *wire.Trouble, err error) {
	f.change(func() {
		next := &trouble{sort, err, time.Now()}
		if q.trouble != nil {
			next.since = q.trouble.since
		}

		q.tries = tries
		q.trouble = next
	})
}

// giveUp makes an event a dead letter. It returns false if ctx ends before.
func (f *partDelivery) giveUp(ctx context.Context, q *keyQueue, e wire.Event, tries int, cause error) bool {
	args := f.argsOf(e)
	args.Again = true
	letter := wire.Letter{
		Grain: wire.NewID(f.kind, e.Key), Method: f.Handler.method, Number: wire.DeliverNumber, Timeout: f.limits.Timeout,
		Args: broughtCodec.Append(nil, args),
	}

	return storeDeadLetter(ctx, f.events, letter, f.stream, e, tries, cause, func() bool { return f.skips(q, e) }, func(err error) {
		f.fail(q, tries, notKept, fmt.Errorf("%w; the event has failed with: %w", err, cause))
	})
}

// storeDeadLetter stores the dead letter of an event, and calls failed whenever that fails. It returns false if ctx ends
// before. The silo calls deleted to learn whether the event was deleted meanwhile, so that no letter outlasts a deletion.
func storeDeadLetter(ctx context.Context, events wire.EventService, letter wire.Letter, stream string,
	e wire.Event, tries int, cause error, deleted func() bool, failed func(error)) bool {
	letter.Source = wire.FromStream
	letter.Name = fmt.Sprintf("%s/%d/%d", stream, e.Position, e.Time.UnixNano())
	letter.Stream = stream
	letter.Position = e.Position
	letter.Due = e.Time
	letter.Tries = tries
	letter.Error = fmt.Sprint(cause)
	letter.Values = e.Values

	for n := 0; ; n++ {
		storing, cancel := context.WithTimeout(ctx, publishTimeout)
		err := events.GiveUp(storing, letter, deleted)
		cancel()

		if err == nil || ctx.Err() != nil {
			return err == nil
		}

		failed(err)
		backoff.Sleep(ctx, pauseAfter(n))
	}
}

// note is a record in the ledger (wire.EventNotes), with the value that this silo has last read or written.
type note struct {
	id      wire.ID
	value   []byte
	replace func(context.Context, []byte) error // nil if the record has to be opened again
}

// flush writes the progress to the plain and the full record, notes[0] and notes[1], until ctx ends and once more then. It
// stops early if another silo has taken over. upTo is how far the part was read at the last write.
func (f *partDelivery) flush(ctx context.Context, notes []note, upTo uint64) {
	ticks := time.NewTicker(flushEvery)
	defer ticks.Stop()

	var wrote time.Time
	var err error
	for over := false; !over; {
		// Idle waits while a test lets time pass.
		if f.Idle != nil {
			f.Idle(ctx.Done())
		}

		select {
		case <-ticks.C:
		case <-ctx.Done():
			over = true
		}

		f.mu.Lock()
		passed := f.tracker.readUpTo != upTo && (over || time.Since(wrote) > passEvery)
		if !f.changed && !passed && err == nil {
			f.mu.Unlock()
			continue
		}
		p := f.tracker.progress()
		f.changed = false
		upTo = f.tracker.readUpTo
		wrote = time.Now()
		f.mu.Unlock()

		plain, full := p.encode()
		faults.Pause("streams/progress-before-write")
		err = f.write(&notes[0], plain)
		if err == nil { // first, because the next write may remove the full one
			err = f.write(&notes[1], full)
		}

		if err == errSuccessor {
			return
		}

		f.noting.Note(err)
	}
}

// holds says whether the part is still this silo's, and is not about to move.
func (f *partDelivery) holds() bool {
	token, held := f.Holds(f.name(f.part))
	return held && token == f.token
}

var errSuccessor = errors.New("another silo delivers the part")

// write replaces a record by compare-and-swap. If another silo has written the record meanwhile, write replaces it only
// while this silo holds the part: the other write was then the last one of the part's previous silo. Otherwise it returns
// errSuccessor.
func (f *partDelivery) write(n *note, value []byte) (err error) {
	ctx, cancel := context.WithTimeout(f.life, 4*flushEvery)
	defer cancel()

	for range 2 {
		if n.replace == nil {
			now, replace, err := f.Notes.Open(ctx, n.id)
			if err != nil {
				return err
			}

			if !f.holds() && !bytes.Equal(now, n.value) {
				faults.Probe("streams/progress-meets-successor")
				return errSuccessor
			}

			n.value = now
			n.replace = replace
		}

		if bytes.Equal(value, n.value) {
			return nil
		}

		err = n.replace(ctx, value)
		if err == nil {
			n.value = value
			return nil
		}

		n.replace = nil
	}

	return err
}
