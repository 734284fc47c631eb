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

// This file performs the retries that an administrator has requested with Store.Retry. One goroutine (run) wakes after each change
// of the dead letters or of the membership, and starts the requested retries for the grains that this silo serves. Config.Holds
// reports whether it serves a grain. A successful retry frees the ledger record that stores the dead letter. A failed retry clears
// the request, and stores its error.

const (
	// maxConcurrentGrains is the number of grains whose dead letters a silo retries at the same time.
	maxConcurrentGrains = 1024
	// retryDelay is the delay after a call that no grain has accepted, and after a failed write.
	retryDelay = time.Second
)

var errGrainMoved = errors.New("another silo has the grain now")

func (s *Store) run() {
	for {
		select {
		case <-s.lifetime.Done():
			return
		case <-s.changed:
			s.startRetries()
		}
	}
}

// startRetries starts the retries for which this silo is responsible. The dead letters of one grain are retried one at a time,
// oldest first.
func (s *Store) startRetries() {
	s.lockAndRefresh()
	defer s.mu.Unlock()

	oldest := map[wire.ID]*deadLetter{}
	for l := range s.toRetry {
		if s.retrying[l.Grain] {
			continue
		}

		if other := oldest[l.Grain]; other == nil || l.compare(other) < 0 {
			oldest[l.Grain] = l
		}
	}

	for grain, l := range oldest {
		if len(s.retrying) >= maxConcurrentGrains || !s.Holds(grain) {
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

// retry makes one attempt to deliver a dead letter, and stores the result. It leaves the request in place if the method was not
// reached.
func (s *Store) retry(l *deadLetter) {
	failure := s.deliver(l)
	// The request stays if the grain has moved, this silo is stopping, or the call itself has failed before the grain accepted it
	// (wire.Untaken). The exception is a grain that fails to activate, which counts as a failed attempt (wire.Unactivated).
	if failure == errGrainMoved || failure != nil && s.lifetime.Err() != nil || wire.Untaken(failure) && !wire.Unactivated(failure) {
		backoff.Sleep(s.lifetime, retryDelay)
		return
	}

	if failure != nil {
		s.Logger.Warn("the retry of a dead letter has failed", slog.String("id", l.id),
			slog.String("grain", l.Grain.String()), slog.String("method", l.Method), slog.Any("error", failure))
	}

	for {
		err := s.change(s.lifetime, l.id, func(current deadLetter) []byte {
			switch {
			case current.retry != l.retry: // the request was no longer current, so the method may not have run
				return nil
			case failure == nil:
				return []byte(vacant)
			}

			current.retry, current.Tries, current.Error = 0, current.Tries+1, failure.Error()
			return current.encode()
		})

		s.resultWrites.Note(err)
		if err == nil || !backoff.Sleep(s.lifetime, retryDelay) {
			return
		}
	}
}

// deliver calls the dead letter's method. The attempt's Keeper, which names where its work is stored, is the dead letter's record,
// and its ID is the retry id. When the turn begins, the grain's silo uses both to check that the retry is still requested: see the
// function Wants. So a dropped dead letter does not run.
func (s *Store) deliver(l *deadLetter) error {
	var h wire.Handler
	if k := s.Kinds[l.Grain.Kind()].Grain(); k != nil {
		h = k.Method(l.Number)
	}

	if h == nil {
		return fmt.Errorf("the build of the grain's silo lacks the method %s: restore it, or finish the upgrade", l.Method)
	}

	attempt := wire.Background{Timeout: cmp.Or(wire.LimitsOf(h).Timeout, l.Timeout), Keeper: keyOf(l.record).Grain, ID: l.retry}
	return l.Deliver(s.lifetime, wire.InBackground(s.Engine, attempt, func() error {
		if !s.Holds(l.Grain) {
			return errGrainMoved
		}
		return nil
	}), h)
}
