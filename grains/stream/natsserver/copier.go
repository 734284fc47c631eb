package natsserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// This file reads one stream through a consumer and writes its messages into a backup (backup.go), while others publish and
// delete. Sequences may be missing. That is harmless at the stream's beginning, and where events were deleted. But if events
// expire faster than they are copied, the backup would have a hole in its middle that no reader is told of. checkHoles tells
// the two causes apart.

// checkHolesEvery is the least time between two requests of checkHoles during a copy, for a stream that has many holes.
const checkHolesEvery = 10 * time.Millisecond

var errOvertaken = errors.New("its events expire faster than they are copied. Back up when fewer are published, or raise MaxAge or MaxBytes")

// copier copies the messages of a stream into a backup, while the stream is used.
type copier struct {
	*backup
	stream string
	to     io.Writer
	at     uint64 // all up to this sequence were copied, or are gone
	copied bool   // at least one message was copied

	events       bool   // it copies events and not states, so holes are checked
	hole         uint64 // the first missing sequence after a copied one, until it is checked; 0 for none
	holesChecked time.Time

	messages  jetstream.MessagesContext // nil if there is no consumer
	delivered uint64                    // by that consumer
	ahead     *entry                    // was read, and comes after what was asked for
}

// copy copies the messages up to a sequence, and says whether some were gone.
func (t *copier) copy(ctx context.Context, upTo uint64) (gap bool, _ error) {
	for progress := time.Now(); t.at < upTo; {
		e, err := t.next(ctx)
		switch {
		case err != nil:
			t.stop()
			if ctx.Err() != nil || time.Since(progress) > stalledAfter {
				return gap, errors.Join(err, ctx.Err())
			}
			backoff.Sleep(ctx, pollEvery)
		case e == nil || e.seq > upTo:
			t.skip(upTo)
			t.ahead = e
			gap = true
		default:
			gap = gap || e.seq != t.at+1
			t.skip(e.seq - 1)
			if t.events && time.Since(t.holesChecked) > checkHolesEvery && errors.Is(t.checkHoles(ctx), errOvertaken) { // after other errors the hole stays
				return gap, errOvertaken
			}
			if err := e.write(t.to); err != nil {
				return gap, err
			}

			t.at = e.seq
			t.copied = true
			progress = time.Now()
		}
	}

	return gap, ctx.Err()
}

// skip passes over missing sequences, up to upTo, and remembers the hole.
func (t *copier) skip(upTo uint64) {
	if t.copied && t.hole == 0 && upTo > t.at {
		t.hole = t.at + 1
	}
	t.at = upTo
}

// copyEvents is copy for events. It fails if expiry overtakes the copy, because no reader of the restored stream would be
// told of such a hole. Readers are told of events that are missing at a stream's beginning, so those only cause a warning.
func (t *copier) copyEvents(ctx context.Context, upTo uint64) error {
	defer t.stop()

	t.events = true
	gap, err := t.copy(ctx, upTo)
	if err != nil {
		return err
	}

	// Events were missing, but no hole was ever seen. So they were missing before the first one that was copied.
	if gap && t.hole == 0 && t.holesChecked.IsZero() {
		t.logger.Warn("the oldest events of a stream have expired before the backup got them", slog.String("stream", t.stream))
	}

	return t.checkHoles(ctx)
}

// checkHoles accepts the holes so far if the stream still has an older event. Expiry takes the oldest events first, so
// deletions have made them. Otherwise it returns errOvertaken. It must be called soon, before that older event expires.
func (t *copier) checkHoles(ctx context.Context) error {
	if t.hole == 0 {
		return nil
	}

	info, err := t.info(ctx, t.stream)
	t.holesChecked = time.Now()
	if err != nil {
		return err
	}
	if info == nil || info.State.FirstSeq > t.hole {
		return errOvertaken
	}

	t.hole = 0
	return nil
}

// next returns the next message, or nil if the stream has none.
func (t *copier) next(ctx context.Context) (*entry, error) {
	if e := t.ahead; e != nil {
		t.ahead = nil
		return e, nil
	}

	if t.messages == nil {
		if err := t.start(ctx); t.messages == nil {
			return nil, err
		}
	}

	waiting, cancel := context.WithTimeout(ctx, answerWithin/2)
	defer cancel()

	m, err := t.messages.Next(jetstream.NextContext(waiting))
	if err != nil {
		return nil, err
	}

	about, err := m.Metadata()
	if err != nil {
		return nil, err
	}

	// The consumer numbers its own deliveries without gaps. That tells a lost message from one that the stream lacks.
	t.delivered++
	if about.Sequence.Consumer != t.delivered {
		return nil, errors.New("a message of the server was lost")
	}

	e := &entry{seq: about.Sequence.Stream, time: about.Timestamp.UnixNano(), subject: []byte(m.Subject()), data: m.Data()}
	if h := m.Headers(); len(h) > 0 {
		e.header = []byte("NATS/1.0\r\n")
		for name, values := range h {
			for _, value := range values {
				e.header = fmt.Appendf(e.header, "%s: %s\r\n", name, value)
			}
		}

		e.header = append(e.header, "\r\n"...)
	}

	return e, nil
}

// start makes a consumer, unless the stream's leader has no further message.
func (t *copier) start(ctx context.Context) error {
	var said server.JSApiMsgGetResponse
	err := askIn(ctx, answerWithin, t.conn, fmt.Sprintf(server.JSApiMsgGetT, t.stream),
		server.JSApiMsgGetRequest{Seq: t.at + 1, NextFor: ">"}, &said, &said.ApiResponse)
	if server.IsNatsErr(err, server.JSNoMessageFoundErr) {
		return nil
	}
	if err != nil {
		return err
	}

	c, err := t.consumer(ctx)
	if err != nil {
		return err
	}

	t.delivered = 0
	t.messages, err = c.Messages(jetstream.PullMaxBytes(4 * maxPayload))
	return err
}

// placeTries is how many consumers are made in a row, in order to get one on the stream's leader.
const placeTries = 16

// consumer makes a consumer. NATS picks its server by chance, and a server that is behind may still have deleted events. So events are
// read at the stream's leader. A deleted state needs no such care: its marker follows it.
func (t *copier) consumer(ctx context.Context) (jetstream.Consumer, error) {
	ctx, cancel := context.WithTimeout(ctx, stalledAfter/3) // a server that has just died does not answer
	defer cancel()

	for range placeTries {
		c, err := t.js.CreateConsumer(ctx, t.stream, jetstream.ConsumerConfig{
			AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true, InactiveThreshold: stalledAfter,
			DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: t.at + 1,
		})
		if err != nil || !t.events {
			return c, err
		}

		info, err := t.info(ctx, t.stream)
		if info == nil {
			return nil, cmp.Or(err, error(jetstream.ErrStreamNotFound))
		}

		made := c.CachedInfo()
		if info.Cluster == nil || made.Cluster == nil || made.Cluster.Leader == info.Cluster.Leader {
			return c, nil
		}

		_ = t.js.DeleteConsumer(ctx, t.stream, made.Name) // or else the server removes it later
	}

	return nil, errors.New("the leader of the stream takes no reader")
}

// stop lets go of the consumer, which the server removes after a while.
func (t *copier) stop() {
	if t.messages != nil {
		t.messages.Stop()
		t.messages = nil
	}
}
