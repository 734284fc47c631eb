package natsstream

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file reads a key or a partition of a stream, on the goroutine that ranges over Read. A reader creates a temporary consumer
// after its last sequence, and pulls batches from it. After a failure it creates a new one. The server skips expired events
// silently, so the reader checks for expiry with each new consumer, and whenever it may have fallen behind. Heartbeats become the
// marker MarkPassed (see doc.go). Internally, the reader counts in sequences, and turns them into positions (timeline.go) when it
// yields.

// A reader sends its own pull requests. The iterators of the NATS client accept a byte limit only above the largest possible
// message, and do not report how far the server has scanned.
const (
	// pullBytes and pullEvents limit how much is buffered for a reader. The byte limit grows while events are larger than it.
	pullBytes, pullEvents = 256 << 10, 512
	// pullTimeout is how long a pull waits for events. Meanwhile the server sends heartbeats.
	pullTimeout, heartbeat = 10 * time.Second, 2 * time.Second
	heartbeatTimeout       = 5 * heartbeat / 2
	// busyLimit is less than the minimum MaxAge. So no event can expire unread while a reader that has caught up spends this long
	// in the body of its caller's loop.
	busyLimit = 50 * time.Millisecond
	// abandonedAfter is the inactivity after which the server removes the consumer of a reader that has died, or is busy.
	abandonedAfter = 30 * time.Second
)

var (
	errStopped = errors.New("the loop was left")
	errGap     = errors.New("a message of the server was lost")
)

// Read implements wire.EventLog.
func (l *log) Read(ctx context.Context, q wire.EventQuery) iter.Seq2[wire.Event, error] {
	return func(yield func(wire.Event, error) bool) {
		r := &reader{log: l, EventQuery: q, yield: yield}
		if err := r.run(ctx); err != errStopped && ctx.Err() == nil {
			yield(wire.Event{}, err)
		}
	}
}

// reader is the state of one Read. Once locate has run, its After is a sequence and not a position. After advances with each
// event and marker.
type reader struct {
	*log
	wire.EventQuery
	yield func(wire.Event, error) bool
	// msgIDsSince, if set, makes the reader read only the headers of events, starting at that time on the server's clock.
	msgIDsSince time.Time

	timelineCache *timelineCache // nil if msgIDsSince is set: such a reader yields sequences, and not positions
	generation    int
	shifts        shifts
	deleted       deletionRecord
	confirmation  confirmation

	started  bool // whether reading has begun. From then on errors are retried, because the caller may not know the position to resume from
	failures int  // the number of consecutive failures
	failing  wire.Failing
}

// run reads until ctx ends, the caller leaves its loop over Read, or the log is closed. It returns earlier if it cannot begin.
func (r *reader) run(ctx context.Context) error {
	defer r.recordResult(nil)

	for {
		err := r.follow(ctx)
		if err == errStopped || ctx.Err() != nil || r.ctx.Err() != nil || !r.started {
			return err
		}

		r.recordResult(r.explain(err))

		// Log after 8, 16, 32, … failures.
		if r.failures >= 8 && r.failures&(r.failures-1) == 0 {
			r.logger.Warn("a reader waits for the server of streams", slog.String("stream", r.Stream), slog.Any("error", err))
		}

		backoff.Sleep(ctx, backoff.Doubled(5*time.Millisecond, r.failures, time.Second))
	}
}

// recordResult records the outcome of an attempt, so that Examine can report readers that keep failing.
func (r *reader) recordResult(err error) {
	if err == nil && r.failures == 0 {
		return
	}

	r.failing.Note(err)
	r.mu.Lock()
	defer r.mu.Unlock()

	r.failures++
	if err != nil {
		r.failingReaders[r] = true
		return
	}

	r.failures = 0
	delete(r.failingReaders, r)
}

// yieldMarker advances the reader to the sequence upTo without an event, and yields the marker m if the query asks for markers.
// Up to deleted.Unlisted the deletion record may lack deleted ranges (holes.go), so there an expiry may really be a deletion
// (OrDeleted).
func (r *reader) yieldMarker(m wire.EventMark, upTo uint64) error {
	e := wire.Event{Position: r.shifts.position(upTo), Mark: m, OrDeleted: m != wire.MarkPassed && r.After < r.deleted.Unlisted}
	r.After = upTo
	if r.Marks && !r.yield(e, nil) {
		return errStopped
	}

	return nil
}

// locate compares the stream with its ledger record (timeline.go), and turns After into a sequence under the current shifts, the
// offsets from sequences to positions.
func (r *reader) locate(ctx context.Context) (*jetstream.StreamInfo, error) {
	if !r.msgIDsSince.IsZero() {
		return r.streamInfo(ctx, r.Stream)
	}

	var after, delivered uint64
	if r.After != wire.NoEvent {
		after = r.shifts.position(r.After)
	}
	if r.Part != 0 { // a partition's reader got After from the stream, which must still have it. Other readers may be given any position
		delivered = after
	}

	c, err := r.reconcile(ctx, r.Stream, checkpoint{r.Newest, r.NewestTime}, checkpoint{Seq: delivered})
	if err != nil {
		return nil, err
	}

	r.timelineCache = r.timelineOf(r.Stream)
	r.generation = c.Turn
	r.shifts = c.Shifts
	if after != 0 {
		r.After = r.shifts.sequence(after)
	}

	r.deleted = c.Deleted
	return c.StreamInfo, nil
}

// open creates a consumer that begins after the last event that was read, and returns its name.
func (r *reader) open(ctx context.Context) (string, error) {
	info, err := r.locate(ctx)
	if err != nil {
		return "", err
	}

	config := jetstream.ConsumerConfig{
		Name: rand.Text(), AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true, InactiveThreshold: abandonedAfter,
		FilterSubject: r.subject(r.Stream, r.Key), HeadersOnly: !r.msgIDsSince.IsZero(),
	}

	if r.Part != 0 {
		config.FilterSubject = r.Prefix + "." + r.Stream + "." + strconv.Itoa(r.Part-1) + ".*"
	}

	expired, err := r.expired(ctx, info.State)
	switch {
	case err != nil:
		// The query asks only for future events: begin after the stream's last sequence.
	case r.After == wire.NoEvent:
		r.started = true
		err = r.yieldMarker(wire.MarkPassed, info.State.LastSeq)
	case r.After == 0 && config.HeadersOnly:
		config.DeliverPolicy = jetstream.DeliverByStartTimePolicy
		config.OptStartTime = &r.msgIDsSince
		// The query asks for all events: begin at the oldest event that is kept, without a marker.
	case r.After == 0:
		r.After = expired
	case r.After < expired && r.started:
		err = r.yieldMarker(wire.MarkExpired, expired)
	case r.After < expired:
		err = r.yieldMarker(wire.MarkExpiredBefore, expired)
	}

	if err != nil {
		return "", err
	}

	if config.OptStartTime == nil {
		config.DeliverPolicy = jetstream.DeliverByStartSequencePolicy
		config.OptStartSeq = r.After + 1
	}

	ctx, cancel := context.WithTimeout(ctx, ackTimeout)
	defer cancel()

	created, err := r.js().CreateOrUpdateConsumer(ctx, r.name(r.Stream), config)
	if err != nil {
		return "", fmt.Errorf("stream %s of NATS: %w", r.name(r.Stream), r.explain(err))
	}

	r.confirmation = r.confirmationFor(info, created.CachedInfo().Cluster)
	return config.Name, nil
}

// removeConsumer deletes a consumer. If that fails, the server deletes it after abandonedAfter.
func (l *log) removeConsumer(stream, consumer string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = l.js().DeleteConsumer(ctx, l.name(stream), consumer)
}

// consumer is the state of a reader while it uses one consumer on the server.
type consumer struct {
	*reader
	pullSubject, inbox string // the subject of pull requests, and the prefix of their reply subjects
	replies            chan *nats.Msg
	heartbeatTimer     *time.Timer

	pulls     int
	maxBytes  int    // the byte limit of the next pull
	delivered uint64 // the number of messages received
	behind    bool   // events may have waited on the server, and expired
}

// follow reads from one consumer until that fails.
func (r *reader) follow(ctx context.Context) error {
	name, err := r.open(ctx)
	if err != nil {
		return err
	}

	r.started = true
	defer func() { go r.removeConsumer(r.Stream, name) }()

	c := &consumer{
		reader: r, pullSubject: jetstream.DefaultAPIPrefix + "CONSUMER.MSG.NEXT." + r.name(r.Stream) + "." + name, inbox: r.conn().NewInbox() + ".",
		replies:        make(chan *nats.Msg, pullEvents+16), // holds all messages of one pull, with its heartbeats and its final status
		heartbeatTimer: time.NewTimer(heartbeatTimeout), maxBytes: pullBytes,
	}
	defer c.heartbeatTimer.Stop()

	sub, err := r.conn().ChanSubscribe(c.inbox+"*", c.replies)
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // it fails only without a connection

	for {
		if err := c.pull(ctx); err != nil {
			return err
		}
	}
}

// pull asks for events once, and yields them as they come. Events can expire unread only while they wait on the server: if
// the last pull has left some there, or the loop's body was slow. That sets c.behind, and the next pull then checks for an
// expiry before it yields its first answer. Events have a Reply subject, and the server's status messages have none.
func (c *consumer) pull(ctx context.Context) error {
	c.pulls++
	reply := c.inbox + strconv.Itoa(c.pulls)
	request := fmt.Appendf(nil, `{"batch":%d,"max_bytes":%d,"expires":%d,"idle_heartbeat":%d}`, pullEvents, c.maxBytes, int64(pullTimeout), int64(heartbeat))
	if err := c.conn().PublishRequest(c.pullSubject, reply, request); err != nil {
		return err
	}

	checkExpiry := c.behind
	c.behind = false
	var busyTime time.Duration
	received := 0
	bytes := 0

	largest := 0
	defer func() {
		c.behind = c.behind || checkExpiry || busyTime > busyLimit
		if received > 0 && largest < c.maxBytes/4 {
			c.maxBytes = max(c.maxBytes/2, pullBytes)
		}
	}()

	for limit := c.maxBytes; received < pullEvents && bytes < limit; {
		m, err := c.nextReply(ctx, reply)
		if err != nil {
			return err
		}

		e, more, err := c.decode(m)
		if err == errPullFull && received == 0 {
			c.maxBytes = 2 * c.maxBytes
			c.behind = true
		}

		if err == errPullFull || err == errPullExpired {
			return nil
		}

		start := time.Now()
		if err == nil && e.Mark == 0 {
			err = c.confirm(ctx, m.Subject, e.Position)
		}

		if err != nil {
			return err
		}

		c.recordResult(nil)
		if m.Reply != "" {
			received, bytes, largest, c.behind = received+1, bytes+m.Size(), max(largest, m.Size()), more
		}

		if checkExpiry {
			if err := c.reportExpiredBefore(ctx, e); err != nil {
				return err
			}
			checkExpiry = false
		}

		if err := c.emit(e); err != nil {
			return err
		}

		busyTime += time.Since(start)
	}

	return nil
}

// nextReply waits for the next message in response to the pull whose reply subject is reply.
func (c *consumer) nextReply(ctx context.Context, reply string) (*nats.Msg, error) {
	c.heartbeatTimer.Reset(heartbeatTimeout)
	for ctx.Err() == nil {
		select {
		case m := <-c.replies:
			if m.Reply != "" || m.Subject == reply { // events keep their own subjects
				return m, nil
			}
		case <-c.heartbeatTimer.C:
			return nil, jetstream.ErrNoHeartbeat
		case <-ctx.Done():
		}
	}

	return nil, ctx.Err()
}

// These errors end a pull, but not its consumer.
var errPullFull, errPullExpired = errors.New("the next event does not fit"), errors.New("the pull is over")

// decode returns the event in a message, and whether the server has more. For a heartbeat it returns a MarkPassed.
func (c *consumer) decode(m *nats.Msg) (e wire.Event, more bool, err error) {
	if m.Reply == "" {
		e.Position, err = c.status(m.Header)
		e.Mark = wire.MarkPassed
		return e, false, err
	}

	meta, err := m.Metadata()
	if err != nil {
		return e, false, err
	}

	c.delivered++
	if meta.Sequence.Consumer != c.delivered {
		return e, false, errGap
	}

	key, err := stream.ParseKeyToken(m.Subject[strings.LastIndexByte(m.Subject, '.')+1:])
	e = wire.Event{Position: meta.Sequence.Stream, Key: key, ID: msgIDIn(m.Header), Data: m.Data, Time: meta.Timestamp, Origin: originIn(m.Header)}
	e.Values = valuesIn(m.Header)

	if err != nil {
		c.logger.Error("an event is left out: somebody else has published it on a subject that names no key",
			slog.String("subject", m.Subject), slog.Any("error", err))
		e = wire.Event{Position: e.Position, Mark: wire.MarkPassed}
	}

	return e, meta.NumPending > 0, nil
}

// status returns how far the server has scanned, if the message is a heartbeat (code 100). Code 408 means that the pull has timed
// out. A heartbeat also counts the consumer's deliveries, which reveals whether the last ones were lost.
func (c *consumer) status(h nats.Header) (upTo uint64, err error) {
	switch code, text := h.Get("Status"), h.Get("Description"); {
	case code == "408":
		return 0, errPullExpired
	case code == "409" && strings.Contains(text, "Exceeds MaxBytes"):
		return 0, errPullFull
	case code != "100":
		return 0, fmt.Errorf("the server has refused a pull: %s %s", code, text)
	case h.Get("Nats-Last-Consumer") != strconv.FormatUint(c.delivered, 10):
		return 0, errGap
	}

	return strconv.ParseUint(h.Get("Nats-Last-Stream"), 10, 64)
}

// reportExpiredBefore reports events that have expired between the previous event and e. The server skips them silently.
func (c *consumer) reportExpiredBefore(ctx context.Context, e wire.Event) error {
	skipped := e.Position
	if e.Mark == 0 {
		skipped--
	}

	if !c.Marks || skipped <= c.After {
		return nil
	}

	info, err := c.streamInfo(ctx, c.Stream)
	if err != nil {
		return err
	}

	// The reader has received e, so an expiry of e or later events is not a loss yet.
	info.State.FirstSeq = min(info.State.FirstSeq, skipped+1)
	expired, err := c.expired(ctx, info.State)
	if expired > c.After {
		return c.yieldMarker(wire.MarkExpired, expired)
	}

	return err
}

// emit yields an event or a MarkPassed.
func (c *consumer) emit(e wire.Event) error {
	var received checkpoint
	if e.Mark == 0 {
		received = checkpoint{e.Position, e.Time}
	}

	switch {
	case c.timelineCache != nil && !c.timelineCache.noteReceived(c.generation, received):
		return errShifted
	case e.Mark == 0:
		c.After, e.Position = e.Position, c.shifts.position(e.Position)
		if !c.yield(e, nil) {
			return errStopped
		}
	case e.Position > c.After:
		return c.yieldMarker(e.Mark, e.Position)
	}

	return nil
}
