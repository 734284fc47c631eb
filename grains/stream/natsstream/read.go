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

// This file reads a key or a part of a stream, on the goroutine that ranges over Read. A reader makes a temporary consumer
// after its last sequence, and pulls batches from it. After a failure it makes a new one. The server skips expired events
// silently, so the reader checks for expiry with each new consumer, and whenever it may have fallen behind. Heartbeats
// become the mark MarkPassed. Inside, the reader counts in sequences, and turns them into positions (timeline.go) when it
// yields.

// A reader pulls by itself. The iterators of the client of NATS bound bytes only above the largest possible message, and
// do not tell how far the server has looked.
const (
	// pullBytes and pullEvents bound what waits for a reader. The first grows while events are larger.
	pullBytes, pullEvents = 256 << 10, 512
	// pullFor is how long a pull waits for events. Meanwhile the server sends heartbeats.
	pullFor, heartbeat = 10 * time.Second, 2 * time.Second
	silence            = 5 * heartbeat / 2
	// busyLimit is less than the least MaxAge. No event expires while a reader that has had all is busy for so long.
	busyLimit = 50 * time.Millisecond
	// abandonedAfter is when the server removes the consumer of a reader that has died, or is busy.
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
// event and mark.
type reader struct {
	*log
	wire.EventQuery
	yield func(wire.Event, error) bool
	// namesSince, if set, has it read events without their data, from that time of the server on.
	namesSince time.Time

	timelineCache *timelineCache // nil for a reader of names, which yields sequences
	turn          int
	shifts        shifts
	deleted       deletionNote
	confirmation  confirmation

	begun   bool // errors are retried from here on: the caller may not know the position to go on from
	fails   int  // in a row
	failing wire.Failing
}

// run reads until ctx ends, the loop is left or the log is closed. It returns earlier if it cannot begin.
func (r *reader) run(ctx context.Context) error {
	defer r.note(nil)

	for {
		err := r.follow(ctx)
		if err == errStopped || ctx.Err() != nil || r.life.Err() != nil || !r.begun {
			return err
		}

		r.note(r.explain(err))

		// Log after 8, 16, 32, … failures.
		if r.fails >= 8 && r.fails&(r.fails-1) == 0 {
			r.logger.Warn("a reader waits for the server of streams", slog.String("stream", r.Stream), slog.Any("error", err))
		}

		backoff.Sleep(ctx, backoff.Doubled(5*time.Millisecond, r.fails, time.Second))
	}
}

// note records the outcome of a try, so that Examine can report readers that keep failing.
func (r *reader) note(err error) {
	if err == nil && r.fails == 0 {
		return
	}

	r.failing.Note(err)
	r.mu.Lock()
	defer r.mu.Unlock()

	r.fails++
	if err != nil {
		r.waiting[r] = true
		return
	}

	r.fails = 0
	delete(r.waiting, r)
}

// mark advances the reader to the sequence upTo without an event, and yields the mark m if the query asks for marks. Up to
// deleted.Unlisted the deletion note may lack holes, so there an expiry may really be a deletion (OrDeleted).
func (r *reader) mark(m wire.EventMark, upTo uint64) error {
	e := wire.Event{Position: r.shifts.position(upTo), Mark: m, OrDeleted: m != wire.MarkPassed && r.After < r.deleted.Unlisted}
	r.After = upTo
	if r.Marks && !r.yield(e, nil) {
		return errStopped
	}

	return nil
}

// locate compares the stream with its timeline, and turns After into a sequence under the present shifts.
func (r *reader) locate(ctx context.Context) (*jetstream.StreamInfo, error) {
	if !r.namesSince.IsZero() {
		return r.ask(ctx, r.Stream)
	}

	var after, delivered uint64
	if r.After != wire.NoEvent {
		after = r.shifts.position(r.After)
	}
	if r.Part != 0 { // a part's position comes from the stream, which must still have it. Other readers may be given any
		delivered = after
	}

	c, err := r.reconcile(ctx, r.Stream, reached{r.Newest, r.NewestTime}, reached{Seq: delivered})
	if err != nil {
		return nil, err
	}

	r.timelineCache = r.timelineOf(r.Stream)
	r.turn = c.Turn
	r.shifts = c.Shifts
	if after != 0 {
		r.After = r.shifts.sequence(after)
	}

	r.deleted = c.Deleted
	return c.StreamInfo, nil
}

// open makes a consumer that begins after the last event that was read, and returns its name.
func (r *reader) open(ctx context.Context) (string, error) {
	info, err := r.locate(ctx)
	if err != nil {
		return "", err
	}

	config := jetstream.ConsumerConfig{
		Name: rand.Text(), AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true, InactiveThreshold: abandonedAfter,
		FilterSubject: r.subject(r.Stream, r.Key), HeadersOnly: !r.namesSince.IsZero(),
	}

	if r.Part != 0 {
		config.FilterSubject = r.Prefix + "." + r.Stream + "." + strconv.Itoa(r.Part-1) + ".*"
	}

	expired, err := r.expired(ctx, info.State)
	switch {
	case err != nil:
	// From now on: begin after the stream's last sequence.
	case r.After == wire.NoEvent:
		r.begun = true
		err = r.mark(wire.MarkPassed, info.State.LastSeq)
	case r.After == 0 && config.HeadersOnly:
		config.DeliverPolicy = jetstream.DeliverByStartTimePolicy
		config.OptStartTime = &r.namesSince
	// From the start: begin at the oldest event that is kept, without a mark.
	case r.After == 0:
		r.After = expired
	case r.After < expired && r.begun:
		err = r.mark(wire.MarkExpired, expired)
	case r.After < expired:
		err = r.mark(wire.MarkExpiredBefore, expired)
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

	made, err := r.js().CreateOrUpdateConsumer(ctx, r.name(r.Stream), config)
	if err != nil {
		return "", fmt.Errorf("stream %s of NATS: %w", r.name(r.Stream), r.explain(err))
	}

	r.confirmation = r.confirmationFor(info, made.CachedInfo().Cluster)
	return config.Name, nil
}

// remove removes a consumer. If that fails the server does it, after abandonedAfter.
func (l *log) remove(stream, consumer string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = l.js().DeleteConsumer(ctx, l.name(stream), consumer)
}

// consumer is a reader while it uses one consumer of the server.
type consumer struct {
	*reader
	next, inbox string // subjects: of pulls, and the beginning of those of their answers
	answers     chan *nats.Msg
	silent      *time.Timer

	pulls     int
	room      int    // bytes of the next pull
	delivered uint64 // messages
	behind    bool   // events may have waited on the server, and expired
}

// follow reads from one consumer until that fails.
func (r *reader) follow(ctx context.Context) error {
	name, err := r.open(ctx)
	if err != nil {
		return err
	}

	r.begun = true
	defer func() { go r.remove(r.Stream, name) }()

	c := &consumer{
		reader: r, next: jetstream.DefaultAPIPrefix + "CONSUMER.MSG.NEXT." + r.name(r.Stream) + "." + name, inbox: r.conn().NewInbox() + ".",
		answers: make(chan *nats.Msg, pullEvents+16), // all of one pull, with its heartbeats and its end
		silent:  time.NewTimer(silence), room: pullBytes,
	}
	defer c.silent.Stop()

	sub, err := r.conn().ChanSubscribe(c.inbox+"*", c.answers)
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
	request := fmt.Appendf(nil, `{"batch":%d,"max_bytes":%d,"expires":%d,"idle_heartbeat":%d}`, pullEvents, c.room, int64(pullFor), int64(heartbeat))
	if err := c.conn().PublishRequest(c.next, reply, request); err != nil {
		return err
	}

	check := c.behind
	c.behind = false
	var busy time.Duration
	got := 0
	bytes := 0

	largest := 0
	defer func() {
		c.behind = c.behind || check || busy > busyLimit
		if got > 0 && largest < c.room/4 {
			c.room = max(c.room/2, pullBytes)
		}
	}()

	for room := c.room; got < pullEvents && bytes < room; {
		m, err := c.answer(ctx, reply)
		if err != nil {
			return err
		}

		e, more, err := c.decode(m)
		if err == errFull && got == 0 {
			c.room = 2 * c.room
			c.behind = true
		}

		if err == errFull || err == errOver {
			return nil
		}

		began := time.Now()
		if err == nil && e.Mark == 0 {
			err = c.confirm(ctx, m.Subject, e.Position)
		}

		if err != nil {
			return err
		}

		c.note(nil)
		if m.Reply != "" {
			got, bytes, largest, c.behind = got+1, bytes+m.Size(), max(largest, m.Size()), more
		}

		if check {
			if err := c.expiredBefore(ctx, e); err != nil {
				return err
			}
			check = false
		}

		if err := c.take(e); err != nil {
			return err
		}

		busy += time.Since(began)
	}

	return nil
}

// answer waits for the next answer to the pull with that subject.
func (c *consumer) answer(ctx context.Context, reply string) (*nats.Msg, error) {
	c.silent.Reset(silence)
	for ctx.Err() == nil {
		select {
		case m := <-c.answers:
			if m.Reply != "" || m.Subject == reply { // events keep their own subjects
				return m, nil
			}
		case <-c.silent.C:
			return nil, jetstream.ErrNoHeartbeat
		case <-ctx.Done():
		}
	}

	return nil, ctx.Err()
}

// These end a pull, and not its consumer.
var errFull, errOver = errors.New("the next event does not fit"), errors.New("the pull is over")

// decode returns the event in a message, and whether the server has more. For a heartbeat it returns a MarkPassed.
func (c *consumer) decode(m *nats.Msg) (e wire.Event, more bool, err error) {
	if m.Reply == "" {
		e.Position, err = c.status(m.Header)
		e.Mark = wire.MarkPassed
		return e, false, err
	}

	about, err := m.Metadata()
	if err != nil {
		return e, false, err
	}

	c.delivered++
	if about.Sequence.Consumer != c.delivered {
		return e, false, errGap
	}

	key, err := stream.ParseKeyToken(m.Subject[strings.LastIndexByte(m.Subject, '.')+1:])
	e = wire.Event{Position: about.Sequence.Stream, Key: key, ID: nameIn(m.Header), Data: m.Data, Time: about.Timestamp, Origin: originIn(m.Header)}
	e.Values = valuesIn(m.Header)

	if err != nil {
		c.logger.Error("an event is left out: somebody else has published it on a subject that names no key",
			slog.String("subject", m.Subject), slog.Any("error", err))
		e = wire.Event{Position: e.Position, Mark: wire.MarkPassed}
	}

	return e, about.NumPending > 0, nil
}

// status returns how far the server has looked, if the message is a heartbeat (code 100). 408 says that the pull has timed
// out. A heartbeat also counts the consumer's deliveries, which shows if the last ones were lost.
func (c *consumer) status(h nats.Header) (upTo uint64, err error) {
	switch code, text := h.Get("Status"), h.Get("Description"); {
	case code == "408":
		return 0, errOver
	case code == "409" && strings.Contains(text, "Exceeds MaxBytes"):
		return 0, errFull
	case code != "100":
		return 0, fmt.Errorf("the server has refused a pull: %s %s", code, text)
	case h.Get("Nats-Last-Consumer") != strconv.FormatUint(c.delivered, 10):
		return 0, errGap
	}

	return strconv.ParseUint(h.Get("Nats-Last-Stream"), 10, 64)
}

// expiredBefore tells of events that have expired between the last one and e. The server skips them without a word.
func (c *consumer) expiredBefore(ctx context.Context, e wire.Event) error {
	skipped := e.Position
	if e.Mark == 0 {
		skipped--
	}

	if !c.Marks || skipped <= c.After {
		return nil
	}

	info, err := c.ask(ctx, c.Stream)
	if err != nil {
		return err
	}

	// The reader has got e, so an expiry of e or later events is no loss yet.
	info.State.FirstSeq = min(info.State.FirstSeq, skipped+1)
	expired, err := c.expired(ctx, info.State)
	if expired > c.After {
		return c.mark(wire.MarkExpired, expired)
	}

	return err
}

// take yields an event or a MarkPassed.
func (c *consumer) take(e wire.Event) error {
	var got reached
	if e.Mark == 0 {
		got = reached{e.Position, e.Time}
	}

	switch {
	case c.timelineCache != nil && !c.timelineCache.saw(c.turn, got):
		return errShifted
	case e.Mark == 0:
		c.After, e.Position = e.Position, c.shifts.position(e.Position)
		if !c.yield(e, nil) {
			return errStopped
		}
	case e.Position > c.After:
		return c.mark(e.Mark, e.Position)
	}

	return nil
}
