package reminder

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// This file makes one attempt to deliver a tick or a durable call, on a goroutine that startDueAttempts has started. The steps of
// call are: deliver calls the method, classify turns its error into an outcome, and giveUp stores a dead letter if no attempts
// are left. Then recordResult updates the entry under s.mu, and schedules its next attempt or tick. A finished durable call or
// one-shot reminder is then removed from the ledger (sweep.go).
//
// An entry is a reminder or a durable call in memory. Its field Post is set for a durable call. The holder of a slot is the silo
// that serves it. A slot's progress is the record of which ticks were delivered (progress.go). Its exceptions are the reminders
// that it lists individually.

const (
	// minBackoff and maxBackoff bound the delay after a call that no grain has accepted. maxBackoff is also the timeout of
	// several ledger operations.
	minBackoff, maxBackoff = 50 * time.Millisecond, 5 * time.Second
	// firstRetryDelay and maxRetryDelay bound the delay between two attempts of a durable call.
	firstRetryDelay, maxRetryDelay = time.Second, 5 * time.Minute
	// defaultAttempts is the default limit for a durable call. That many attempts take three and a half days.
	defaultAttempts = 1000
	// unlimitedAttempts is the limit for work that is never given up.
	unlimitedAttempts = math.MaxInt32
)

// outcome classifies the result of an attempt, which determines what happens next.
type outcome uint8

const (
	delivered        outcome = iota // the method has succeeded, or the tick is no longer wanted
	notReached                      // the method was not reached, or a silo has failed; does not count as an attempt
	activationFailed                // the grain of a tick has failed to activate
	interrupted                     // the method failed because a grain that it called lost its silo; does not count as an attempt
	retryLater                      // the attempt has failed, and another follows
	deadLettered                    // the work has become a dead letter
	skipped                         // the last attempt has failed, and the next tick counts this one as missed
)

var errSlotMoved = errors.New("another silo delivers it now")

// call makes one attempt, and schedules what follows.
func (s *Service) call(e *entry, tick wire.Tick) {
	defer s.trackCall(e)()

	release := s.pin(e)
	startView := s.Views.Current()
	err := s.deliver(e, tick)
	v := s.classify(e, tick, err)
	if (v == retryLater || v == deadLettered) && s.isOutage(e, err, startView) {
		v = interrupted
	}

	if v == deadLettered {
		v, err = s.giveUp(e, tick, err)
	} else if v == delivered {
		s.dropObsoleteDeadLetter(e, tick)
	}

	s.log(e, tick, v, err)
	_, isOneShot := e.tickSchedule.(oneShotSchedule)
	isFinished := v == delivered || v == deadLettered
	mustSweep := isOneShot && isFinished && !e.IsAlwaysActive() && s.finished.add(e.grain, e.Reminder)
	release() // after finished.add, so that Service.Settle removes the work from the ledger before its slot moves

	s.mu.Lock()
	s.recordResult(e, tick, v, err)
	s.mu.Unlock()

	s.changes.wake()
	if mustSweep {
		s.awaitSagaCommit(e)
		s.sweep(e.grain)
	}
}

// pin keeps the slot of the grain that stores a durable call from moving during a call of another grain's reentrant method. The
// next holder would repeat the call, and both calls would run concurrently. With a non-reentrant method, the repeated call waits
// for its turn, and then finds that the first has succeeded.
func (s *Service) pin(e *entry) (release func()) {
	if s.Pin == nil || e.receiver() == e.grain || !s.delaysMove(e) {
		return func() {}
	}
	g, _ := s.Holds(e.grain)
	return s.Pin(g)
}

// delaysMove reports whether the slot of the grain that stores the work has to wait for an attempt: the attempt runs at that
// grain, or pins its slot.
func (s *Service) delaysMove(e *entry) bool {
	return e.receiver() == e.grain || s.method(e).Info().Reentrant
}

// mayAttempt reports whether this silo may begin an attempt. A slot that is about to move still sends out the durable calls and
// events that do not delay it, so that they do not pile up at the grains that store them.
func (s *Service) mayAttempt(e *entry) bool {
	return s.serves(e) && (s.Moving == nil || !s.Moving(e.grain) || !s.delaysMove(e))
}

// isOutage reports whether a method has failed because a grain that it called lost its silo, and the work is within
// wire.OutageTime of its first such failure. startView is the membership from when the attempt began.
func (s *Service) isOutage(e *entry, err error, startView *view.Table) bool {
	if e.maxAttempts >= unlimitedAttempts || !e.outageStart.IsZero() && time.Since(e.outageStart) >= wire.OutageTime { // only recordResult sets outageStart
		return false
	}
	return wire.Interrupted(err, func(callee wire.ID) bool { return s.LostSilo != nil && s.LostSilo(s.lifetime, callee, startView) })
}

// deliver calls the method of a reminder.
func (s *Service) deliver(e *entry, tick wire.Tick) error {
	h := s.method(e)
	background := wire.Background{Timeout: wire.LimitsOf(h).Timeout, Position: s.source.commitPosition()}
	switch {
	case e.IsAlwaysActive():
		if wanted, err := s.shouldActivate(e); !wanted {
			return err
		}
	case !s.isEvent(e) && !e.isSaga(): // otherwise no check is needed: events are never withdrawn, and a saga checks its own record
		background.Keeper = e.grain // before the method runs, the host checks that this grain still stores the work
		background.ID = e.ID
	}

	// The callback runs before the call is resent. It ends the attempt if the slot has left this silo in the meantime.
	engine := wire.InBackground(wire.Of(s.Caller), background, func() error {
		if !s.mayAttempt(e) {
			return errSlotMoved
		}
		return nil
	})

	if e.Post {
		if !s.mayAttempt(e) { // checked after pin: either a slot move sees the pin and waits, or this check sees the move
			return errSlotMoved
		}

		r := e.Reminder
		r.Args = s.argsOf(e)
		return wire.Deliver(s.lifetime, engine, e.grain, e.receiver(), h, r)
	}

	_, err := wire.Call(s.lifetime, wire.NewRef(wire.NewCaller(engine), e.grain.Kind(), e.grain.Key()), h.(*tickMethod), tick)
	return err
}

// serves reports whether the slot of an entry is still this silo's, and is not sealed, that is, closed to new turns for a move.
func (s *Service) serves(e *entry) bool {
	g, ok := s.Holds(e.grain)
	return ok && g.Token == e.slot.token // the fencing token changes when the slot moves
}

// eventAgeField is the number of the field, in the arguments of a published event, that holds how long ago the event's
// transaction ran. The stream uses the age to look for an earlier copy of the event.
const eventAgeField = 3

// argsOf returns the arguments of a durable call.
func (s *Service) argsOf(e *entry) []byte {
	if s.isEvent(e) {
		return wire.AppendInt(slices.Clip(e.Args), eventAgeField, time.Since(e.Set))
	}
	return e.Args
}

// isEvent reports whether an entry is an event that a transaction has published.
func (s *Service) isEvent(e *entry) bool {
	return e.Post && s.Kinds[e.receiver().Kind()].Events() != nil
}

func (e *entry) isSaga() bool { return strings.HasPrefix(e.receiver().Kind(), txn.SagaPrefix) }

// maxAttemptsOf returns how often the method of an entry may fail.
func (s *Service) maxAttemptsOf(e *entry) int64 {
	declared := wire.LimitsOf(s.method(e)).Tries
	switch {
	case s.isEvent(e):
		return unlimitedAttempts
	case e.Post:
		return int64(cmp.Or(declared, defaultAttempts))
	}

	return int64(cmp.Or(e.Schedule.Tries, declared, 1))
}

// classify returns the outcome for the result of an attempt. e.maxAttempts is the limit, and tick.Try counts the failures before
// this attempt. Only a failure of the method uses up an attempt, and for a durable call also a failure to activate the grain.
func (s *Service) classify(e *entry, tick wire.Tick, err error) outcome {
	call, _ := err.(*wire.CallError)
	_, invalid := errors.AsType[*wire.Invalid](err)
	switch {
	case err == nil:
		return delivered
	case err == errSlotMoved || s.lifetime.Err() != nil || !s.mayAttempt(e): // a slot move cancels a waiting method
		return notReached
	case wire.Unactivated(err) && e.Post: // for a durable call that counts as a failed attempt
	case wire.Unactivated(err): // the method has not run, so the tick uses none of its attempts, and waits as a durable call would
		if e.activationFailures+1 < defaultAttempts || e.maxAttempts >= unlimitedAttempts {
			return activationFailed
		}
		return deadLettered
		// This call itself is too large, rather than a call that the method has made (PassedOn), or the stream rejects the event.
	case call != nil && !call.PassedOn && errors.Is(err, wire.ErrTooLarge), s.isEvent(e) && (invalid || errors.Is(err, wire.ErrTooLarge)):
		return deadLettered // a retry would fail in the same way
	case wire.Untaken(err): // the call itself has failed, so the method is not known to have run
		return notReached
	}

	if tick.Try+1 < e.maxAttempts || e.maxAttempts >= unlimitedAttempts {
		return retryLater
	}

	return deadLettered
}

// giveUp stores the work as a dead letter. If that fails, the work is retried, and the error contains both the cause and that
// failure. However, a recurring reminder skips its tick if the limit of dead letters is reached, so that its later ticks
// continue.
func (s *Service) giveUp(e *entry, tick wire.Tick, cause error) (outcome, error) {
	s.mu.Lock()
	_, isLoaded := e.slot.entries[e]
	s.mu.Unlock()

	if !isLoaded && e.Post { // it was withdrawn, or another silo has taken it over
		return retryLater, cause
	}

	deadLetter := s.deadLetterOf(e, tick)
	deadLetter.Tries = int(tick.Try) + 1
	deadLetter.Error = cause.Error()

	if e.Post {
		deadLetter.Args = s.argsOf(e)
		deadLetter.Values = wire.ValuesOf(wire.WithPost(context.Background(), e.grain, e.Reminder))
	} else {
		tick.Try++
		deadLetter.Args = s.method(e).(*tickMethod).Args.Append(nil, tick)
	}

	err := s.GiveUp(s.lifetime, deadLetter)
	_, isOneShot := e.tickSchedule.(oneShotSchedule)
	switch {
	case err == nil:
		return deadLettered, cause
	case !isOneShot && errors.Is(err, wire.ErrNoRoom):
		return skipped, errors.Join(cause, err)
	}

	return retryLater, errors.Join(cause, err)
}

// deadLetterOf returns a dead letter with only the fields that identify the tick or the durable call.
func (s *Service) deadLetterOf(e *entry, tick wire.Tick) wire.Letter {
	l := wire.Letter{
		Source: wire.FromCall, Name: e.grain.String() + "/" + strconv.FormatUint(e.ID,
			16), Grain: e.receiver(), Method: e.Name, Number: e.Method, Due: tick.Due,
	}
	switch {
	case !e.Post:
		l.Source, l.Name = wire.FromTick, l.Name+"/"+tick.Due.UTC().Format(time.RFC3339Nano)
	case s.isEvent(e):
		l.Source = wire.FromStream
		l.Stream = e.receiver().Kind()
	}

	return l
}

// dropObsoleteDeadLetter drops the dead letter of work that has succeeded after all. Work is retried although it has a dead letter if
// the write of that dead letter ended in doubt, or if the silo died before the sweep.
func (s *Service) dropObsoleteDeadLetter(e *entry, tick wire.Tick) {
	l := s.deadLetterOf(e, tick)
	for s.HasLetter != nil && s.HasLetter(l) {
		ran, err := s.hasRun(e)
		if ran {
			err = s.DropLetter(s.lifetime, l)
		}

		if err == nil {
			return
		}

		s.sweepFailures.NoteFor(err, time.Minute)
		if !backoff.Sleep(s.lifetime, firstRetryDelay) {
			return
		}
	}
}

// hasRun reports whether an attempt that returned no error has definitely run its method. An attempt also returns no error if its
// work is no longer in the ledger. The dead letter may then be all that is left of the work.
func (s *Service) hasRun(e *entry) (bool, error) {
	ctx, cancel := context.WithTimeout(s.lifetime, maxBackoff)
	defer cancel()

	if r, ok := s.source.(*remote); ok {
		isStored, err := r.isStored(ctx, e.grain, e.ID)
		return isStored && !s.Finished(e.grain, e.ID), err
	}

	pos, err := s.leaderPosition(ctx)
	if err != nil || pos == 0 { // a leader with an old storage format reports no log position
		return false, err
	}
	if err := s.Applied(ctx, pos); err != nil {
		return false, err
	}

	_, value, err := s.Ledger.Load(remindersOf(e.grain))
	return err == nil && hasReminder(value, e.ID) && !s.Finished(e.grain, e.ID), err
}

// describe describes an entry for the log, in the application's terms.
func (s *Service) describe(e *entry) string {
	switch {
	case e.isSaga():
		return "an attempt to continue a saga"
	case s.isEvent(e):
		return "an attempt to publish a transaction's event"
	case e.Post:
		return "a durable call"
	}

	return "a reminder's tick"
}

// log logs a failed attempt: the last one, and before it the 1st, 2nd, 4th, 8th and so on.
func (s *Service) log(e *entry, tick wire.Tick, v outcome, err error) {
	if v == delivered {
		return
	}

	attrs := []any{slog.String("grain", e.receiver().String()), slog.String("method", e.Name), slog.Int64("tries", tick.Try+1), slog.Any("error", err)}
	switch {
	case v == deadLettered:
		s.Logger.Warn(s.describe(e)+" failed, and its work is a dead letter now: see siloctl dead-letters", attrs...)
	case v == skipped, v == retryLater && tick.Try&(tick.Try+1) == 0:
		s.Logger.Warn(s.describe(e)+" failed", attrs...)
	case v == interrupted:
		s.warn(e, s.describe(e)+" failed because a silo was lost, and is repeated", slog.Any("error", err))
		// Do not log the few undelivered calls that the shutdown of a silo causes.
	case v != retryLater && err != errSlotMoved && !wire.Busy(err) && e.uncountedFailures >= 7 && e.uncountedFailures&(e.uncountedFailures+1) == 0:
		s.warn(e, "no grain accepts "+s.describe(e), slog.Int("tries", e.uncountedFailures+1), slog.Any("error", err))
	}
}

// recordResult records the result of an attempt in the entry and its slot, and queues the entry for its next attempt or tick. s.mu is
// held.
func (s *Service) recordResult(e *entry, tick wire.Tick, v outcome, err error) {
	_, isOneShot := e.tickSchedule.(oneShotSchedule)
	s.setBusy(e, false)

	// The progress changes, unless this is a one-shot reminder that has succeeded and has no exception there.
	if !isOneShot || v != delivered || e.mayHaveException {
		e.slot.dirty = true
	}

	if e.Post {
		if wire.Busy(err) { // the call has timed out waiting for the grain's turn
			s.throttleGrain(e.queue, e.receiver())
		}
		e.queue.leave(e)
	}

	if v != delivered && v != notReached && e.successor == nil { // The entry that replaces e counts it: see successor.go.
		e.queue.failures++
	}
	if !isOneShot && (v == delivered || v == deadLettered || v == skipped) {
		e.slot.recordDelivery(e, tick)
	}

	// The entry may have been dropped during the attempt.
	if _, isLoaded := e.slot.entries[e]; !isLoaded {
		s.droppedTicks.forget(e)
		if e.successor != nil {
			s.recordResult(e.successor, tick, v, err)
		}

		return
	}

	now := time.Now()
	switch v {
	case notReached, activationFailed:
		reason := notAccepted
		maxDelay := maxBackoff
		if v == activationFailed {
			reason = notActivated
			maxDelay = maxRetryDelay
			e.activationFailures++
		}

		if !wire.Busy(err) && err != errSlotMoved { // waiting behind a slow call is not a failure
			e.recordFailure(reason, err)
		}

		s.enqueue(e, now.Add(backoff.Doubled(minBackoff, e.uncountedFailures, maxDelay)))
		e.uncountedFailures++
		e.markBlocked()

		return
	case interrupted:
		e.recordFailure(methodFails, err)
		e.due = tick.Due
		e.missed = tick.Missed

		if e.outageStart.IsZero() {
			e.outageStart = now
		}

		s.enqueue(e, now.Add(backoff.Doubled(firstRetryDelay, e.uncountedFailures, maxBackoff)))
		e.uncountedFailures++
		e.markBlocked()

		return
	case retryLater:
		e.recordFailure(methodFails, err)
		e.due = tick.Due
		e.missed = tick.Missed
		e.failedAttempts = tick.Try + 1
		e.uncountedFailures = 0
		e.activationFailures = 0
		s.enqueue(e, now.Add(e.retryDelay(tick.Try)))
		e.markBlocked()

		return
	case skipped:
		e.recordFailure(ticksSkipped, err)
		e.missed = tick.Missed + 1
	default:
		e.clearFailure()
		e.missed = 0
	}

	e.failedAttempts = 0
	e.uncountedFailures = 0
	e.activationFailures = 0
	e.outageStart = time.Time{}

	if e.IsAlwaysActive() {
		s.finishActivation(e)
		return
	}

	e.done = isOneShot
	if isOneShot {
		s.releaseNextEvent(e)
		return
	}

	e.deliveredUpTo, e.due = tick.Due, e.tickSchedule.next(tick.Due)
	s.enqueue(e, e.due)
	s.trackAwaitingTick(e)
}

// retryDelay returns how long to wait after a failed attempt, given the number of failures before it. The delay doubles each
// time. It stops growing at maxRetryDelay, unless the schedule sets a finite number of attempts that is not yet used up.
func (e *entry) retryDelay(earlierFailures int64) time.Duration {
	initial := cmp.Or(e.Schedule.Pause, firstRetryDelay)
	maxDelay := time.Duration(math.MaxInt64)
	if limit := int64(e.Schedule.Tries); earlierFailures+1 >= limit || limit >= unlimitedAttempts {
		maxDelay = max(initial, maxRetryDelay)
	}

	return backoff.Doubled(initial, int(min(earlierFailures, 20)), maxDelay)
}
