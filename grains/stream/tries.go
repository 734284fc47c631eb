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
	// noteWithin is how long a subscription waits for the ledger. Then it goes on with what it has in memory.
	noteWithin = 5 * time.Second
	// noteFrom is the first try that is noted at once, so that it counts after a crash too.
	noteFrom = 8
)

// tries counts the failed tries of the events of one call of Subscribe. Only the subscription's goroutine uses it.
//
// A record in the ledger keeps the counts for the next activation. Otherwise an event whose failure ends the activation
// would never become a dead letter. The record is emptied when its events are past, but its key stays in the ledger. So it
// is written only for an event that has failed noteFrom times, or that still fails when the subscription ends. The next
// activation may read the record before that write. It then makes one more try, which does not count.
type tries struct {
	silo  wire.EventService // nil if the grain's silo has no streams
	grain wire.ID
	note
	failed  map[uint64]failures // by position; nil before the record was asked for
	passed  uint64              // the last event that has succeeded in this subscription
	changed bool                // since the last write
	noted   bool                // the record may have something
}

// failures are those of one event. A count of mostTries or more says that its dead letter was stored.
type failures struct {
	count int
	last  time.Time
}

// rest is what remains of the pause after the last failure. It is at most the whole pause, because f.last may come from the
// clock of another silo.
func (f failures) rest() time.Duration {
	if f.count == 0 {
		return 0
	}
	whole := pauseAfter(f.count - 1)
	return min(time.Until(f.last.Add(whole)), whole)
}

// triesOf returns the counter for a grain's subscription to a topic with a function. A hash of the three names its record.
func triesOf(silo wire.EventService, grain, topic wire.ID, function string) tries {
	h := fnv.New128a() // the keys together may be too long for an ID
	for _, text := range []string{grain.Kind(), grain.Key(), topic.Kind(), topic.Key(), function} {
		_, _ = fmt.Fprintf(h, "%d:%s", len(text), text)
	}
	return tries{silo: silo, grain: grain, note: note{id: wire.NewID("martinelli.streams", fmt.Sprintf("tries/%x", h.Sum(nil)))}}
}

// of returns the failures of an event. Only the first call asks the ledger.
func (t *tries) of(at uint64) failures {
	if t.failed == nil {
		t.failed = map[uint64]failures{}
		t.ask(t.open)
	}
	return t.failed[at]
}

// skips says whether an event is skipped because it is a dead letter already. The grain may have stored no position past it:
// the failure has ended its activation, or no later event has come. If this subscription has passed earlier events, the
// grain may have gone back on purpose, so the event gets one more try. If that fails too, its count exceeds mostTries, and
// it is skipped in any case.
func (t *tries) skips(at uint64) bool {
	n := t.of(at).count
	return n > mostTries || n == mostTries && t.passed == 0
}

// fail notes that an event has failed just now, and how often by then.
func (t *tries) fail(at uint64, count int) {
	t.failed[at] = failures{count, time.Now()}
	t.changed = true
	if count >= noteFrom {
		t.save()
	}
}

// pass forgets the events up to one that has succeeded.
func (t *tries) pass(upTo uint64) {
	t.passed = upTo
	had := len(t.failed)
	maps.DeleteFunc(t.failed, func(at uint64, _ failures) bool { return at <= upTo })

	if len(t.failed) < had && t.noted {
		t.changed = true
		t.save()
	}
}

// save writes what has changed.
func (t *tries) save() {
	if t.changed {
		t.ask(func(ctx context.Context) error {
			if t.write(ctx) == nil {
				return nil
			}
			return t.write(ctx) // the activation before may have written
		})
	}
}

// ask calls do, which uses the ledger, and only logs an error. Its context outlasts the activation, which a failure may have
// ended.
func (t *tries) ask(do func(context.Context) error) {
	if t.silo == nil {
		return
	}

	ctx, cancel := context.WithTimeout(t.silo.Life(), noteWithin)
	defer cancel()

	if err := do(ctx); err != nil && t.silo.Life().Err() == nil {
		t.silo.Logger().Warn("a subscription cannot count its tries in the ledger, so an event may be tried more often",
			slog.String("grain", t.grain.String()), slog.Any("error", err))
	}
}

// open adds the record to what is in memory.
func (t *tries) open(ctx context.Context) (err error) {
	t.value, t.replace, err = t.silo.Notes().Open(ctx, t.id)
	if err != nil {
		return err
	}

	t.noted = len(t.value) > 0
	return wire.EachField(t.value, func(f wire.Field) error {
		r, err := wire.DecodeMessage(f, decodeFailed)
		if err == nil && r.at > t.passed && r.count > t.failed[r.at].count {
			t.failed[r.at] = r.failures
		}
		return err
	})
}

func (t *tries) write(ctx context.Context) error {
	if t.replace == nil {
		if err := t.open(ctx); err != nil {
			return err
		}
	}

	var value []byte
	for _, at := range slices.Sorted(maps.Keys(t.failed)) {
		value = wire.AppendBytes(value, 1, putFailedAt(nil, &failedAt{at, t.failed[at]}))
	}

	if !bytes.Equal(value, t.value) {
		if err := t.replace(ctx, value); err != nil {
			// The write may have had its effect all the same. The next one opens the record again.
			t.replace, t.noted = nil, true
			return err
		}
	}

	t.value, t.changed, t.noted = value, false, len(value) > 0
	return nil
}

// failedAt is an element of the record.
//
//pb:options decode=decodeFailed
//pb:message TriesRecord - 1=failed,type=[]FailedAt
type failedAt struct {
	at       uint64 `pb:"1"`
	failures `pb:"2=count,cast 3=last"`
}
