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
// expire faster than they are copied, the backup would have a hole (missing sequences after a copied one) that is not reported to
// any reader. checkHoles distinguishes the two causes.

// holeCheckInterval is the minimum time between two requests of checkHoles during a copy. It matters for a stream that has many
// holes.
const holeCheckInterval = 10 * time.Millisecond

var errExpiredDuringCopy = errors.New("its events expire faster than they are copied. Back up when fewer are published, or raise MaxAge or MaxBytes")

// copier copies the messages of a stream into a backup, while the stream is in use.
type copier struct {
	*backup
	stream    string
	dest      io.Writer
	lastSeq   uint64 // all messages up to this sequence were copied, or no longer exist
	hasCopied bool   // at least one message was copied

	isEvents      bool   // whether it copies events rather than states, in which case holes are checked
	hole          uint64 // the first missing sequence after a copied one, until it is checked; 0 for none
	lastHoleCheck time.Time

	messages  jetstream.MessagesContext // nil if there is no consumer
	delivered uint64                    // the number of messages that this consumer has delivered
	lookahead *entry                    // a message that was read, but comes after the requested range
}

// copy copies the messages up to a sequence, and reports whether some sequences were missing.
func (t *copier) copy(ctx context.Context, upTo uint64) (gap bool, _ error) {
	for lastProgress := time.Now(); t.lastSeq < upTo; {
		e, err := t.next(ctx)
		switch {
		case err != nil:
			t.stop()
			if ctx.Err() != nil || time.Since(lastProgress) > stallTimeout {
				return gap, errors.Join(err, ctx.Err())
			}
			backoff.Sleep(ctx, pollInterval)
		case e == nil || e.seq > upTo:
			t.skip(upTo)
			t.lookahead = e
			gap = true
		default:
			gap = gap || e.seq != t.lastSeq+1
			t.skip(e.seq - 1)
			// after other errors the hole remains to be checked
			if t.isEvents && time.Since(t.lastHoleCheck) > holeCheckInterval && errors.Is(t.checkHoles(ctx), errExpiredDuringCopy) {
				return gap, errExpiredDuringCopy
			}
			if err := e.write(t.dest); err != nil {
				return gap, err
			}

			t.lastSeq = e.seq
			t.hasCopied = true
			lastProgress = time.Now()
		}
	}

	return gap, ctx.Err()
}

// skip passes over missing sequences, up to upTo, and remembers the hole.
func (t *copier) skip(upTo uint64) {
	if t.hasCopied && t.hole == 0 && upTo > t.lastSeq {
		t.hole = t.lastSeq + 1
	}
	t.lastSeq = upTo
}

// copyEvents is copy for events. It fails if events expire before they are copied, because such a hole would not be reported to
// readers of the restored stream. Events that are missing at a stream's beginning are reported to readers, so they only cause a
// warning.
func (t *copier) copyEvents(ctx context.Context, upTo uint64) error {
	defer t.stop()

	t.isEvents = true
	gap, err := t.copy(ctx, upTo)
	if err != nil {
		return err
	}

	// Events were missing, but no hole was ever seen. So they were missing before the first one that was copied.
	if gap && t.hole == 0 && t.lastHoleCheck.IsZero() {
		t.logger.Warn("the oldest events of a stream have expired before the backup got them", slog.String("stream", t.stream))
	}

	return t.checkHoles(ctx)
}

// checkHoles accepts the holes found so far if the stream still has an older event. Expiry removes the oldest events first, so
// those holes were caused by deletions. Otherwise it returns errExpiredDuringCopy. It must be called soon, before that older event
// expires.
func (t *copier) checkHoles(ctx context.Context) error {
	if t.hole == 0 {
		return nil
	}

	info, err := t.info(ctx, t.stream)
	t.lastHoleCheck = time.Now()
	if err != nil {
		return err
	}
	if info == nil || info.State.FirstSeq > t.hole {
		return errExpiredDuringCopy
	}

	t.hole = 0
	return nil
}

// next returns the next message, or nil if the stream has none.
func (t *copier) next(ctx context.Context) (*entry, error) {
	if e := t.lookahead; e != nil {
		t.lookahead = nil
		return e, nil
	}

	if t.messages == nil {
		if err := t.start(ctx); t.messages == nil {
			return nil, err
		}
	}

	waitCtx, cancel := context.WithTimeout(ctx, apiTimeout/2)
	defer cancel()

	m, err := t.messages.Next(jetstream.NextContext(waitCtx))
	if err != nil {
		return nil, err
	}

	meta, err := m.Metadata()
	if err != nil {
		return nil, err
	}

	// The consumer numbers its own deliveries without gaps. That distinguishes a lost message from one that the stream lacks.
	t.delivered++
	if meta.Sequence.Consumer != t.delivered {
		return nil, errors.New("a message of the server was lost")
	}

	e := &entry{seq: meta.Sequence.Stream, time: meta.Timestamp.UnixNano(), subject: []byte(m.Subject()), data: m.Data()}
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

// start creates a consumer, unless the stream's leader has no further message.
func (t *copier) start(ctx context.Context) error {
	var resp server.JSApiMsgGetResponse
	err := callAPIContext(ctx, apiTimeout, t.conn, fmt.Sprintf(server.JSApiMsgGetT, t.stream),
		server.JSApiMsgGetRequest{Seq: t.lastSeq + 1, NextFor: ">"}, &resp, &resp.ApiResponse)
	if server.IsNatsErr(err, server.JSNoMessageFoundErr) {
		return nil
	}
	if err != nil {
		return err
	}

	c, err := t.createConsumer(ctx)
	if err != nil {
		return err
	}

	t.delivered = 0
	t.messages, err = c.Messages(jetstream.PullMaxBytes(4 * maxPayload))
	return err
}

// placementAttempts is how many consumers are created in a row, in order to get one on the stream's leader.
const placementAttempts = 16

// createConsumer creates a consumer. NATS picks its server at random, and a lagging server may still have deleted events. So
// events are read from the stream's leader. A deleted state needs no such care: its marker (tombstone) comes later in the stream.
func (t *copier) createConsumer(ctx context.Context) (jetstream.Consumer, error) {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout/3) // a server that has just died does not answer
	defer cancel()

	for range placementAttempts {
		c, err := t.js.CreateConsumer(ctx, t.stream, jetstream.ConsumerConfig{
			AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true, InactiveThreshold: stallTimeout,
			DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: t.lastSeq + 1,
		})
		if err != nil || !t.isEvents {
			return c, err
		}

		info, err := t.info(ctx, t.stream)
		if info == nil {
			return nil, cmp.Or(err, error(jetstream.ErrStreamNotFound))
		}

		created := c.CachedInfo()
		if info.Cluster == nil || created.Cluster == nil || created.Cluster.Leader == info.Cluster.Leader {
			return c, nil
		}

		_ = t.js.DeleteConsumer(ctx, t.stream, created.Name) // if this fails, the server removes it later
	}

	return nil, errors.New("cannot create a consumer on the leader of the stream")
}

// stop releases the consumer, which the server removes after a while.
func (t *copier) stop() {
	if t.messages != nil {
		t.messages.Stop()
		t.messages = nil
	}
}
