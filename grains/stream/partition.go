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

// This file delivers one partition of a stream to one subscribed method. The deliverer (deliver.go) starts run when this silo
// gets the partition. run loads the partition's progress from the ledger, and then reads the log into the tracker (tracker.go).
// Each key with undelivered events has a goroutine, deliverKey, which calls the key's grain until each event has succeeded or is
// a dead letter. One more goroutine, flush, writes the progress back. All of them use the tracker under mu.

const (
	// flushInterval is how often the progress is written to the ledger, if it has changed.
	flushInterval = 500 * time.Millisecond
	// idleFlushInterval is how often the progress is written if only other partitions had events. The stored position then moves
	// past those events, so their expiry is not mistaken for a loss in this partition.
	idleFlushInterval = 30 * time.Second
	// maxRefills is how many queues of a partition may read the log concurrently.
	maxRefills = 8
)

// partitionDelivery delivers a partition, for as long as this silo holds the partition's slot under one fencing token.
type partitionDelivery struct {
	*deliverer
	partition
	fencingToken uint64
	calls        sync.WaitGroup // the goroutines of deliverKey
	inFlight     atomic.Int32   // how many of them are in a call
	spaceFreed   chan struct{}  // capacity one: wakes the reader when the tracker's window may have space
	refills      chan struct{}  // a semaphore with capacity maxRefills

	// The current failures, for examine: reading the partition, reading a key again, using the ledger, and too many keys
	// evicted from the window (tracker.go).
	readFailure, rereadFailure, ledgerFailure, overflowFailure wire.Failing

	mu      sync.Mutex
	tracker *tracker // nil until the progress records have been read
	changed bool     // whether the progress has changed since the last flush
}

// run delivers the partition until ctx ends. It then waits for the calls in flight, and writes the progress once more.
func (f *partitionDelivery) run(ctx context.Context) {
	f.spaceFreed = make(chan struct{}, 1)
	f.refills = make(chan struct{}, maxRefills)
	id := f.partitionID(f.partition)
	records := [...]ledgerRecord{{id: id}, {id: wire.NewID(id.Kind(), id.Key()+fullSuffix)}}
	var p progress
	opened := f.retry(ctx, &f.ledgerFailure, func() (err error) {
		for i := range records {
			records[i].value, records[i].replace, err = f.Notes.Open(ctx, records[i].id)
			if err != nil {
				return err
			}
		}

		p, err = decodeProgress(records[0].value, records[1].value)
		return err
	})
	if !opened {
		return
	}

	t := newTracker(p)
	defer f.events.(deletionService).WatchDeletions(wire.EventQuery{Stream: f.stream, Part: f.number}, func(key string, upTo uint64) {
		f.update(func() { t.delete(key, upTo) })
	})()

	f.mu.Lock()
	f.tracker = t

	// These are the keys that are evicted from the window according to the stored progress.
	for _, q := range f.tracker.queues {
		f.calls.Go(func() { f.deliverKey(ctx, q) })
	}
	f.mu.Unlock()

	flushCtx, stopFlushing := context.WithCancel(f.callCtx)
	var flusher sync.WaitGroup
	flusher.Go(func() { f.flush(flushCtx, records[:], p.upTo) })
	f.retry(ctx, &f.readFailure, func() error { return f.read(ctx) })
	f.calls.Wait()
	stopFlushing()
	flusher.Wait()
}

// retry calls attempt until it succeeds, and records each outcome in failing. It returns false if ctx ends first.
func (f *partitionDelivery) retry(ctx context.Context, failing *wire.Failing, attempt func() error) bool {
	for n := 0; ctx.Err() == nil; n++ {
		start := time.Now()
		err := attempt()
		if err == nil {
			failing.Note(nil)
			return true
		}

		if ctx.Err() != nil {
			break
		}

		elapsed := time.Since(start)
		if elapsed > maxBackoff {
			n = 0
		}

		failing.NoteRun(err, elapsed, backoffAfter(n))

		// Log after 2, 4, 8, … failures.
		if n&(n+1) == 0 && n > 0 {
			f.Logger.Warn("the events of a stream cannot be read; retrying",
				slog.String("stream", f.stream), slog.Int("part", f.number), slog.Any("error", err))
		}

		backoff.Sleep(ctx, backoffAfter(n))
	}

	return false
}

var (
	errReadEnded      = errors.New("the provider has ended the reading")
	errTooManyEvicted = errors.New("a partition of the stream has reached its limit of keys that fail or are slow")
)

// read reads the partition until an error occurs. The queues keep delivering meanwhile.
func (f *partitionDelivery) read(ctx context.Context) error {
	timer := time.NewTimer(windowWait)
	defer timer.Stop()

	t := f.tracker // only this goroutine changes t.readUpTo and t.newest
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

		// An element with a Mark is a marker, and not an event (see doc.go).
		if e.Mark == 0 {
			if !f.enqueue(ctx, e, timer) {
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
			f.reportExpiry(fmt.Sprint("partition ", f.number), e)
		case wire.MarkExpiredBefore: // not certainly a loss: earlier releases record no progress for a partition that is idle
			f.Logger.Warn("events may have expired while no silo delivered them", slog.String("stream", f.stream),
				slog.String("method", f.kind+"."+f.Handler.method), slog.Int("part", f.number), slog.Uint64("up to", e.Position))
		}
	}

	return errReadEnded
}

// enqueue waits for space in the window, adds an event to the tracker, and starts a goroutine if the key has none. It returns
// false if ctx ends first.
func (f *partitionDelivery) enqueue(ctx context.Context, e wire.Event, timer *time.Timer) bool {
	for ctx.Err() == nil {
		now := time.Now()
		f.mu.Lock()
		wait := f.tracker.freeWindowSpace(now)
		if wait == 0 {
			q := f.tracker.add(e, now)
			f.mu.Unlock()
			f.overflowFailure.Note(nil)

			if q != nil {
				f.calls.Go(func() { f.deliverKey(ctx, q) })
			}

			return true
		}
		f.mu.Unlock()

		// A negative wait means that too many keys are evicted. Then only a change of the tracker can free space.
		timer.Stop()
		if wait > 0 {
			timer.Reset(wait)
		} else {
			f.overflowFailure.Note(errTooManyEvicted)
		}

		select {
		case <-f.spaceFreed:
		case <-timer.C:
		case <-ctx.Done():
		}
	}

	return false
}

// update calls do with f.mu held, marks the progress as changed, and wakes the reader to check the window again.
func (f *partitionDelivery) update(do func()) {
	f.mu.Lock()
	do()
	f.changed = true
	f.mu.Unlock()

	select {
	case f.spaceFreed <- struct{}{}:
	default:
	}
}

// deliverKey delivers the events of one key, one after the other, until its queue is empty. If ctx ends, it leaves the rest
// to the partition's next silo.
func (f *partitionDelivery) deliverKey(ctx context.Context, q *keyQueue) {
	for more := true; more && ctx.Err() == nil; {
		f.mu.Lock()
		e, ok := f.tracker.first(q)
		f.mu.Unlock()

		if !ok {
			f.retry(ctx, &f.rereadFailure, func() (err error) {
				more, err = f.refill(ctx, q)
				return err
			})
		} else if f.deliverWithRetries(ctx, q, e) {
			f.update(func() { more = f.tracker.pop(q) })
		}
	}
}

// refill reads the next events of a queue that has spilled (left some of its events in the log), up to queueBytes. more reports
// whether the queue has events left.
func (f *partitionDelivery) refill(ctx context.Context, q *keyQueue) (more bool, _ error) {
	select {
	case f.refills <- struct{}{}:
		defer func() { <-f.refills }()
	case <-ctx.Done():
		return true, ctx.Err()
	}

	f.mu.Lock()
	upTo, last := max(q.spilledAfter, q.deleted), q.last
	f.mu.Unlock()

	// Nothing is left to read, for example because the rest was deleted.
	if upTo >= last {
		f.update(func() { more = f.tracker.refill(q, nil, last) })
		return more, nil
	}

	// faults.Pause and faults.Probe are hooks for fault injection and coverage in the simulator.
	faults.Pause("streams/queue-refilled")
	var events []wire.Event
	size := 0
	full := false
	for e, err := range f.Log.Read(ctx, wire.EventQuery{Stream: f.stream, Key: q.key, After: upTo, Marks: true}) {
		if err != nil {
			return true, err
		}

		if e.Mark == 0 && e.Position <= last { // the partition's reader adds later events
			size += eventSize(e)
			if size > queueBytes && len(events) > 0 {
				upTo = e.Position - 1
				full = true
				break
			}

			events = append(events, e)
		} else if e.Mark != 0 && e.Mark != wire.MarkPassed {
			f.reportExpiry(wire.NewID(f.kind, q.key).String(), e)
		}

		upTo = min(e.Position, last)
		if upTo == last {
			break
		}
	}

	if !full && upTo < last {
		return true, errReadEnded
	}

	f.update(func() { more = f.tracker.refill(q, events, upTo) })
	return more, nil
}

// deliverWithRetries calls the method with the first event of a queue until it has succeeded, or the event is a dead letter or
// deleted. If part of a batch succeeds, it continues with the event that is then first in the queue. A call that no grain has
// accepted is repeated without counting as an attempt. The same holds, for up to wire.OutageTime, for a call that fails because a
// grain that it called lost its silo. It returns false if ctx ends first.
func (f *partitionDelivery) deliverWithRetries(ctx context.Context, q *keyQueue, e wire.Event) (done bool) {
	grainID := wire.NewID(f.kind, e.Key)
	limit := f.maxAttempts()
	var outageStart time.Time // when the event first failed because a silo was lost
	for notAccepted, interrupted := 0, 0; ctx.Err() == nil; {
		if f.skipIfDeleted(q, e) {
			return true
		}

		lostSilo := f.events.(siloWatcher).WatchSilos(f.callCtx)
		last, known, err := f.attempt(grainID, q, e)
		e = last
		switch attempts := q.attempts; { // only this goroutine changes q.attempts
		case err == nil && known:
			f.delivered.Add(1)
			f.mu.Lock()
			q.warning = nil
			f.mu.Unlock()
			return true
		case f.callCtx.Err() != nil:
			return false
		case err == errTakenOver:
			faults.Probe("streams/delivery-meets-successor")
			// ctx ends when this silo stops serving the partition's slot so that it can move to another silo, or with the next
			// membership change.
			<-ctx.Done()
			return false
			// The method has certainly not run: the grain's build lacks it, or the call was not executed (wire.Untaken reports a
			// failure of the call itself, not of the method). That does not count as an attempt, unless the grain has failed to
			// activate or the event is too large.
		case err == nil || wire.Untaken(err) && !wire.Unactivated(err) && !errors.Is(err, wire.ErrUnknown) && !errors.Is(err, wire.ErrTooLarge):
			if err == nil {
				err = errors.New("the build of its silo lacks the method")
			}

			f.recordFailure(q, attempts, warnNotAccepted, err)
			notAccepted++
			if notAccepted == 8 && f.mayWarn() {
				f.Logger.Warn("an event waits for a silo to accept it", slog.String("grain", grainID.String()),
					slog.String("method", f.Handler.method), slog.Any("error", err))
			}

			f.waitToRetry(ctx, q, e, backoffAfter(notAccepted-1))
		case (interrupted == 0 || time.Since(outageStart) < wire.OutageTime) && wire.Interrupted(err, lostSilo):
			interrupted++
			if interrupted == 1 {
				outageStart = time.Now()
			}

			f.failed.Add(1)
			f.recordFailure(q, attempts, warnMethodFails, err)
			faults.Probe("streams/delivery-interrupted")
			f.waitToRetry(ctx, q, e, backoffAfter(interrupted-1))
		default: // the method has run, or may have
			attempts++
			f.failed.Add(1)
			f.recordFailure(q, attempts, warnMethodFails, err)

			if attempts >= limit {
				return f.giveUp(ctx, q, e, attempts, err)
			}

			if attempts == 1 {
				f.Logger.Warn("a method that receives events has failed, and is called again",
					slog.String("grain", grainID.String()), slog.String("method", f.Handler.method), slog.Any("error", err))
			}

			f.waitToRetry(ctx, q, e, backoffAfter(attempts-1))
		}
	}

	return false
}

// skipIfDeleted reports whether e, the first event of a queue, was deleted. If so, it clears the queue's health warning.
func (f *partitionDelivery) skipIfDeleted(q *keyQueue, e wire.Event) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	if e.Position > q.deleted {
		return false
	}

	q.warning = nil
	return true
}

// waitToRetry waits between two attempts to deliver an event. A deletion of the event ends the wait.
func (f *partitionDelivery) waitToRetry(ctx context.Context, q *keyQueue, e wire.Event, d time.Duration) {
	wake := make(chan struct{}, 1)
	f.mu.Lock()
	q.wake = wake
	f.mu.Unlock()

	if !f.skipIfDeleted(q, e) {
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

// argsOf returns the argument with which ReceiveEvent delivers e.
func (f *partitionDelivery) argsOf(e wire.Event) deliveryRequest {
	if len(e.Data) > f.events.MaxMessage() {
		return deliveryRequest{Method: f.Handler.method, At: e.Position, Large: true, Origin: e.Origin}
	}
	return deliveryRequest{Method: f.Handler.method, At: e.Position, Data: e.Data, Origin: e.Origin}
}

// recordFailure records why the first event of a queue is still undelivered.
func (f *partitionDelivery) recordFailure(q *keyQueue, attempts int, template *wire.Trouble, err error) {
	f.update(func() {
		next := &warning{template, err, time.Now()}
		if q.warning != nil {
			next.since = q.warning.since
		}

		q.attempts = attempts
		q.warning = next
	})
}

// giveUp turns an event into a dead letter. It returns false if ctx ends first.
func (f *partitionDelivery) giveUp(ctx context.Context, q *keyQueue, e wire.Event, attempts int, cause error) bool {
	args := f.argsOf(e)
	args.Again = true
	deadLetter := wire.Letter{
		Grain: wire.NewID(f.kind, e.Key), Method: f.Handler.method, Number: wire.DeliverNumber, Timeout: f.limits.Timeout,
		Args: deliveryCodec.Append(nil, args),
	}

	return storeDeadLetter(ctx, f.events, deadLetter, f.stream, e, attempts, cause, func() bool { return f.skipIfDeleted(q, e) }, func(err error) {
		f.recordFailure(q, attempts, warnDeadLetterFails, fmt.Errorf("%w; the event has failed with: %w", err, cause))
	})
}

// storeDeadLetter stores the dead letter of an event, and calls onFailure whenever that fails. It returns false if ctx ends
// first. The silo calls isDeleted to learn whether the event was deleted meanwhile, so that no dead letter outlasts a deletion.
func storeDeadLetter(ctx context.Context, events wire.EventService, deadLetter wire.Letter, stream string,
	e wire.Event, attempts int, cause error, isDeleted func() bool, onFailure func(error)) bool {
	deadLetter.Source = wire.FromStream
	deadLetter.Name = fmt.Sprintf("%s/%d/%d", stream, e.Position, e.Time.UnixNano())
	deadLetter.Stream = stream
	deadLetter.Position = e.Position
	deadLetter.Due = e.Time
	deadLetter.Tries = attempts
	deadLetter.Error = fmt.Sprint(cause)
	deadLetter.Values = e.Values

	for n := 0; ; n++ {
		storeCtx, cancel := context.WithTimeout(ctx, publishTimeout)
		err := events.GiveUp(storeCtx, deadLetter, isDeleted)
		cancel()

		if err == nil || ctx.Err() != nil {
			return err == nil
		}

		onFailure(err)
		backoff.Sleep(ctx, backoffAfter(n))
	}
}

// ledgerRecord is a record in the ledger (wire.EventNotes), with the value that this silo last read or wrote.
type ledgerRecord struct {
	id      wire.ID
	value   []byte
	replace func(context.Context, []byte) error // nil if the record has to be opened again
}

// flush periodically writes the progress to its two ledger records, the summary one in records[0] and the full one in records[1]
// (see the type progress), and once more when ctx ends. It stops early if another silo has taken over. upTo is how far the
// partition had been read at the last write.
func (f *partitionDelivery) flush(ctx context.Context, records []ledgerRecord, upTo uint64) {
	ticker := time.NewTicker(flushInterval)
	defer ticker.Stop()

	var lastWrite time.Time
	var err error
	for done := false; !done; {
		// EventHost.Idle blocks while a test skips idle time.
		if f.Idle != nil {
			f.Idle(ctx.Done())
		}

		select {
		case <-ticker.C:
		case <-ctx.Done():
			done = true
		}

		f.mu.Lock()
		advanced := f.tracker.readUpTo != upTo && (done || time.Since(lastWrite) > idleFlushInterval)
		if !f.changed && !advanced && err == nil {
			f.mu.Unlock()
			continue
		}
		p := f.tracker.progress()
		f.changed = false
		upTo = f.tracker.readUpTo
		lastWrite = time.Now()
		f.mu.Unlock()

		summary, full := p.encode()
		faults.Pause("streams/progress-before-write")
		err = f.write(&records[0], summary)
		if err == nil { // the summary record goes first, because this write may remove the full record
			err = f.write(&records[1], full)
		}

		if err == errTakenOver {
			return
		}

		f.ledgerFailure.Note(err)
	}
}

// ownsPartition reports whether this silo still holds the partition, and the partition is not about to move.
func (f *partitionDelivery) ownsPartition() bool {
	fencingToken, held := f.Holds(f.partitionID(f.partition))
	return held && fencingToken == f.fencingToken
}

var errTakenOver = errors.New("another silo delivers the partition")

// write replaces a record by compare-and-swap. If another silo has written the record meanwhile, write replaces it only
// while this silo holds the partition: the other write was then the last one of the partition's previous silo. Otherwise it
// returns errTakenOver.
func (f *partitionDelivery) write(n *ledgerRecord, value []byte) (err error) {
	ctx, cancel := context.WithTimeout(f.callCtx, 4*flushInterval)
	defer cancel()

	for range 2 {
		if n.replace == nil {
			current, replace, err := f.Notes.Open(ctx, n.id)
			if err != nil {
				return err
			}

			if !f.ownsPartition() && !bytes.Equal(current, n.value) {
				faults.Probe("streams/progress-meets-successor")
				return errTakenOver
			}

			n.value = current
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
