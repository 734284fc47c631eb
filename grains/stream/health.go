package stream

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reports on subscribed methods for siloctl status and the metrics. The goroutines of partition.go count events and record
// failures as they run. The silo calls examine, which collects them from the partitions that this silo delivers.

// receiver is a subscribed method on one silo, with the counters that all its partitions on that silo share.
type receiver struct {
	Handler
	delivered, failed, expiries atomic.Int64
	lastExpiry                  atomic.Pointer[warning]
	lastWarned                  atomic.Int64 // when a waiting event was last logged, in Unix nanoseconds
}

// warning is a persistent failure, which is reported as a health warning.
type warning struct {
	template *wire.Trouble
	err      error
	since    time.Time
}

// The templates of the health warnings.
var (
	warnMethodFails = &wire.Trouble{
		What: "the method fails, and the events of those keys wait",
		Next: "Fix the cause. An event that fails too often becomes a dead letter",
	}
	warnNotAccepted     = &wire.Trouble{What: "no grain is accepting the events of some keys", Next: "Finish the upgrade, or find what keeps the grains busy"}
	warnDeadLetterFails = &wire.Trouble{
		What: "an event cannot become a dead letter, and holds up its key",
		Next: "Retry or drop dead letters with siloctl dead-letters",
	}
	warnReadFails     = &wire.Trouble{What: "the events cannot be read", Next: "Check Config.Streams, and the servers that it names"}
	warnProgressFails = &wire.Trouble{What: "the ledger cannot be told which events were delivered", Next: "Restore the majority of the silos"}
	warnEvictionLimit = &wire.Trouble{What: "so many keys fail or are slow that others wait too", Next: "Fix the method, or what it depends on"}
	warnExpired       = &wire.Trouble{What: "events have expired before they were delivered", Next: "Repair what depends on them, and raise MaxAge or MaxBytes"}
)

const (
	// warnInterval limits how often the silo logs, per method, that events are waiting. In a rolling upgrade, all events may
	// wait.
	warnInterval = 10 * time.Minute
	// expiryWarningTime is how long an expiry is shown as a health warning. The metric and the log keep a record of it.
	expiryWarningTime = time.Hour
)

// mayWarn returns true at most once per warnInterval.
func (r *receiver) mayWarn() bool {
	last, now := r.lastWarned.Load(), time.Now().UnixNano()
	return now-last >= int64(warnInterval) && r.lastWarned.CompareAndSwap(last, now)
}

// reportExpiry reports to administrators that events of a partition or a grain have expired unread. marker is the element by
// which the log has reported that (see doc.go).
func (f *partitionDelivery) reportExpiry(subject string, marker wire.Event) {
	upTo := marker.Position
	if marker.OrDeleted {
		subject += " (" + orDeletedText + ")"
	}

	f.expiries.Add(1)
	f.lastExpiry.Store(&warning{warnExpired, fmt.Errorf("%s: up to position %d", subject, upTo), time.Now()})
	f.Logger.Error("events have expired before they were delivered: raise MaxAge or MaxBytes", slog.String("stream", f.stream),
		slog.String("method", f.kind+"."+f.Handler.method), slog.String("of", subject), slog.Uint64("up to", upTo))
}

// examine reports the health warnings and metrics of the partitions that this silo delivers.
func (d *deliverer) examine(findings *wire.Findings) {
	for _, r := range d.receivers {
		method := d.kind + "." + r.method
		fromTemplate := func(template *wire.Trouble) wire.Trouble {
			return wire.Trouble{Area: wire.AreaStream, Name: r.stream + " → " + method, What: template.What, Next: template.Next}
		}
		report := func(w *warning, cause string, count int) {
			finding := fromTemplate(w.template)
			finding.Cause = cause + fmt.Sprint(w.err)
			finding.Count = count
			finding.Since = w.since
			findings.Trouble(finding)
		}

		waiting := 0
		lag := time.Duration(0)
		for _, f := range d.partitionsOf(r) {
			f.readFailure.Report(findings, fromTemplate(warnReadFails))
			f.rereadFailure.Report(findings, fromTemplate(warnReadFails))
			f.ledgerFailure.Report(findings, fromTemplate(warnProgressFails))
			f.overflowFailure.Report(findings, fromTemplate(warnEvictionLimit))

			f.eachQueue(func(q *keyQueue) {
				// q.waiting may be too low for a queue that was restored from the progress of an earlier silo. Each queue has at
				// least one event.
				waiting += max(q.waiting, len(q.loaded), 1)
				if len(q.loaded) > 0 {
					lag = max(lag, time.Since(q.loaded[0].Time))
				}
				if q.warning != nil {
					report(q.warning, wire.NewID(d.kind, q.key).String()+": ", 1)
				}
			})
		}

		if w := r.lastExpiry.Load(); w != nil && time.Since(w.since) < expiryWarningTime {
			report(w, "", 0)
		}

		labels := []string{"stream", r.stream, "method", method}
		findings.Figure("martinelli_stream_delivered_total", "Events that were delivered to a subscribed method.", float64(r.delivered.Load()), labels...)
		findings.Figure("martinelli_stream_failures_total", "Failed attempts of a subscribed method.", float64(r.failed.Load()), labels...)
		findings.Figure("martinelli_stream_expired_total", "Times that events have expired before they were delivered.", float64(r.expiries.Load()), labels...)
		findings.Figure("martinelli_stream_waiting", "Events that were read, and not delivered yet.", float64(waiting), labels...)
		findings.Figure("martinelli_stream_lag_seconds", "Age of the oldest event that was read, and not delivered yet.", lag.Seconds(), labels...)
	}
}

// partitionsOf returns the partitions of a method that this silo delivers.
func (d *deliverer) partitionsOf(r *receiver) (partitions []*partitionDelivery) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for p, w := range d.activePartitions {
		if p.receiver == r {
			partitions = append(partitions, w.partitionDelivery)
		}
	}

	return partitions
}

// eachQueue calls do for each queue, with f.mu held.
func (f *partitionDelivery) eachQueue(do func(*keyQueue)) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.tracker != nil {
		for _, q := range f.tracker.queues {
			do(q)
		}
	}
}
