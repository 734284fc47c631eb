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
// and readers share. The log runs two goroutines until Close: checkpointLoop (timeline.go) and keepConnected (connection.go). It
// caches the settings of each stream, and asks the server again after a failure.

// Config configures the NATS servers and streams that store the events.
type Config struct {
	// URL is nats://host:port, or tls:// in place of nats://, with a comma between the URLs of several servers.
	URL string
	// Options are the connection options, for example for credentials and certificates.
	Options []nats.Option
	// Prefix is the first token of all subjects, so that several clusters can use one server: letters, digits, hyphens and
	// underscores. Default "streams".
	Prefix string
	// Replicas is the number of servers on which an event is stored: 1, 3 or 5, and no more than there are servers. It applies
	// when a stream is created; change it later with the NATS tools. Default 1.
	Replicas int
	// MaxAge is how long events are kept: 100 ms or more. Like Replicas, it applies when a stream is created. Default 7 days;
	// negative: forever.
	MaxAge time.Duration
	// MaxBytes limits each stream: beyond it the oldest events expire. It is 64 KiB or more, and an event may take half of it.
	// NATS reserves that much for each stream. A silo applies it to existing streams too, and a negative value removes their
	// limit. Default: new streams have no limit, and others keep theirs.
	MaxBytes int64
	// Count, if set, overrides Replicas. It is called for the number of replicas whenever a stream is created.
	Count func() int
}

const (
	// maxPending is how many events may wait for their acknowledgement. Further events wait to be sent.
	maxPending = 8192
	// maxReaders is how many readers may read one stream at a time. The server's default is 1,000.
	maxReaders = 100_000
	// ackTimeout is how long the server may take for an answer. An event is then sent again, under the same message ID.
	ackTimeout = 5 * time.Second
	// defaultMaxPayload is the default of the server's max_payload. It is assumed until a server has answered.
	defaultMaxPayload = 1 << 20
	maxReplicas       = 5
)

// New returns a provider for silo.Config.Streams. Silos start whether or not a server answers; publishing waits for one.
func New(c Config) grains.EventProvider {
	c.Prefix = cmp.Or(c.Prefix, "streams")
	c.MaxAge = max(cmp.Or(c.MaxAge, 7*24*time.Hour), 0)
	if replicas := max(c.Replicas, 1); c.Count == nil {
		c.Count = func() int { return replicas }
	}

	return provider{c}
}

type provider struct{ Config }

// check validates a Config.
func (c Config) check() error {
	if strings.Trim(c.Prefix, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") != "" {
		return &grains.Invalid{
			What:    "the Prefix of natsstream",
			Value:   strconv.Quote(c.Prefix),
			Reason:  "it has characters other than letters, digits, hyphens and underscores",
			Example: `"shop"`,
		}
	}

	if c.Replicas > maxReplicas {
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
func (p provider) Open(site wire.EventSite) (_ wire.EventLog, err error) {
	if err := p.check(); err != nil {
		return nil, err
	}

	l := &log{
		Config: p.Config, appendSlots: make(chan struct{}, maxPending), logger: site.Logger, site: site, timelines: map[string]*timelineCache{},
		cachedSettings: map[string]*settings{}, failingReaders: map[*reader]bool{}, scans: map[string]*scan{},
	}

	options := append([]nats.Option{
		nats.Name("martinelli " + site.Addr), nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(reconnectWait),
		nats.IgnoreAuthErrorAbort(), // keep reconnecting, because the credentials may be accepted again later
		nats.ReconnectBufSize(-1),   // no buffering: this package retries what was not sent
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
			l.connErrors.NoteFor(err, 2*ackTimeout)
			site.Logger.Warn("the connection to the server of streams", slog.Any("error", err))
		}),
		nats.DisconnectErrHandler(func(*nats.Conn, error) { // another server may answer next
			for _, stream := range l.usedStreams() {
				l.markStale(stream)
			}
		}),
		nats.ReconnectErrHandler(func(_ *nats.Conn, err error) { l.connErrors.NoteFor(err, 2*ackTimeout) }),
	}, p.Options...)

	err = l.connect(options)
	if err != nil {
		return nil, err
	}

	l.serverMaxPayload.Store(cmp.Or(l.conn().MaxPayload(), defaultMaxPayload))
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.background.Go(func() { l.checkpointLoop(l.ctx) })
	l.background.Go(func() { l.keepConnected(l.ctx, options) })

	return l, nil
}

// log is one silo's wire.EventLog. Its methods may be called from any goroutine.
type log struct {
	Config
	connection atomic.Pointer[connection]

	appendSlots chan struct{} // a semaphore with capacity maxPending, for Append
	logger      *slog.Logger
	site        wire.EventSite
	ctx         context.Context
	cancel      context.CancelFunc
	background  sync.WaitGroup
	// serverMaxPayload is the max_payload of the last server that answered. The connection knows it too, under a lock that it holds
	// while it dials.
	serverMaxPayload atomic.Int64
	// connErrors has the connection's recent errors. They explain a request that the connection cannot or may not send, which
	// merely times out.
	connErrors      wire.Failing
	maxBytesFailure wire.Failing // set if the server has refused MaxBytes for an existing stream

	mu             sync.Mutex
	cachedSettings map[string]*settings      // by stream
	timelines      map[string]*timelineCache // by stream
	failingReaders map[*reader]bool          // readers that have failed, and are retrying
	scans          map[string]*scan          // by subject
	servingSince   time.Time                 // since when the silo is known to have finished starting; see unkeyedIDsUntil
	lastSweep      time.Time                 // when sweep last checked the scans
}

// settings are the settings of a stream on the server. A value is replaced and never changed, so it can be used without the lock.
type settings struct {
	window         time.Duration // how long the server remembers message IDs
	maxBytes       int64
	maxMessageSize int64 // the maximum message size; 0 or less for no limit
	stale          bool  // the server has to be asked before the next event is sent
}

// Close implements wire.EventLog.
func (l *log) Close(context.Context) error {
	l.cancel()
	l.background.Wait()
	return nil
}

// Ping implements wire.Pinger.
func (l *log) Ping(ctx context.Context) error {
	if _, err := l.js().AccountInfo(ctx); err != nil {
		return fmt.Errorf("NATS JetStream does not answer: %w", l.explain(err))
	}

	l.serverMaxPayload.Store(l.conn().MaxPayload())
	l.unkeyedIDsUntil() // so that a silo that rarely publishes still notices when it began to serve
	return nil
}

// Examine reports streams that have lost events, the readers that wait for the server, and a MaxBytes that the server has
// refused.
func (l *log) Examine(f *wire.Findings) {
	l.maxBytesFailure.Report(f, wire.Trouble{
		Area: wire.AreaProvider,
		Name: "streams",
		What: "NATS refuses MaxBytes, and a stream keeps its previous limit",
		Next: "Lower MaxBytes or give NATS more room, and restart the silo",
	})

	l.mu.Lock()
	defer l.mu.Unlock()

	l.examineLosses(f)
	for r := range l.failingReaders {
		r.failing.Report(f, wire.Trouble{
			Area:  wire.AreaStream,
			Name:  r.Stream,
			Count: 1,
			What:  "readers wait for NATS",
			Next:  "Check the servers of NATS that have the stream",
		})
	}
}

// explain adds the connection's most recent error to err.
func (l *log) explain(err error) error {
	if errors.Is(err, nats.ErrReconnectBufExceeded) { // the reconnect buffer is disabled
		err = errors.New("there is no connection")
	}

	if connErr := l.connErrors.Err(); connErr != nil {
		return fmt.Errorf("%w (%v)", err, connErr)
	}

	return err
}

func (l *log) name(stream string) string { return l.Prefix + "_" + stream }

// destination returns the subject transform by which the server adds the partition to an event's subject. With fenced, the
// function in it is spelled "Partition" instead of "partition", which means the same to the server. Release 0.2 refuses a stream
// with that spelling, as if another program had made it: see fence.
func (l *log) destination(stream string, fenced bool) string {
	function := "partition"
	if fenced {
		function = "Partition"
	}
	return fmt.Sprintf("%s.%s.{{%s(%d,1)}}.{{wildcard(1)}}", l.Prefix, stream, function, wire.EventParts)
}

var errForeign = errors.New("it was not made by natsstream, and its messages have other subjects. Set another Config.Prefix")

// Server error codes for which the NATS client has no constants.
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
	codeMsgIDInProcess   jetstream.ErrorCode = 10158
)

// codeOf returns the code of a JetStream API error, or 0 for other errors.
func codeOf(err error) jetstream.ErrorCode {
	if apiErr, ok := errors.AsType[*jetstream.APIError](err); ok {
		return apiErr.ErrorCode
	}
	return 0
}

// isPermanent reports whether an error persists until an administrator acts.
func isPermanent(err error) bool {
	switch codeOf(err) {
	case codeAccountFull, codeTooManyStreams, codeNoStorage, codeInvalidConfig, codeSubjectsOverlap, codeNotClustered, codeSealed,
		codeMaxBytesRequired, codeNoTier, codeMaxBytesTooHigh:
		return true
	}

	return errors.Is(err, errForeign) || errors.Is(err, errOtherCluster) || errors.Is(err, nats.ErrConnectionClosed)
}

// ensure returns the settings of a stream. It queries the server unless they are cached. On first use it also loads the stream's
// ledger record (timeline.go).
func (l *log) ensure(ctx context.Context, stream string) (*settings, error) {
	var err error
	switch s := l.settingsOf(stream); {
	case l.timelineOf(stream) == nil:
		_, err = l.reconcile(ctx, stream)
	case s == nil || s.stale:
		_, err = l.streamInfo(ctx, stream)
	default:
		return s, nil
	}

	return l.settingsOf(stream), err
}

func (l *log) settingsOf(stream string) *settings {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.cachedSettings[stream]
}

// streamInfo returns the information that a stream's leader reports about it. It creates the stream if it does not exist.
func (l *log) streamInfo(ctx context.Context, stream string) (*jetstream.StreamInfo, error) {
	subject := l.Prefix + "." + stream + "."
	wanted := jetstream.StreamConfig{
		// The server remembers message IDs for two minutes, or less if MaxAge or its own limits are less.
		Name: l.name(stream), Subjects: []string{subject + "*"}, Storage: jetstream.FileStorage, MaxAge: l.MaxAge, MaxBytes: max(l.MaxBytes, -1),
		AllowDirect: true, MaxConsumers: maxReaders,
		// Grains drop duplicates by their positions. So positions must keep increasing even if a stream is recreated after its
		// server was lost.
		FirstSeq: uint64(time.Now().UnixMicro()),
		SubjectTransform: &jetstream.SubjectTransformConfig{
			Source: subject + "*", Destination: l.destination(stream, false),
		},
	}

	ctx, cancel := context.WithTimeout(ctx, ackTimeout) // a server that has no leader yet does not answer
	defer cancel()

	s, err := l.js().Stream(ctx, wanted.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		// The id of this cluster lets silos notice a stream that another cluster has created: see isOfOtherCluster.
		wanted.Replicas = l.Count()
		wanted.Metadata = map[string]string{creatorKey: l.site.Cluster}
		s, err = l.js().CreateStream(ctx, wanted)
		if codeOf(err) == codeTooManyConsumers { // the account's own limit is lower, and applies instead
			wanted.MaxConsumers = -1
			s, err = l.js().CreateStream(ctx, wanted)
		}

		// Another silo has created the stream meanwhile.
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
	if transform := info.Config.SubjectTransform; transform == nil || transform.Source != wanted.SubjectTransform.Source ||
		transform.Destination != l.destination(stream, false) && transform.Destination != l.destination(stream, true) {
		return nil, fmt.Errorf("stream %s of NATS: %w", wanted.Name, errForeign)
	}

	if k := l.timelineOf(stream); k != nil {
		if t, _ := k.snapshot(); l.isOfOtherCluster(t, info) {
			l.markStale(stream)
			return nil, fmt.Errorf("stream %s of NATS: %w", wanted.Name, errOtherCluster)
		}
	}

	// Apply MaxBytes only once, so that silos with different settings, as in a rolling upgrade, do not change it back and forth.
	if config := info.Config; l.MaxBytes != 0 && config.MaxBytes != wanted.MaxBytes && l.settingsOf(stream) == nil {
		config.MaxBytes = wanted.MaxBytes
		s, err = l.js().UpdateStream(ctx, config)
		switch {
		case err == nil:
			info = s.CachedInfo()
		case isPermanent(err): // the stream keeps working with its old limit
			l.maxBytesFailure.Note(fmt.Errorf("stream %s: %w", wanted.Name, err))
		default:
			return nil, fmt.Errorf("stream %s of NATS: MaxBytes cannot be set: %w", wanted.Name, l.explain(err))
		}
	}

	l.serverMaxPayload.Store(l.conn().MaxPayload())
	l.mu.Lock()
	defer l.mu.Unlock()

	l.cachedSettings[stream] = &settings{window: info.Config.Duplicates, maxBytes: info.Config.MaxBytes, maxMessageSize: int64(info.Config.MaxMsgSize)}
	return info, nil
}

// markStale makes the next publish ask the server about the stream first. The stream may have been removed. Or the
// connection is stuck, and an event would wait in its buffers until the server has forgotten the event's message ID.
func (l *log) markStale(stream string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if s := l.cachedSettings[stream]; s != nil && !s.stale {
		updated := *s
		updated.stale = true
		l.cachedSettings[stream] = &updated
	}
}
