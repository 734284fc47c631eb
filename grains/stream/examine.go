package stream

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reports on subscribed methods for siloctl status and the metrics. The goroutines of part.go count events and
// record failures as they go. The silo calls examine, which collects them from the parts that this silo delivers.

// receiver is a subscribed method on one silo, with the counters that all its parts there share.
type receiver struct {
	Handler
	delivered, failed, expiries atomic.Int64
	lastExpiry                  atomic.Pointer[trouble]
	warned                      atomic.Int64 // when the log said last that an event waits, in nanoseconds of Unix time
}

// trouble is a failure that lasts.
type trouble struct {
	sort  *wire.Trouble
	err   error
	since time.Time
}

// The sorts of troubles.
var (
	methodFails = &wire.Trouble{
		What: "the method fails, and the events of those keys wait",
		Next: "Fix the cause. An event that fails too often becomes a dead letter",
	}
	notTaken = &wire.Trouble{What: "no grain takes the events of some keys", Next: "Finish the upgrade, or find what keeps the grains busy"}
	notKept  = &wire.Trouble{
		What: "an event cannot become a dead letter, and holds up its key",
		Next: "Retry or drop dead letters with siloctl dead-letters",
	}
	notRead    = &wire.Trouble{What: "the events cannot be read", Next: "Check Config.Streams, and the servers that it names"}
	notNoted   = &wire.Trouble{What: "the ledger cannot be told which events were delivered", Next: "Restore the majority of the silos"}
	tooMany    = &wire.Trouble{What: "so many keys fail or are slow that others wait too", Next: "Fix the method, or what it depends on"}
	hasExpired = &wire.Trouble{What: "events have expired before they were delivered", Next: "Repair what depends on them, and raise MaxAge or MaxBytes"}
)

const (
	// warnEvery is how often the log says that events wait for one method. In a rolling upgrade, all of them may.
	warnEvery = 10 * time.Minute
	// showExpiry is for how long an expiry is a trouble. The metric and the log keep it.
	showExpiry = time.Hour
)

// mayWarn returns true at most once in warnEvery.
func (r *receiver) mayWarn() bool {
	last, now := r.warned.Load(), time.Now().UnixNano()
	return now-last >= int64(warnEvery) && r.warned.CompareAndSwap(last, now)
}

// expired tells administrators that events of a part or a grain have expired unread.
func (f *partDelivery) expired(of string, mark wire.Event) {
	upTo := mark.Position
	if mark.OrDeleted {
		of += " (" + orDeleted + ")"
	}

	f.expiries.Add(1)
	f.lastExpiry.Store(&trouble{hasExpired, fmt.Errorf("%s: up to position %d", of, upTo), time.Now()})
	f.Logger.Error("events have expired before they were delivered: raise MaxAge or MaxBytes", slog.String("stream", f.stream),
		slog.String("method", f.kind+"."+f.Handler.method), slog.String("of", of), slog.Uint64("up to", upTo))
}

// examine reports the troubles and figures of the parts that this silo delivers.
func (d *deliverer) examine(found *wire.Findings) {
	for _, r := range d.receivers {
		method := d.kind + "." + r.method
		named := func(sort *wire.Trouble) wire.Trouble {
			return wire.Trouble{Area: wire.AreaStream, Name: r.stream + " → " + method, What: sort.What, Next: sort.Next}
		}
		report := func(t *trouble, cause string, count int) {
			one := named(t.sort)
			one.Cause = cause + fmt.Sprint(t.err)
			one.Count = count
			one.Since = t.since
			found.Trouble(one)
		}

		waiting := 0
		lag := time.Duration(0)
		for _, f := range d.partsOf(r) {
			f.reading.Report(found, named(notRead))
			f.rereading.Report(found, named(notRead))
			f.noting.Report(found, named(notNoted))
			f.jammed.Report(found, named(tooMany))

			f.eachQueue(func(q *keyQueue) {
				// q.waiting may be too low for a queue that an earlier silo has left behind. Each queue has at least one
				// event.
				waiting += max(q.waiting, len(q.loaded), 1)
				if len(q.loaded) > 0 {
					lag = max(lag, time.Since(q.loaded[0].Time))
				}
				if q.trouble != nil {
					report(q.trouble, wire.NewID(d.kind, q.key).String()+": ", 1)
				}
			})
		}

		if t := r.lastExpiry.Load(); t != nil && time.Since(t.since) < showExpiry {
			report(t, "", 0)
		}

		labels := []string{"stream", r.stream, "method", method}
		found.Figure("martinelli_stream_delivered_total", "Events that a subscribed method has taken.", float64(r.delivered.Load()), labels...)
		found.Figure("martinelli_stream_failures_total", "Tries of a subscribed method that have failed.", float64(r.failed.Load()), labels...)
		found.Figure("martinelli_stream_expired_total", "Times that events have expired before they were delivered.", float64(r.expiries.Load()), labels...)
		found.Figure("martinelli_stream_waiting", "Events that were read, and not delivered yet.", float64(waiting), labels...)
		found.Figure("martinelli_stream_lag_seconds", "Age of the oldest event that was read, and not delivered yet.", lag.Seconds(), labels...)
	}
}

// partsOf returns the parts of a method that this silo delivers.
func (d *deliverer) partsOf(r *receiver) (all []*partDelivery) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for p, w := range d.working {
		if p.receiver == r {
			all = append(all, w.partDelivery)
		}
	}

	return all
}

// eachQueue calls do under the lock.
func (f *partDelivery) eachQueue(do func(*keyQueue)) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.tracker != nil {
		for _, q := range f.tracker.queues {
			do(q)
		}
	}
}
