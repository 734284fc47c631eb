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

// judgeEvery bounds the requests about a stream that has many holes.
const judgeEvery = 10 * time.Millisecond

var errOvertaken = errors.New("its events expire faster than they are copied. Back up when fewer are published, or raise MaxAge or MaxBytes")

// tap copies the messages of a stream into a backup, while the stream is used.
type tap struct {
	*backup
	stream string
	to     io.Writer
	at     uint64 // all up to this sequence were copied, or are gone
	copied bool   // any

	events bool   // holes are judged
	hole   uint64 // the first sequence that was gone after one was copied, and is not judged yet
	judged time.Time

	messages  jetstream.MessagesContext // nil if there is no consumer
	delivered uint64                    // by that consumer
	ahead     *entry                    // was read, and comes after what was asked for
}

// copy copies the messages up to a sequence, and says whether some were gone.
func (t *tap) copy(ctx context.Context, upTo uint64) (gap bool, _ error) {
	for progress := time.Now(); t.at < upTo; {
		e, err := t.next(ctx)
		switch {
		case err != nil:
			if t.stop(); ctx.Err() != nil || time.Since(progress) > stalledAfter {
				return gap, errors.Join(err, ctx.Err())
			}
			backoff.Sleep(ctx, lookEvery)
		case e == nil || e.seq > upTo:
			t.skip(upTo)
			t.ahead, gap = e, true
		default:
			gap = gap || e.seq != t.at+1
			t.skip(e.seq - 1)
			if t.events && time.Since(t.judged) > judgeEvery && errors.Is(t.judge(ctx), errOvertaken) { // after other errors the hole stays
				return gap, errOvertaken
			}
			if err := e.write(t.to); err != nil {
				return gap, err
			}
			t.at, t.copied, progress = e.seq, true, time.Now()
		}
	}
	return gap, ctx.Err()
}

// skip passes the sequences up to one, which are gone.
func (t *tap) skip(upTo uint64) {
	if t.copied && t.hole == 0 && upTo > t.at {
		t.hole = t.at + 1
	}
	t.at = upTo
}

// copyEvents is copy for events. It fails if their expiry overtakes it: no reader of the restored stream would be told of such a
// hole. They are told of events that are missing at its beginning.
func (t *tap) copyEvents(ctx context.Context, upTo uint64) error {
	defer t.stop()
	t.events = true
	gap, err := t.copy(ctx, upTo)
	if err != nil {
		return err
	}
	if gap && t.hole == 0 && t.judged.IsZero() {
		t.logger.Warn("the oldest events of a stream have expired before the backup got them", slog.String("stream", t.stream))
	}
	return t.judge(ctx)
}

// judge forgets the holes so far if the stream still has an older event, because then deletions have made them. It has to ask
// soon, before that event expires.
func (t *tap) judge(ctx context.Context) error {
	if t.hole == 0 {
		return nil
	}
	info, err := t.info(ctx, t.stream)
	if t.judged = time.Now(); err != nil {
		return err
	}
	if info == nil || info.State.FirstSeq > t.hole {
		return errOvertaken
	}
	t.hole = 0
	return nil
}

// next returns the next message, or nil if the stream has none.
func (t *tap) next(ctx context.Context) (*entry, error) {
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
	if t.delivered++; about.Sequence.Consumer != t.delivered {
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
func (t *tap) start(ctx context.Context) error {
	var said server.JSApiMsgGetResponse
	err := askIn(ctx, answerWithin, t.conn, fmt.Sprintf(server.JSApiMsgGetT, t.stream), server.JSApiMsgGetRequest{Seq: t.at + 1, NextFor: ">"}, &said, &said.ApiResponse)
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

// placeTries is how many consumers are made in a row, for one at the leader.
const placeTries = 16

// consumer makes one. NATS picks its server by chance, and a server that is behind may still have deleted events. So events are
// read at the stream's leader. A deleted state needs no such care: its marker follows it.
func (t *tap) consumer(ctx context.Context) (jetstream.Consumer, error) {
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
func (t *tap) stop() {
	if t.messages != nil {
		t.messages.Stop()
		t.messages = nil
	}
}
