package world

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"
)

// partitions are the faults that cut silos off. Supervisors note crashes, whichever fault has caused them.
var partitions = []string{"cut", "partition", "one-way", "no-inbound", "no-outbound", "pause"}

// failures records when silos have crashed, were cut off, or have reported a failed handover.
type failures struct {
	mu      sync.Mutex
	lasting int
	last    time.Time // the latest end of one; zero if there was none
}

const (
	// aftermath is for how long after a failure the membership may still remove a silo because of it.
	aftermath = 15 * time.Second
	// reportTime is how long a silo may take to report that its handover has failed, or that the others have removed it.
	reportTime = 5 * time.Second
)

func (f *failures) begin() {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.lasting++
}

func (f *failures) end() {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.lasting--
	f.last = time.Now()
}

// note records a failure that takes no time.
func (f *failures) note() {
	f.begin()
	f.end()
}

// mayExplain reports whether a failure may have taken replicas away since a time. It waits for a late report before it says no.
func (f *failures) mayExplain(since time.Time) bool {
	if f.anySince(since) {
		return true
	}

	time.Sleep(reportTime)

	return f.anySince(since)
}

func (f *failures) anySince(since time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	return f.lasting > 0 || f.last.Add(aftermath).After(since)
}

// logger returns the logger of a process.
func (n *node) logger(p *process) *slog.Logger {
	return slog.New(logWatcher{n.w.logger(n.addr).Handler(), p, &n.w.failures})
}

// logWatcher notes the failures that a silo reports only in its log.
type logWatcher struct {
	slog.Handler
	process  *process
	failures *failures
}

// Handle implements slog.Handler.
func (l logWatcher) Handle(ctx context.Context, record slog.Record) error {
	says := func(text string) bool { return strings.Contains(record.Message, text) }

	switch {
	case says("the other silos have removed this one"): // Slow links, stalled disks and long pauses can cost a silo its lease.
		l.failures.note()
	case says("may be on this silo's disk alone"), says("has not handed its variables over"):
		l.failures.note()
		l.process.warnedOfHandover.Store(true)
	case says("keep its directory"), says("counts as crashed"):
		l.process.warnedOfHandover.Store(true)
	}

	return l.Handler.Handle(ctx, record)
}

// WithAttrs implements slog.Handler.
func (l logWatcher) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logWatcher{l.Handler.WithAttrs(attrs), l.process, l.failures}
}
