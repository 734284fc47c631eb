package stream

import (
	"bytes"
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// ledgerTimeout is how long a subscription waits for the ledger. After that it continues with the counts that it has in
	// memory.
	ledgerTimeout = 5 * time.Second
	// persistThreshold is the number of failed attempts from which the count is stored immediately, so that it survives a crash.
	persistThreshold = 8
)

// attemptCounter counts the failed attempts for the events of one call of Subscribe. Only the subscription's goroutine uses it.
//
// A record in the ledger keeps the counts for the next activation. Otherwise an event whose failure ends the activation would
// never become a dead letter. The record is emptied once the subscription has passed the events that the record counts, but its
// key stays in the ledger. So it is written only for an event that has failed persistThreshold times, or that is still failing
// when the subscription ends. The next activation may read the record before that write. It then makes one extra attempt, which
// does not count.
type attemptCounter struct {
	silo  wire.EventService // nil if the grain's silo has no streams
	grain wire.ID
	ledgerRecord
	failed      map[uint64]failures // by position; nil until the record has been requested
	lastSuccess uint64              // the position of the last event that has succeeded in this subscription
	changed     bool                // whether failed has changed since the last write
	persisted   bool                // whether the record in the ledger may be non-empty
}

// failures describes the failed attempts of one event. A count of defaultMaxAttempts or more means that its dead letter was
// stored.
type failures struct {
	count int
	last  time.Time
}

// remainingBackoff returns what remains of the delay after the last failure. It is at most the full delay, because f.last may
// come from the clock of another silo.
func (f failures) remainingBackoff() time.Duration {
	if f.count == 0 {
		return 0
	}
	delay := backoffAfter(f.count - 1)
	return min(time.Until(f.last.Add(delay)), delay)
}

// newAttemptCounter returns the counter for a grain's subscription to a topic with a function. Its record is named by a hash of
// these three.
func newAttemptCounter(silo wire.EventService, grain, topic wire.ID, function string) attemptCounter {
	h := fnv.New128a() // the keys together may be too long for an ID
	for _, text := range []string{grain.Kind(), grain.Key(), topic.Kind(), topic.Key(), function} {
		_, _ = fmt.Fprintf(h, "%d:%s", len(text), text)
	}
	return attemptCounter{silo: silo, grain: grain, ledgerRecord: ledgerRecord{id: wire.NewID("martinelli.streams", fmt.Sprintf("tries/%x", h.Sum(nil)))}}
}

// failuresOf returns the failures of an event. Only the first call reads the ledger.
func (t *attemptCounter) failuresOf(position uint64) failures {
	if t.failed == nil {
		t.failed = map[uint64]failures{}
		t.withLedger(t.open)
	}
	return t.failed[position]
}

// shouldSkip reports whether an event is skipped because it is already a dead letter. The grain may not have stored a position
// past it, because the failure ended its activation, or no later event has arrived. If earlier events have succeeded in this
// subscription, the grain may have subscribed from an earlier position on purpose, so the event gets one more attempt. If that
// fails too, its count exceeds defaultMaxAttempts, and it is skipped in any case.
func (t *attemptCounter) shouldSkip(position uint64) bool {
	n := t.failuresOf(position).count
	return n > defaultMaxAttempts || n == defaultMaxAttempts && t.lastSuccess == 0
}

// recordFailure records that an event has just failed, and its total number of failed attempts.
func (t *attemptCounter) recordFailure(position uint64, count int) {
	t.failed[position] = failures{count, time.Now()}
	t.changed = true
	if count >= persistThreshold {
		t.save()
	}
}

// recordSuccess records that the event at upTo has succeeded, and forgets the failures of all events up to it.
func (t *attemptCounter) recordSuccess(upTo uint64) {
	t.lastSuccess = upTo
	before := len(t.failed)
	maps.DeleteFunc(t.failed, func(position uint64, _ failures) bool { return position <= upTo })

	if len(t.failed) < before && t.persisted {
		t.changed = true
		t.save()
	}
}

// save writes the counts to the ledger if they have changed.
func (t *attemptCounter) save() {
	if t.changed {
		t.withLedger(func(ctx context.Context) error {
			if t.write(ctx) == nil {
				return nil
			}
			return t.write(ctx) // the previous activation may have written the record meanwhile
		})
	}
}

// withLedger calls do, which uses the ledger, and only logs an error. Its context derives from that of the silo (Life), and so
// outlasts the activation, which a failure may have ended.
func (t *attemptCounter) withLedger(do func(context.Context) error) {
	if t.silo == nil {
		return
	}

	ctx, cancel := context.WithTimeout(t.silo.Life(), ledgerTimeout)
	defer cancel()

	if err := do(ctx); err != nil && t.silo.Life().Err() == nil {
		t.silo.Logger().Warn("a subscription cannot count its attempts in the ledger, so an event may be tried more often",
			slog.String("grain", t.grain.String()), slog.Any("error", err))
	}
}

// open reads the record from the ledger, and merges it into the counts in memory.
func (t *attemptCounter) open(ctx context.Context) (err error) {
	t.value, t.replace, err = t.silo.Notes().Open(ctx, t.id)
	if err != nil {
		return err
	}

	t.persisted = len(t.value) > 0
	return wire.EachField(t.value, func(f wire.Field) error {
		r, err := wire.DecodeMessage(f, decodeFailed)
		if err == nil && r.at > t.lastSuccess && r.count > t.failed[r.at].count {
			t.failed[r.at] = r.failures
		}
		return err
	})
}

func (t *attemptCounter) write(ctx context.Context) error {
	if t.replace == nil {
		if err := t.open(ctx); err != nil {
			return err
		}
	}

	var value []byte
	for _, position := range slices.Sorted(maps.Keys(t.failed)) {
		value = wire.AppendBytes(value, 1, putFailedAt(nil, &failedAt{position, t.failed[position]}))
	}

	if !bytes.Equal(value, t.value) {
		if err := t.replace(ctx, value); err != nil {
			// The write may have taken effect despite the error. The next write opens the record again.
			t.replace, t.persisted = nil, true
			return err
		}
	}

	t.value, t.changed, t.persisted = value, false, len(value) > 0
	return nil
}

// failedAt is an element of the record: the failures of the event at one position.
//
//pb:options decode=decodeFailed
//pb:message TriesRecord - 1=failed,type=[]FailedAt
type failedAt struct {
	at       uint64 `pb:"1"`
	failures `pb:"2=count,cast 3=last"`
}
