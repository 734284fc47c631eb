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

// This file makes one try of a tick or a durable call, on a goroutine that begin has started. The steps of call are: deliver
// calls the method, judge turns its error into a verdict, and giveUp stores a dead letter if no try is left. Then settle
// updates the entry under s.mu, and plans its next try or tick. A finished durable call or single tick is then removed from
// the ledger (sweep.go).

const (
	// soonest and latest bound the pause after a call that no grain has taken.
	soonest, latest = 50 * time.Millisecond, 5 * time.Second
	// firstPause and longestPause are those between two tries of a durable call.
	firstPause, longestPause = time.Second, 5 * time.Minute
	// defaultTries of a durable call take three and a half days.
	defaultTries = 1000
	// endless is the number of tries of work that is never given up.
	endless = math.MaxInt32
)

// verdict is what follows from a try.
type verdict uint8

const (
	delivered   verdict = iota // the method has succeeded, or the tick is no longer wanted
	untaken                    // the method was not reached, or a silo has failed. That is no try
	unready                    // the grain of a tick has failed to activate
	interrupted                // the method has failed because a grain that it called lost its silo. That is no try
	again                      // the try has failed, and another follows
	givenUp                    // it is a dead letter now
	skipped                    // the last try has failed, and the next tick counts this one as missed
)

var errLeft = errors.New("another silo delivers it now")

// call makes a try, and plans what follows.
func (s *Service) call(e *entry, tick wire.Tick) {
	defer s.trackCall(e)()

	release := s.pin(e)
	before := s.Views.Current()
	err := s.deliver(e, tick)
	v := s.judge(e, tick, err)
	if (v == again || v == givenUp) && s.isOutage(e, err, before) {
		v = interrupted
	}

	if v == givenUp {
		v, err = s.giveUp(e, tick, err)
	} else if v == delivered {
		s.takeBack(e, tick)
	}

	s.log(e, tick, v, err)
	_, single := e.plan.(once)
	over := v == delivered || v == givenUp
	sweeps := single && over && !e.IsAlwaysActive() && s.finished.add(e.grain, e.Reminder)
	release() // after finished.add, so that Settle removes the work before its slot moves

	s.mu.Lock()
	s.settle(e, tick, v, err)
	s.mu.Unlock()

	s.news.wake()
	if sweeps {
		s.awaitSuccessor(e)
		s.sweep(e.grain)
	}
}

// pin keeps the keeper's slot from moving during a durable call of another grain's reentrant method. The next holder would
// make the call again, and it would run beside this one. At any other method it waits, and then finds that this one has
// succeeded.
func (s *Service) pin(e *entry) (release func()) {
	if s.Pin == nil || e.to() == e.grain || !s.delaysMove(e) {
		return func() {}
	}
	g, _ := s.Holds(e.grain)
	return s.Pin(g)
}

// delaysMove reports whether the keeper's slot has to wait for an attempt: it runs at the keeper, or pins its slot.
func (s *Service) delaysMove(e *entry) bool { return e.to() == e.grain || s.method(e).Info().Reentrant }

// mayAttempt reports whether this silo may begin an attempt. A slot that is about to move still sends out the durable calls and
// events that do not delay it, so that they do not pile up at their keepers.
func (s *Service) mayAttempt(e *entry) bool {
	return s.serves(e) && (s.Moving == nil || !s.Moving(e.grain) || !s.delaysMove(e))
}

// isOutage says whether a method has failed because a grain that it called lost its silo, and the work is within
// wire.OutageTime of its first such failure. before is the membership from when the try began.
func (s *Service) isOutage(e *entry, err error, before *view.Table) bool {
	if e.tries >= endless || !e.outage.IsZero() && time.Since(e.outage) >= wire.OutageTime { // only settle changes e.outage
		return false
	}
	return wire.Interrupted(err, func(callee wire.ID) bool { return s.LostSilo != nil && s.LostSilo(s.life, callee, before) })
}

// deliver calls the method of a reminder.
func (s *Service) deliver(e *entry, tick wire.Tick) error {
	h := s.method(e)
	try := wire.Background{Timeout: wire.LimitsOf(h).Timeout, Position: s.source.causePosition()}
	switch {
	case e.IsAlwaysActive():
		if wanted, err := s.shouldActivate(e); !wanted {
			return err
		}
	case !s.isEvent(e) && !e.isSaga(): // else the host need not check that the work is wanted: nobody withdraws an event, and a saga checks its own record
		try.Keeper = e.grain
		try.ID = e.ID
	}

	// The function is asked before the call is sent again. It ends the try if the slot has left this silo meanwhile.
	engine := wire.InBackground(wire.Of(s.Caller), try, func() error {
		if !s.mayAttempt(e) {
			return errLeft
		}
		return nil
	})

	if e.Post {
		if !s.mayAttempt(e) { // after pin: either the move finds the pin, or this finds the move
			return errLeft
		}

		r := e.Reminder
		r.Args = s.argsOf(e)
		return wire.Deliver(s.life, engine, e.grain, e.to(), h, r)
	}

	_, err := wire.Call(s.life, wire.NewRef(wire.NewCaller(engine), e.grain.Kind(), e.grain.Key()), h.(*ticking), tick)
	return err
}

// serves says whether the slot of an entry is still this silo's, and is not sealed.
func (s *Service) serves(e *entry) bool {
	g, ok := s.Holds(e.grain)
	return ok && g.Token == e.slot.token
}

// eventAge is the number of the field, in the arguments of a published event, that says how long ago its block ran. The
// stream uses that to look for an earlier copy of the event.
const eventAge = 3

// argsOf returns the arguments of a durable call.
func (s *Service) argsOf(e *entry) []byte {
	if s.isEvent(e) {
		return wire.AppendInt(slices.Clip(e.Args), eventAge, time.Since(e.Set))
	}
	return e.Args
}

// isEvent says whether an entry is an event that an atomic block has published.
func (s *Service) isEvent(e *entry) bool { return e.Post && s.Kinds[e.to().Kind()].Events() != nil }

func (e *entry) isSaga() bool { return strings.HasPrefix(e.to().Kind(), txn.SagaPrefix) }

// triesOf returns how often the method of an entry may fail.
func (s *Service) triesOf(e *entry) int64 {
	declared := wire.LimitsOf(s.method(e)).Tries
	switch {
	case s.isEvent(e):
		return endless
	case e.Post:
		return int64(cmp.Or(declared, defaultTries))
	}

	return int64(cmp.Or(e.Schedule.Tries, declared, 1))
}

// judge says what follows from the result of a try. e.tries is the limit, and tick.Try counts the failures before this try.
// Only a failure of the method uses up a try, and for a durable call also a grain that fails to activate.
func (s *Service) judge(e *entry, tick wire.Tick, err error) verdict {
	call, _ := err.(*wire.CallError)
	_, invalid := errors.AsType[*wire.Invalid](err)
	switch {
	case err == nil:
		return delivered
	case err == errLeft || s.life.Err() != nil || !s.mayAttempt(e): // a move ends a method that waits
		return untaken
	case wire.Unactivated(err) && e.Post: // for a durable call that counts as a failed try
	case wire.Unactivated(err): // the method has not run, so the tick keeps its few tries, and waits as a durable call would
		if e.unactivated+1 < defaultTries || e.tries >= endless {
			return unready
		}
		return givenUp
	// This very call is too large, and not one that the method has made (PassedOn). Or the stream refuses the event.
	case call != nil && !call.PassedOn && errors.Is(err, wire.ErrTooLarge), s.isEvent(e) && (invalid || errors.Is(err, wire.ErrTooLarge)):
		return givenUp // no other try would do better
	case wire.Untaken(err):
		return untaken
	}

	if tick.Try+1 < e.tries || e.tries >= endless {
		return again
	}

	return givenUp
}

// giveUp stores the work as a dead letter. If that fails, the work is tried again, and the error has both the cause and that
// failure. But a recurring reminder skips its tick if there is no room for letters, so that its later ticks go on.
func (s *Service) giveUp(e *entry, tick wire.Tick, cause error) (verdict, error) {
	s.mu.Lock()
	_, there := e.slot.entries[e]
	s.mu.Unlock()

	if !there && e.Post { // it was withdrawn, or another silo goes on with it
		return again, cause
	}

	l := s.letterOf(e, tick)
	l.Tries = int(tick.Try) + 1
	l.Error = cause.Error()

	if e.Post {
		l.Args = s.argsOf(e)
		l.Values = wire.ValuesOf(wire.WithPost(context.Background(), e.grain, e.Reminder))
	} else {
		tick.Try++
		l.Args = s.method(e).(*ticking).Args.Append(nil, tick)
	}

	err := s.GiveUp(s.life, l)
	_, single := e.plan.(once)
	switch {
	case err == nil:
		return givenUp, cause
	case !single && errors.Is(err, wire.ErrNoRoom):
		return skipped, errors.Join(cause, err)
	}

	return again, errors.Join(cause, err)
}

// letterOf returns a dead letter with only the fields that identify the tick or the durable call.
func (s *Service) letterOf(e *entry, tick wire.Tick) wire.Letter {
	l := wire.Letter{
		Source: wire.FromCall, Name: e.grain.String() + "/" + strconv.FormatUint(e.ID, 16), Grain: e.to(), Method: e.Name, Number: e.Method, Due: tick.Due,
	}
	switch {
	case !e.Post:
		l.Source, l.Name = wire.FromTick, l.Name+"/"+tick.Due.UTC().Format(time.RFC3339Nano)
	case s.isEvent(e):
		l.Source = wire.FromStream
		l.Stream = e.to().Kind()
	}

	return l
}

// takeBack drops the dead letter of work that has succeeded after all. Work is tried again although it has a letter if the
// write of the letter ended in doubt, or if the silo died before the sweep.
func (s *Service) takeBack(e *entry, tick wire.Tick) {
	l := s.letterOf(e, tick)
	for s.HasLetter != nil && s.HasLetter(l) {
		ran, err := s.hasRun(e)
		if ran {
			err = s.DropLetter(s.life, l)
		}

		if err == nil {
			return
		}

		s.sweeping.NoteFor(err, time.Minute)
		if !backoff.Sleep(s.life, firstPause) {
			return
		}
	}
}

// hasRun says whether a try that returned no error has surely run its method. A try also returns no error if its work is no
// longer in the ledger. The dead letter may then be all that is left of the work.
func (s *Service) hasRun(e *entry) (bool, error) {
	ctx, cancel := context.WithTimeout(s.life, latest)
	defer cancel()

	if r, is := s.source.(*remote); is {
		kept, err := r.keeps(ctx, e.grain, e.ID)
		return kept && !s.Finished(e.grain, e.ID), err
	}

	pos, err := s.leaderPosition(ctx)
	if err != nil || pos == 0 { // the leader of an old format tells no position
		return false, err
	}
	if err := s.Applied(ctx, pos); err != nil {
		return false, err
	}

	_, value, err := s.Ledger.Load(remindersOf(e.grain))
	return err == nil && has(value, e.ID) && !s.Finished(e.grain, e.ID), err
}

// nameOf describes an entry for the log, in the application's terms.
func (s *Service) nameOf(e *entry) string {
	switch {
	case e.isSaga():
		return "a try to go on with a saga"
	case s.isEvent(e):
		return "a try to publish a block's event"
	case e.Post:
		return "a durable call"
	}

	return "a reminder's tick"
}

// log logs a try that has failed: the last one, and before it the 1st, 2nd, 4th, 8th and so on.
func (s *Service) log(e *entry, tick wire.Tick, v verdict, err error) {
	if v == delivered {
		return
	}

	about := []any{slog.String("grain", e.to().String()), slog.String("method", e.Name), slog.Int64("tries", tick.Try+1), slog.Any("error", err)}
	switch {
	case v == givenUp:
		s.Logger.Warn(s.nameOf(e)+" failed, and its work is a dead letter now: see siloctl dead-letters", about...)
	case v == skipped, v == again && tick.Try&(tick.Try+1) == 0:
		s.Logger.Warn(s.nameOf(e)+" failed", about...)
	case v == interrupted:
		s.warn(e, s.nameOf(e)+" failed because a silo was lost, and is repeated", slog.Any("error", err))
		// not the few untaken calls that the stop of a silo causes
	case v != again && err != errLeft && !wire.Busy(err) && e.failed >= 7 && e.failed&(e.failed+1) == 0:
		s.warn(e, "no grain takes "+s.nameOf(e), slog.Int("tries", e.failed+1), slog.Any("error", err))
	}
}

// settle records the result of a try in the entry and its slot, and queues the entry for its next try or tick. s.mu is held.
func (s *Service) settle(e *entry, tick wire.Tick, v verdict, err error) {
	_, single := e.plan.(once)
	s.setBusy(e, false)

	// The progress changes, unless this is a single tick that has succeeded and has no exception there.
	if !single || v != delivered || e.named {
		e.slot.dirty = true
	}

	if e.Post {
		if wire.Busy(err) {
			s.narrow(e.queue, e.to())
		}
		e.queue.leave(e)
	}

	if v != delivered && v != untaken {
		e.queue.failures++
	}
	if !single && (v == delivered || v == givenUp || v == skipped) {
		e.slot.delivered(e, tick)
	}

	// The entry may have been dropped during the try.
	if _, there := e.slot.entries[e]; !there {
		return
	}

	now := time.Now()
	switch v {
	case untaken, unready:
		what := notTaken
		longest := latest
		if v == unready {
			what = notActivated
			longest = longestPause
			e.unactivated++
		}

		if !wire.Busy(err) && err != errLeft { // a call that waits behind a slow one does not fail
			e.fails(what, err)
		}

		s.plan(e, now.Add(backoff.Doubled(soonest, e.failed, longest)))
		e.failed++
		e.stick()

		return
	case interrupted:
		e.fails(methodFails, err)
		e.due = tick.Due
		e.missed = tick.Missed

		if e.outage.IsZero() {
			e.outage = now
		}

		s.plan(e, now.Add(backoff.Doubled(firstPause, e.failed, latest)))
		e.failed++
		e.stick()

		return
	case again:
		e.fails(methodFails, err)
		e.due = tick.Due
		e.missed = tick.Missed
		e.try = tick.Try + 1
		e.failed = 0
		e.unactivated = 0
		s.plan(e, now.Add(e.pause(tick.Try)))
		e.stick()

		return
	case skipped:
		e.fails(ticksSkipped, err)
		e.missed = tick.Missed + 1
	default:
		e.recovers()
		e.missed = 0
	}

	e.try = 0
	e.failed = 0
	e.unactivated = 0
	e.outage = time.Time{}

	if e.IsAlwaysActive() {
		s.settleActivation(e)
		return
	}

	e.done = single
	if single {
		s.passed(e)
		return
	}

	e.after, e.due = tick.Due, e.plan.next(tick.Due)
	s.plan(e, e.due)
	s.noteResting(e)
}

// pause returns how long to wait after a failed try that followed before other failed tries. The pause doubles each time. It
// stops growing at longestPause, unless the schedule sets a finite number of tries that is not yet used up.
func (e *entry) pause(before int64) time.Duration {
	first := cmp.Or(e.Schedule.Pause, firstPause)
	longest := time.Duration(math.MaxInt64)
	if own := int64(e.Schedule.Tries); before+1 >= own || own >= endless {
		longest = max(first, longestPause)
	}

	return backoff.Doubled(first, int(min(before, 20)), longest)
}
