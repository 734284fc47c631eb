package natsstream

import (
	"context"
	"iter"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// readAhead is how many events wait for a reader, beside those in the client of NATS.
	readAhead = 16
	// abandonedAfter is when the server removes the consumer of a reader that has died.
	abandonedAfter = 30 * time.Second
)

// Read implements wire.EventLog. It reads on a goroutine of its own, because the client of NATS ignores contexts while it
// replaces a consumer. That goroutine ends soon after Read has returned.
func (l *log) Read(ctx context.Context, q wire.EventQuery) iter.Seq2[wire.Event, error] {
	return func(yield func(wire.Event, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		r := &reader{log: l, EventQuery: q, events: make(chan wire.Event, readAhead)}
		var err error
		go func() {
			defer close(r.events)
			err = r.run(ctx)
		}()
		for {
			select {
			case <-ctx.Done():
				return
			case e, ok := <-r.events:
				if !ok && ctx.Err() == nil {
					yield(wire.Event{}, err)
				}
				if !ok || !yield(e, nil) {
					return
				}
			}
		}
	}
}

// reader is one Read. After moves with each event.
type reader struct {
	*log
	wire.EventQuery
	events chan wire.Event
	begun  bool // errors are retried from here on: the caller may not know the position to go on from
}

// run reads until ctx ends or the log is closed. It returns earlier if it cannot begin.
func (r *reader) run(ctx context.Context) error {
	for try := 0; ; try++ {
		before := r.After
		err := r.follow(ctx)
		if ctx.Err() != nil || r.conn.IsClosed() {
			return err
		}
		if r.forget(r.Stream); !r.begun {
			return err
		}
		if r.After != before {
			try = 0
		}
		if try >= 8 && try&(try-1) == 0 {
			r.logger.Warn("a reader waits for the server of streams", slog.String("stream", r.Stream), slog.Any("error", err))
		}
		pause(ctx, min(10*time.Millisecond<<min(try, 7), time.Second))
	}
}

// open makes a consumer that begins after the last event that was read.
func (r *reader) open(ctx context.Context) (jetstream.Consumer, error) {
	if err := r.ensure(ctx, r.Stream); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()
	if r.After == wire.NoEvent {
		s, err := r.js.Stream(ctx, r.name(r.Stream))
		if err != nil {
			return nil, err
		}
		r.After, r.begun = s.CachedInfo().State.LastSeq, true
	}
	filter := "*." + stream.KeyToken(r.Key)
	if r.Part != 0 {
		filter = strconv.Itoa(r.Part-1) + ".*"
	}
	return r.js.OrderedConsumer(ctx, r.name(r.Stream), jetstream.OrderedConsumerConfig{
		FilterSubjects: []string{r.Prefix + "." + r.Stream + "." + filter},
		DeliverPolicy:  jetstream.DeliverByStartSequencePolicy, OptStartSeq: r.After + 1,
		InactiveThreshold: abandonedAfter, MaxResetAttempts: 1,
	})
}

func (r *reader) remove(ctx context.Context, consumer jetstream.Consumer) {
	if info := consumer.CachedInfo(); info != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = r.js.DeleteConsumer(ctx, info.Stream, info.Name) // or the server does, after abandonedAfter
	}
}

// follow reads from one consumer until that fails.
func (r *reader) follow(ctx context.Context) error {
	consumer, err := r.open(ctx)
	if err != nil {
		return err
	}
	r.begun = true
	defer r.remove(ctx, consumer)
	messages, err := consumer.Messages(jetstream.PullMaxMessages(500), jetstream.PullExpiry(10*time.Second), jetstream.PullHeartbeat(2*time.Second))
	if err != nil {
		return err
	}
	defer messages.Stop()
	for {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			return err
		}
		about, err := m.Metadata()
		if err != nil {
			return err
		}
		r.After = about.Sequence.Stream
		key, err := stream.ParseKeyToken(m.Subject()[strings.LastIndexByte(m.Subject(), '.')+1:])
		if err != nil {
			r.logger.Error("an event is left out: somebody else has published it on a subject that names no key", slog.String("subject", m.Subject()), slog.Any("error", err))
			continue
		}
		select {
		case r.events <- wire.Event{Position: r.After, Key: key, ID: m.Headers().Get(nats.MsgIdHdr), Data: m.Data(), Time: about.Timestamp}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
