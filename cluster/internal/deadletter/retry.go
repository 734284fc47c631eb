package deadletter

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file makes the retries that an administrator has ordered with Store.Retry. One goroutine (run) wakes after each
// change of the letters or of the membership, and starts a try for the ordered letters of the grains that this silo serves.
// A try that succeeds vacates the record. One that fails clears the order, and stores its error.

const (
	// atOnce is for how many grains a silo retries letters at a time.
	atOnce = 1024
	// pause follows a call that no grain has taken, and a write that has failed.
	pause = time.Second
)

var errElsewhere = errors.New("another silo has the grain now")

func (s *Store) run() {
	for {
		select {
		case <-s.life.Done():
			return
		case <-s.changed:
			s.begin()
		}
	}
}

// begin starts the retries that are this silo's. The letters of one grain go one after the other, oldest first.
func (s *Store) begin() {
	s.lock()
	defer s.mu.Unlock()

	first := map[wire.ID]*letter{}
	for l := range s.toRetry {
		if s.retrying[l.Grain] {
			continue
		}

		if other := first[l.Grain]; other == nil || l.compare(other) < 0 {
			first[l.Grain] = l
		}
	}

	for grain, l := range first {
		if len(s.retrying) >= atOnce || !s.Holds(grain) {
			continue
		}

		s.retrying[grain] = true
		s.running.Go(func() {
			s.retry(l)
			s.mu.Lock()
			delete(s.retrying, grain)
			s.mu.Unlock()
			s.wake()
		})
	}
}

// retry makes the try of a letter, and stores its result. It leaves the order as it is if the method was not reached.
func (s *Store) retry(l *letter) {
	failure := s.deliver(l)
	// The order stays if the grain has moved, this silo stops, or the call itself has failed (Untaken). A grain that fails
	// to activate is an exception: that counts as a failed try.
	if failure == errElsewhere || failure != nil && s.life.Err() != nil || wire.Untaken(failure) && !wire.Unactivated(failure) {
		backoff.Sleep(s.life, pause)
		return
	}

	if failure != nil {
		s.Logger.Warn("the retry of a dead letter has failed", slog.String("id", l.id),
			slog.String("grain", l.Grain.String()), slog.String("method", l.Method), slog.Any("error", failure))
	}

	for {
		err := s.change(s.life, l.id, func(now letter) []byte {
			switch {
			case now.retry != l.retry: // the order had ended, so the method may not have run
				return nil
			case failure == nil:
				return []byte(vacant)
			}

			now.retry, now.Tries, now.Error = 0, now.Tries+1, failure.Error()
			return now.encode()
		})

		s.noting.Note(err)
		if err == nil || !backoff.Sleep(s.life, pause) {
			return
		}
	}
}

// deliver calls the letter's method. The try names the letter's record as its Keeper, and the order as its ID. The grain's
// silo checks by those that the order still stands when the turn comes: see Wants. So a dropped letter does not run.
func (s *Store) deliver(l *letter) error {
	var h wire.Handler
	if k := s.Kinds[l.Grain.Kind()].Grain(); k != nil {
		h = k.Method(l.Number)
	}

	if h == nil {
		return fmt.Errorf("the build of the grain's silo lacks the method %s: restore it, or finish the upgrade", l.Method)
	}

	try := wire.Background{Timeout: cmp.Or(wire.LimitsOf(h).Timeout, l.Timeout), Keeper: keyOf(l.record).Grain, ID: l.retry}
	return l.Deliver(s.life, wire.InBackground(s.Engine, try, func() error {
		if !s.Holds(l.Grain) {
			return errElsewhere
		}
		return nil
	}), h)
}
