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
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file opens the provider, and finds or creates its JetStream streams. Each silo has one log, which all its publishers
// and readers share. The log runs two goroutines until Close: keepNotes (timeline.go) and keepConnected (connection.go). It
// caches the settings of each stream, and asks the server again after a failure.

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
	// MaxAge is for how long events are kept: 100 ms or more. It counts as Replicas does. Default 7 days; negative: for good.
	MaxAge time.Duration
	// MaxBytes bounds each stream: beyond it the oldest events expire. It is 64 KiB or more, and an event may take half of
	// it. NATS reserves that much for each stream. A silo applies it to streams that exist too, and a negative value
	// removes their bound. Default: new streams have none, and others keep theirs.
	MaxBytes int64
	// Count, if set, says in place of Replicas on how many servers events are stored, whenever a stream is made.
	Count func() int
}

const (
	// pending is how many events wait for their acknowledgement; more wait to be sent.
	pending = 8192
	// mostReaders is how many may read one stream at a time. The server's default is 1,000.
	mostReaders = 100_000
	// ackTimeout is how long the server may take for an answer. An event is then sent again, under the same name.
	ackTimeout = 5 * time.Second
	// usualPayload is the default of the server's max_payload. It is assumed until a server has answered.
	usualPayload = 1 << 20
	mostReplicas = 5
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

// check says what is wrong with a Config.
func (c Config) check() error {
	if strings.Trim(c.Prefix, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") != "" {
		return &grains.Invalid{
			What:    "the Prefix of natsstream",
			Value:   strconv.Quote(c.Prefix),
			Reason:  "it has something else than letters, digits, hyphens and underscores",
			Example: `"shop"`,
		}
	}

	if c.Replicas > mostReplicas {
		return &grains.Invalid{
			What:    "the Replicas of natsstream",
			Value:   strconv.Itoa(c.Replicas),
			Reason:  "NATS stores a stream on 5 servers at most",
			Example: "3",
		}
	}

	return stream.Retention{MaxAge: c.MaxAge, MaxBytes: c.MaxBytes}.Check()
}

// Open implements wire.EventProvider.
func (p provider) Open(at wire.EventSite) (_ wire.EventLog, err error) {
	if err := p.check(); err != nil {
		return nil, err
	}

	l := &log{
		Config: p.Config, room: make(chan struct{}, pending), logger: at.Logger, site: at, timelines: map[string]*timelineCache{},
		known: map[string]*settings{}, waiting: map[*reader]bool{}, scans: map[string]*scan{},
	}

	options := append([]nats.Option{
		nats.Name("martinelli " + at.Addr), nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(reconnectWait),
		nats.IgnoreAuthErrorAbort(), // who is let in again later goes on
		nats.ReconnectBufSize(-1),   // what was not sent is tried again here
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			l.connErrors.NoteFor(err, 2*ackTimeout)
			at.Logger.Warn("the connection to the server of streams", slog.Any("error", err))
		}),
		nats.DisconnectErrHandler(func(*nats.Conn, error) { // another server may answer next
			for _, stream := range l.used() {
				l.markStale(stream)
			}
		}),
		nats.ReconnectErrHandler(func(_ *nats.Conn, err error) { l.connErrors.NoteFor(err, 2*ackTimeout) }),
	}, p.Options...)

	err = l.connect(options)
	if err != nil {
		return nil, err
	}

	l.payload.Store(cmp.Or(l.conn().MaxPayload(), usualPayload))
	l.life, l.end = context.WithCancel(context.Background())
	l.background.Go(func() { l.keepNotes(l.life) })
	l.background.Go(func() { l.keepConnected(l.life, options) })

	return l, nil
}

// log is one silo's wire.EventLog. Its methods may be called from any goroutine.
type log struct {
	Config
	connection atomic.Pointer[connection]

	room       chan struct{} // a semaphore of pending, for Append
	logger     *slog.Logger
	site       wire.EventSite
	life       context.Context
	end        context.CancelFunc
	background sync.WaitGroup
	// payload is the max_payload of the last server that answered. The connection knows it too, under a lock that it holds
	// while it dials.
	payload atomic.Int64
	// connErrors is what the connection has said lately. A request that it cannot send, or may not, only times out.
	connErrors wire.Failing
	unbounded  wire.Failing // the server has refused MaxBytes for a stream that exists

	mu        sync.Mutex
	known     map[string]*settings      // by stream
	timelines map[string]*timelineCache // by stream
	waiting   map[*reader]bool          // readers that have failed, and try again
	scans     map[string]*scan          // by subject
	serving   time.Time                 // since when the silo is known to serve
	swept     time.Time                 // when scans were last looked through
}

// settings are those of a stream on the server. A value is replaced and never changed, so it can be used without the lock.
type settings struct {
	window   time.Duration // for which the server remembers names
	maxBytes int64
	largest  int64 // message; 0 or less for no limit
	stale    bool  // the server has to be asked before the next event is sent
}

// Close implements wire.EventLog.
func (l *log) Close(context.Context) error {
	l.end()
	l.background.Wait()
	return nil
}

// Ping implements wire.Pinger.
func (l *log) Ping(ctx context.Context) error {
	if _, err := l.js().AccountInfo(ctx); err != nil {
		return fmt.Errorf("NATS JetStream does not answer: %w", l.explain(err))
	}

	l.payload.Store(l.conn().MaxPayload())
	l.plainUntil() // so that a silo that publishes seldom notices when it began to serve
	return nil
}

// Examine reports streams that have lost events, the readers that wait for the server, and a MaxBytes that it has refused.
func (l *log) Examine(f *wire.Findings) {
	l.unbounded.Report(f, wire.Trouble{
		Area: wire.AreaProvider,
		Name: "streams",
		What: "NATS refuses MaxBytes, and a stream keeps its old bound",
		Next: "Lower MaxBytes or give NATS more room, and restart the silo",
	})

	l.mu.Lock()
	defer l.mu.Unlock()

	l.examineLosses(f)
	for r := range l.waiting {
		r.failing.Report(f, wire.Trouble{
			Area:  wire.AreaStream,
			Name:  r.Stream,
			Count: 1,
			What:  "readers wait for NATS",
			Next:  "Check the servers of NATS that have the stream",
		})
	}
}

// explain adds to an error what the connection has said.
func (l *log) explain(err error) error {
	if errors.Is(err, nats.ErrReconnectBufExceeded) { // there is no such buffer
		err = errors.New("there is no connection")
	}

	if said := l.connErrors.Err(); said != nil {
		return fmt.Errorf("%w (%v)", err, said)
	}

	return err
}

func (l *log) name(stream string) string { return l.Prefix + "_" + stream }

// destination returns the subject transform by which the server adds the part to an event's subject. Both spellings mean the
// same to the server. Earlier releases refuse a stream with the fenced spelling, as if another program had made it: see
// fence.
func (l *log) destination(stream string, fenced bool) string {
	function := "partition"
	if fenced {
		function = "Partition"
	}
	return fmt.Sprintf("%s.%s.{{%s(%d,1)}}.{{wildcard(1)}}", l.Prefix, stream, function, wire.EventParts)
}

var errForeign = errors.New("it was not made by natsstream, and its messages have other subjects. Set another Config.Prefix")

// Codes of the server's errors that its client has no names for.
const (
	codeAccountFull      jetstream.ErrorCode = 10002
	codeTooManyConsumers jetstream.ErrorCode = 10026
	codeTooManyStreams   jetstream.ErrorCode = 10027
	codeNoStorage        jetstream.ErrorCode = 10047
	codeInvalidConfig    jetstream.ErrorCode = 10052
	codeTooLarge         jetstream.ErrorCode = 10054
	codeSubjectsOverlap  jetstream.ErrorCode = 10065
	codeNotClustered     jetstream.ErrorCode = 10074
	codeSealed           jetstream.ErrorCode = 10109
	codeMaxBytesRequired jetstream.ErrorCode = 10113
	codeNoTier           jetstream.ErrorCode = 10120
	codeMaxBytesTooHigh  jetstream.ErrorCode = 10122
	codeNameInProcess    jetstream.ErrorCode = 10158
)

// codeOf returns the code of a server's refusal, 0 for other errors.
func codeOf(err error) jetstream.ErrorCode {
	if refused, ok := errors.AsType[*jetstream.APIError](err); ok {
		return refused.ErrorCode
	}
	return 0
}

// isPermanent says whether an error stays until an administrator acts.
func isPermanent(err error) bool {
	switch codeOf(err) {
	case codeAccountFull, codeTooManyStreams, codeNoStorage, codeInvalidConfig, codeSubjectsOverlap, codeNotClustered, codeSealed,
		codeMaxBytesRequired, codeNoTier, codeMaxBytesTooHigh:
		return true
	}

	return errors.Is(err, errForeign) || errors.Is(err, errOtherCluster) || errors.Is(err, nats.ErrConnectionClosed)
}

// ensure returns the settings of a stream. It asks the server unless it knows them.
func (l *log) ensure(ctx context.Context, stream string) (*settings, error) {
	var err error
	switch s := l.settingsOf(stream); {
	case l.timelineOf(stream) == nil:
		_, err = l.reconcile(ctx, stream)
	case s == nil || s.stale:
		_, err = l.ask(ctx, stream)
	default:
		return s, nil
	}

	return l.settingsOf(stream), err
}

func (l *log) settingsOf(stream string) *settings {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.known[stream]
}

// ask returns what the server that leads a stream says of it. It makes the stream if it is not there.
func (l *log) ask(ctx context.Context, stream string) (*jetstream.StreamInfo, error) {
	subject := l.Prefix + "." + stream + "."
	wanted := jetstream.StreamConfig{
		// The server remembers names for two minutes, or less if MaxAge or its own limits are less.
		Name: l.name(stream), Subjects: []string{subject + "*"}, Storage: jetstream.FileStorage, MaxAge: l.MaxAge, MaxBytes: max(l.MaxBytes, -1),
		AllowDirect: true, MaxConsumers: mostReaders,
		// Grains drop events by their positions. So positions must grow also if a stream is made anew after its server was lost.
		FirstSeq: uint64(time.Now().UnixMicro()),
		SubjectTransform: &jetstream.SubjectTransformConfig{
			Source: subject + "*", Destination: l.destination(stream, false),
		},
	}

	ctx, cancel := context.WithTimeout(ctx, ackTimeout) // a server that has no leader yet does not answer
	defer cancel()

	s, err := l.js().Stream(ctx, wanted.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		// The id of this cluster lets silos notice a stream that another cluster has made: see isOfOtherCluster.
		wanted.Replicas = l.Count()
		wanted.Metadata = map[string]string{makerKey: l.site.Cluster}
		s, err = l.js().CreateStream(ctx, wanted)
		if codeOf(err) == codeTooManyConsumers { // the account's own limit is lower, and counts then
			wanted.MaxConsumers = -1
			s, err = l.js().CreateStream(ctx, wanted)
		}

		// Another silo has made it meanwhile.
		if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
			s, err = l.js().Stream(ctx, wanted.Name)
		} else if isPermanent(err) {
			err = fmt.Errorf("it cannot be made: %w. Change Replicas, MaxAge or MaxBytes, or the limits of NATS", err)
		}
	}

	if err != nil {
		return nil, fmt.Errorf("stream %s of NATS: %w", wanted.Name, l.explain(err))
	}

	info := s.CachedInfo()
	if as := info.Config.SubjectTransform; as == nil || as.Source != wanted.SubjectTransform.Source ||
		as.Destination != l.destination(stream, false) && as.Destination != l.destination(stream, true) {
		return nil, fmt.Errorf("stream %s of NATS: %w", wanted.Name, errForeign)
	}

	if k := l.timelineOf(stream); k != nil {
		if t, _ := k.now(); l.isOfOtherCluster(t, info) {
			l.markStale(stream)
			return nil, fmt.Errorf("stream %s of NATS: %w", wanted.Name, errOtherCluster)
		}
	}

	// Only once: silos with different settings, as in a rolling upgrade, do not change it to and fro.
	if config := info.Config; l.MaxBytes != 0 && config.MaxBytes != wanted.MaxBytes && l.settingsOf(stream) == nil {
		config.MaxBytes = wanted.MaxBytes
		s, err = l.js().UpdateStream(ctx, config)
		switch {
		case err == nil:
			info = s.CachedInfo()
		case isPermanent(err): // the stream works as it did
			l.unbounded.Note(fmt.Errorf("stream %s: %w", wanted.Name, err))
		default:
			return nil, fmt.Errorf("stream %s of NATS: MaxBytes cannot be set: %w", wanted.Name, l.explain(err))
		}
	}

	l.payload.Store(l.conn().MaxPayload())
	l.mu.Lock()
	defer l.mu.Unlock()

	l.known[stream] = &settings{window: info.Config.Duplicates, maxBytes: info.Config.MaxBytes, largest: int64(info.Config.MaxMsgSize)}
	return info, nil
}

// markStale makes the next publish ask the server about the stream first. The stream may have been removed. Or the
// connection is stuck, and an event would wait in its buffers until the server has forgotten the event's name.
func (l *log) markStale(stream string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if s := l.known[stream]; s != nil && !s.stale {
		again := *s
		again.stale = true
		l.known[stream] = &again
	}
}
