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

// This file wraps the provider's log for the grains of this silo. Append checks the size of an event, and counts successes
// and failures for each stream. A failure is a trouble until a publish succeeds, or until watch finds that the stream has
// recovered.

// eventService is the provider's log as grains use it. It checks the silo's limit and counts, on every path.
type eventService struct {
	wire.EventLog
	*Deletions
	of            *Streams
	streams       map[string]*publishing // it does not change
	subscriptions wire.Subscriptions
	failure       chan struct{} // one: that a publish has failed is enough
}

// publishing is what became of the events of one stream.
type publishing struct {
	stored, failed atomic.Int64
	noted          atomic.Int64 // failures that were not the caller's
	failing        wire.Failing
	asked          *answer // the first answer since the last failure; only watch uses it
}

// answer is what a stream says when it is asked for its last position.
type answer struct {
	given  bool
	last   uint64
	at     time.Time
	failed int64 // publishes until then
}

// recovered takes the next answer, and says whether it ends the failure. It does if the stream was silent, and answers
// again. A stream that has always answered may still refuse events, so an answer alone proves nothing. But a short outage
// shows only in publishes that time out. It is over when none has timed out for a while, and the stream grows.
func (p *publishing) recovered(now answer) bool {
	now.at, now.failed = time.Now(), p.noted.Load()

	// If the stream has begun or ceased to answer, or another publish has failed, the comparison begins anew.
	before := p.asked
	if before == nil || before.given != now.given || before.failed != now.failed {
		p.asked = &now
		return before != nil && !before.given && now.given
	}

	hasGrown, timedOut := now.last > before.last, errors.Is(p.failing.Err(), context.DeadlineExceeded)
	return hasGrown && timedOut && now.at.Sub(before.at) >= timedOutLately
}

const (
	// failedLately is for how long a stream counts as failing when nobody publishes again, although it answers.
	failedLately = 2 * time.Minute
	// timedOutLately is the same for a stream that takes the events of others. It is longer than the usual deadline of a call.
	timedOutLately = 35 * time.Second
	// askFailingEvery is how often a stream that fails is asked, and how long it may take to answer.
	askFailingEvery = 2 * time.Second
)

func (s *Streams) newEventService(d *Deletions) *eventService {
	e := &eventService{EventLog: s.Events, of: s, Deletions: d, streams: map[string]*publishing{}, failure: make(chan struct{}, 1)}
	for name, k := range s.Kinds {
		if k.Events() != nil {
			e.streams[name] = &publishing{}
		}
	}

	return e
}

// PinPart delays the move of a part's slot until release is called. A seal calls leave.
func (s *eventService) PinPart(part wire.ID, leave func(), busy func() bool) (release func()) {
	g, _ := s.of.Membership.Standing().Holds(part)
	return s.of.Pin(g, leave, busy)
}

// WatchSilos returns a function that says whether a grain has lost its silo since.
func (s *eventService) WatchSilos(ctx context.Context) func(wire.ID) bool {
	before := s.of.Self.Views.Current()
	return func(id wire.ID) bool { return s.of.LostSilo(ctx, id, before) }
}

// Check implements wire.EventChecker.
func (s *eventService) Check(stream string, e wire.Event) error {
	if most := s.MaxMessage(); len(e.Data) > most {
		return fmt.Errorf("the event has %d bytes, and the limit is %d. Publish less at a time, or raise Config.MaxMessage: %w",
			len(e.Data), most, wire.ErrTooLarge)
	}
	if log, ok := s.EventLog.(wire.EventChecker); ok {
		return log.Check(stream, e)
	}

	return nil
}

// Append implements wire.EventLog.
func (s *eventService) Append(ctx context.Context, stream string, e wire.Event) (position uint64, err error) {
	// The origin says who has begun the request. It stays Direct only if the stream's own grain publishes, which does so in a
	// client's place.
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
		if !errors.Is(err, wire.ErrTooLarge) && !errors.Is(err, context.Canceled) { // these are the caller's
			p.noted.Add(1)
			p.failing.NoteFor(err, failedLately)

			select {
			case s.failure <- struct{}{}:
			default:
			}
		}
	}

	return position, err
}

// watch ends the failure of a stream that has recovered, until ctx ends.
func (s *eventService) watch(ctx context.Context) {
	for failing := false; ; {
		failure := s.failure
		var again <-chan time.Time
		if failing {
			failure = nil
			again = time.After(askFailingEvery)
		}

		select {
		case <-failure:
		case <-again:
		case <-ctx.Done():
			return
		}

		var asks sync.WaitGroup
		failing = false
		for name, p := range s.streams {
			if p.failing.Err() == nil {
				p.asked = nil
				continue
			}

			failing = true
			asks.Go(func() {
				if p.recovered(s.askLast(ctx, name)) {
					p.failing.Note(nil)
				}
			})
		}

		asks.Wait()
	}
}

// askLast asks a stream for its last position. A read after wire.NoEvent, with marks, yields that as its first element.
func (s *eventService) askLast(ctx context.Context, stream string) answer {
	ctx, cancel := context.WithTimeout(ctx, askFailingEvery)
	defer cancel()

	for e, err := range s.Read(ctx, wire.EventQuery{Stream: stream, After: wire.NoEvent, Marks: true}) {
		if err != nil {
			break
		}
		return answer{given: true, last: e.Position}
	}

	return answer{}
}

// Read implements wire.EventLog. A provider supports marks if it is a wire.EventChecker. For any other, Read makes up the
// first mark that a read after wire.NoEvent expects.
func (s *eventService) Read(ctx context.Context, q wire.EventQuery) iter.Seq2[wire.Event, error] {
	if _, marks := s.EventLog.(wire.EventChecker); marks || !q.Marks || q.After != wire.NoEvent {
		return s.EventLog.Read(ctx, q)
	}

	return func(yield func(wire.Event, error) bool) { // an application's own provider may not tell its last position
		q.Marks = false
		if yield(wire.Event{Position: wire.NoEvent, Mark: wire.MarkPassed}, nil) {
			s.EventLog.Read(ctx, q)(yield)
		}
	}
}

// MaxMessage implements wire.EventService.
func (s *eventService) MaxMessage() int { return s.of.MaxMessage }

// Subscriptions implements wire.EventService.
func (s *eventService) Subscriptions() *wire.Subscriptions { return &s.subscriptions }

// Notes implements wire.EventService.
func (s *eventService) Notes() wire.EventNotes { return s.of.notes }

// Life implements wire.EventService.
func (s *eventService) Life() context.Context { return s.of.Life.Context() }

// Logger implements wire.EventService.
func (s *eventService) Logger() *slog.Logger { return s.of.Self.Log }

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
