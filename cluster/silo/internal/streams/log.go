package streams

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file wraps the provider's log for the grains of this silo. Append checks the size of an event, and counts successes and
// failures for each stream. A failure raises a health warning, which lasts until a publish succeeds, or until probeFailingStreams
// finds that the stream has recovered.

// eventService is the provider's log as grains use it. On every path it enforces the silo's size limit and counts the publishes.
type eventService struct {
	wire.EventLog
	*Deletions
	owner         *Streams
	streams       map[string]*publishStats // immutable after construction
	subscriptions wire.Subscriptions
	failureSignal chan struct{} // capacity 1: signals that at least one publish has failed
}

// publishStats tracks the outcomes of the publishes to one stream.
type publishStats struct {
	stored, failed   atomic.Int64
	providerFailures atomic.Int64 // failures that were not the caller's fault
	failing          wire.Failing
	baseline         *probeResult // the first probe result since the last failure; only probeFailingStreams uses it
}

// probeResult is the result of asking a stream for its last position.
type probeResult struct {
	answered     bool
	lastPosition uint64
	at           time.Time
	failures     int64 // the stream's count of failures at that time
}

// recovered processes the next probe result, and reports whether the stream has recovered. A stream has recovered if it was
// unresponsive and now answers again. A stream that has always answered may still refuse events, so an answer alone proves
// nothing. However, a short outage shows up only as publishes that time out. Such an outage is over when no publish has timed out
// for a while, and the stream has grown.
func (p *publishStats) recovered(current probeResult) bool {
	current.at, current.failures = time.Now(), p.providerFailures.Load()

	// If the stream has started or stopped answering, or another publish has failed, this result becomes the new baseline.
	previous := p.baseline
	if previous == nil || previous.answered != current.answered || previous.failures != current.failures {
		p.baseline = &current
		return previous != nil && !previous.answered && current.answered
	}

	hasGrown, timedOut := current.lastPosition > previous.lastPosition, errors.Is(p.failing.Err(), context.DeadlineExceeded)
	return hasGrown && timedOut && current.at.Sub(previous.at) >= timeoutFailureTTL
}

const (
	// failureTTL is how long a stream that answers still counts as failing, if nobody publishes to it again.
	failureTTL = 2 * time.Minute
	// timeoutFailureTTL is the same for a stream whose publishes timed out, but which accepts events from other publishers. It is
	// longer than the usual deadline of a call.
	timeoutFailureTTL = 35 * time.Second
	// probeInterval is how often a failing stream is probed, and also the timeout of a probe.
	probeInterval = 2 * time.Second
)

func (s *Streams) newEventService(d *Deletions) *eventService {
	e := &eventService{EventLog: s.Events, owner: s, Deletions: d, streams: map[string]*publishStats{}, failureSignal: make(chan struct{}, 1)}
	for name, k := range s.Kinds {
		if k.Events() != nil {
			e.streams[name] = &publishStats{}
		}
	}

	return e
}

// PinPart delays the move of a partition's slot to another silo until release is called. leave is called when this silo stops
// serving the slot so that it can move. busy reports whether a call is in flight.
func (s *eventService) PinPart(part wire.ID, leave func(), busy func() bool) (release func()) {
	g, _ := s.owner.Membership.Standing().Holds(part) // the partition's slot, with its fencing token
	return s.owner.Pin(g, leave, busy)
}

// WatchSilos returns a function that reports whether a grain has lost its silo since WatchSilos was called.
func (s *eventService) WatchSilos(ctx context.Context) func(wire.ID) bool {
	before := s.owner.Self.Views.Current()
	return func(id wire.ID) bool { return s.owner.LostSilo(ctx, id, before) }
}

// Check implements wire.EventChecker.
func (s *eventService) Check(stream string, e wire.Event) error {
	if limit := s.MaxMessage(); len(e.Data) > limit {
		return fmt.Errorf("the event has %d bytes, and the limit is %d. Publish less at a time, or raise Config.MaxMessage: %w",
			len(e.Data), limit, wire.ErrTooLarge)
	}
	if log, ok := s.EventLog.(wire.EventChecker); ok {
		return log.Check(stream, e)
	}

	return nil
}

// Append implements wire.EventLog.
func (s *eventService) Append(ctx context.Context, stream string, e wire.Event) (position uint64, err error) {
	// The origin identifies who started the request. Its field Direct means that no grain is between the client and this call. It
	// stays set only if the stream's own grain publishes, which it does on behalf of a client.
	e.Origin = wire.OriginOf(ctx)
	e.Origin.Direct = e.Origin.Direct && wire.TurnOf(ctx).Kind() == stream
	e.Values = wire.ValuesOf(ctx).ForEvent()

	err = s.Check(stream, e)
	if err != nil {
		err = fmt.Errorf("%w: %w", err, wire.ErrNotExecuted)
	} else {
		position, err = s.EventLog.Append(ctx, stream, e)
	}

	switch p := s.streams[stream]; {
	case p == nil:
	case err == nil:
		p.stored.Add(1)
		p.failing.Note(nil)
	default:
		p.failed.Add(1)
		if !errors.Is(err, wire.ErrTooLarge) && !errors.Is(err, context.Canceled) { // these errors are the caller's fault
			p.providerFailures.Add(1)
			p.failing.NoteFor(err, failureTTL)

			select {
			case s.failureSignal <- struct{}{}:
			default:
			}
		}
	}

	return position, err
}

// probeFailingStreams probes failing streams, and clears the failure of a stream that has recovered. It runs until ctx ends.
func (s *eventService) probeFailingStreams(ctx context.Context) {
	for failing := false; ; {
		failure := s.failureSignal
		var nextProbe <-chan time.Time
		if failing {
			failure = nil
			nextProbe = time.After(probeInterval)
		}

		select {
		case <-failure:
		case <-nextProbe:
		case <-ctx.Done():
			return
		}

		var wg sync.WaitGroup
		failing = false
		for name, p := range s.streams {
			if p.failing.Err() == nil {
				p.baseline = nil
				continue
			}

			failing = true
			wg.Go(func() {
				if p.recovered(s.probeLastPosition(ctx, name)) {
					p.failing.Note(nil)
				}
			})
		}

		wg.Wait()
	}
}

// probeLastPosition asks a stream for its last position. A read after wire.NoEvent (a position beyond all events), with control
// records (Marks) enabled, yields that position as its first element.
func (s *eventService) probeLastPosition(ctx context.Context, stream string) probeResult {
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
	defer cancel()

	for e, err := range s.Read(ctx, wire.EventQuery{Stream: stream, After: wire.NoEvent, Marks: true}) {
		if err != nil {
			break
		}
		return probeResult{answered: true, lastPosition: e.Position}
	}

	return probeResult{}
}

// Read implements wire.EventLog. A provider supports control records if it is a wire.EventChecker. For any other provider, Read
// synthesizes the first control record that a read after wire.NoEvent expects.
func (s *eventService) Read(ctx context.Context, q wire.EventQuery) iter.Seq2[wire.Event, error] {
	if _, supportsControlRecords := s.EventLog.(wire.EventChecker); supportsControlRecords || !q.Marks || q.After != wire.NoEvent {
		return s.EventLog.Read(ctx, q)
	}

	return func(yield func(wire.Event, error) bool) { // an application's own provider may not report its last position
		q.Marks = false

		// MarkPassed is a watermark: the query has no more events up to its position.
		if yield(wire.Event{Position: wire.NoEvent, Mark: wire.MarkPassed}, nil) {
			s.EventLog.Read(ctx, q)(yield)
		}
	}
}

// MaxMessage implements wire.EventService.
func (s *eventService) MaxMessage() int { return s.owner.MaxMessage }

// Subscriptions implements wire.EventService.
func (s *eventService) Subscriptions() *wire.Subscriptions { return &s.subscriptions }

// Notes implements wire.EventService. It returns the storage for the progress of subscriptions.
func (s *eventService) Notes() wire.EventNotes { return s.owner.progressRecords }

// Life implements wire.EventService.
func (s *eventService) Life() context.Context { return s.owner.Life.Context() }

// Logger implements wire.EventService.
func (s *eventService) Logger() *slog.Logger { return s.owner.Self.Log }

func (s *eventService) examine(f *wire.Findings) {
	for name, p := range s.streams {
		f.Figure("martinelli_stream_published_total", "Events that this silo has stored.", float64(p.stored.Load()), "stream", name)
		f.Figure("martinelli_stream_publish_failures_total", "Events that this silo has refused, or failed to store.", float64(p.failed.Load()), "stream", name)

		p.failing.Report(f, wire.Trouble{
			Area: wire.AreaStream,
			Name: name,
			What: "events cannot be published",
			Next: "Check Config.Streams, and the servers that it names",
		})
	}
}
