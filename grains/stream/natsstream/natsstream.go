// Package natsstream keeps the events of streams in NATS JetStream.
//
//	s, err := silo.Start(ctx, silo.Config{Streams: natsstream.New(natsstream.Config{URL: "nats://10.0.0.5:4222"}), …})
//
// Publish returns when the server has acknowledged the event. By default NATS does that before its disk has the message:
// set sync_interval to always in the jetstream section of its configuration.
//
// # Subjects and format
//
// Other programs can publish and read with any client of NATS. The events of the declared stream "sales" are in a
// JetStream stream of the name streams_sales, which a silo makes when it first needs it. Publish on
//
//	streams.sales.KEY
//
// Every byte of the key but letters, digits, hyphens and underscores is written as % and two digits of upper-case hex, and
// an empty key as a single %. The data of a text or of bytes is the event itself. Other events are messages of protobuf,
// which grainc -proto describes. A header Nats-Msg-Id names the event: of two with one name within two minutes the first
// is stored. The server's acknowledgement of JetStream contains the position.
//
// The server stores the event under streams.sales.PART.KEY, where PART is a number from 0 to 15 that it computes from
// the key. Read with a consumer, of streams.sales.*.KEY for example. The sequence of a message is its position.
package natsstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config says where the events are.
type Config struct {
	// URL is nats://host:port, or tls:// in place of nats://, with a comma between the URLs of several servers.
	URL string
	// Options are those of the connections, for credentials and certificates for example.
	Options []nats.Option
	// Prefix begins all subjects, so that several clusters can use one server: letters, digits, hyphens and underscores.
	// Default "streams".
	Prefix string
	// Replicas is on how many servers an event is stored: 1, 3 or 5, and no more than there are. It counts when a stream is
	// made; change it later with the tools of NATS. Default 1.
	Replicas int
	// MaxAge is for how long events are kept. It counts as Replicas does. Default 7 days; negative: for good.
	MaxAge time.Duration
	// Count, if set, says in place of Replicas on how many servers events are stored, whenever a stream is made.
	Count func() int
}

const (
	// pending is how many events wait for their acknowledgement; more wait to be sent.
	pending = 8192
	// mostReaders is how many may read one stream at a time. The server's default is 1,000.
	mostReaders = 100_000
	// ackTimeout is how long an acknowledgement may take before the event is sent again, under the same name.
	ackTimeout = 5 * time.Second
	// duplicates is for how long the server remembers names, and retryWithin for how long an event may be sent again: less,
	// so that none is stored twice.
	duplicates  = 2 * time.Minute
	retryWithin = 100 * time.Second
)

// New returns a Config.Streams. Silos start whether or not a server answers; publishing waits for one.
func New(c Config) grains.EventProvider {
	c.Prefix = cmp.Or(c.Prefix, "streams")
	c.MaxAge = max(cmp.Or(c.MaxAge, 7*24*time.Hour), 0)
	if replicas := max(c.Replicas, 1); c.Count == nil {
		c.Count = func() int { return replicas }
	}
	return provider{c}
}

type provider struct{ Config }

// Open implements wire.EventProvider.
func (p provider) Open(at wire.EventSite) (wire.EventLog, error) {
	if strings.Trim(p.Prefix, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") != "" {
		return nil, &grains.Invalid{What: "the Prefix of natsstream", Value: strconv.Quote(p.Prefix), Reason: "it has something else than letters, digits, hyphens and underscores", Example: `"shop"`}
	}
	options := append([]nats.Option{
		nats.Name("martinelli " + at.Addr), nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(250 * time.Millisecond),
		nats.IgnoreAuthErrorAbort(), // who is let in again later goes on
		nats.ReconnectBufSize(-1),   // what was not sent is tried again here
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			at.Logger.Warn("the connection to the server of streams", slog.Any("error", err))
		}),
	}, p.Options...)
	conn, err := nats.Connect(p.URL, options...)
	if err != nil {
		return nil, fmt.Errorf("connect to NATS: %w", err)
	}
	js, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(2*pending), jetstream.WithPublishAsyncTimeout(ackTimeout))
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &log{Config: p.Config, conn: conn, js: js, room: make(chan struct{}, pending), logger: at.Logger, made: map[string]bool{}}, nil
}

type log struct {
	Config
	conn   *nats.Conn
	js     jetstream.JetStream
	room   chan struct{}
	logger *slog.Logger

	mu   sync.Mutex
	made map[string]bool
}

// Close implements wire.EventLog.
func (l *log) Close(context.Context) error {
	l.conn.Close()
	return nil
}

func (l *log) name(stream string) string { return l.Prefix + "_" + stream }

var errForeign = errors.New("it was not made by natsstream, and its messages have other subjects. Set another Config.Prefix")

// ensure makes the stream on the server if it is not there.
func (l *log) ensure(ctx context.Context, stream string) error {
	l.mu.Lock()
	made := l.made[stream]
	l.mu.Unlock()
	if made {
		return nil
	}
	subject := l.Prefix + "." + stream + "."
	wanted := jetstream.StreamConfig{
		Name: l.name(stream), Subjects: []string{subject + "*"}, Storage: jetstream.FileStorage, Replicas: l.Count(), MaxAge: l.MaxAge, Duplicates: duplicates, AllowDirect: true,
		MaxConsumers: mostReaders,
		// Positions grow also where a stream is made anew, after its server was lost: grains drop what they have had by them.
		FirstSeq: uint64(time.Now().UnixMicro()),
		SubjectTransform: &jetstream.SubjectTransformConfig{
			Source: subject + "*", Destination: fmt.Sprintf("%s{{partition(%d,1)}}.{{wildcard(1)}}", subject, wire.EventParts),
		},
	}
	ctx, cancel := context.WithTimeout(ctx, ackTimeout) // a server that has no leader yet does not answer
	defer cancel()
	s, err := l.js.Stream(ctx, wanted.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		s, err = l.js.CreateStream(ctx, wanted)
		if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
			s, err = l.js.Stream(ctx, wanted.Name)
		}
	}
	if err != nil {
		return fmt.Errorf("stream %s of NATS: %w", wanted.Name, err)
	}
	if as := s.CachedInfo().Config.SubjectTransform; as == nil || *as != *wanted.SubjectTransform {
		return fmt.Errorf("stream %s of NATS: %w", wanted.Name, errForeign)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.made[stream] = true
	return nil
}

// Append implements wire.EventLog.
func (l *log) Append(ctx context.Context, to string, e wire.Event) (position uint64, err error) {
	select {
	case l.room <- struct{}{}:
		defer func() { <-l.room }()
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: %w", wire.ErrNotExecuted, ctx.Err())
	}
	var sent time.Time // first
	for try := 0; ; try++ {
		if err = l.ensure(ctx, to); err == nil {
			var doubt bool
			position, doubt, err = l.publish(ctx, to, e)
			if err == nil {
				return position, nil
			}
			if doubt && sent.IsZero() {
				sent = time.Now()
			}
		}
		switch {
		case errors.Is(err, nats.ErrMaxPayload):
			return 0, fmt.Errorf("%w: %w", wire.ErrTooLarge, err)
		case errors.Is(err, errForeign):
			return 0, fmt.Errorf("%w: %w", wire.ErrNotExecuted, err)
		}
		if ctx.Err() != nil || !sent.IsZero() && time.Since(sent) > retryWithin {
			fate := wire.ErrNotExecuted
			if !sent.IsZero() {
				fate = wire.ErrUnknown
			}
			return 0, fmt.Errorf("%w: NATS has not acknowledged the event: %w", fate, errors.Join(ctx.Err(), err))
		}
		pause(ctx, min(10*time.Millisecond<<min(try, 6), 500*time.Millisecond))
	}
}

// publish sends an event once. Doubt says that it may be stored although there is an error.
func (l *log) publish(ctx context.Context, to string, e wire.Event) (position uint64, doubt bool, err error) {
	m := &nats.Msg{Subject: l.Prefix + "." + to + "." + stream.KeyToken(e.Key), Data: e.Data, Header: nats.Header{}}
	if e.ID != "" {
		m.Header[nats.MsgIdHdr] = []string{idToken(e.ID)}
	}
	ack, err := l.js.PublishMsgAsync(m)
	if err != nil {
		return 0, false, err
	}
	select {
	case stored := <-ack.Ok():
		return stored.Sequence, false, nil
	case err := <-ack.Err():
		refused := (*jetstream.APIError)(nil)
		if errors.As(err, &refused) || errors.Is(err, jetstream.ErrNoStreamResponse) {
			l.forget(to) // perhaps it was removed
			return 0, false, err
		}
		return 0, true, err
	case <-ctx.Done():
		return 0, true, ctx.Err()
	}
}

// idToken is a name as a header may have it.
func idToken(id string) string {
	if strings.ContainsFunc(id, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return stream.KeyToken(id)
	}
	return id
}

func (l *log) forget(stream string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.made, stream)
}

func pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
