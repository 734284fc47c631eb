package natsstream

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/stream"
)

// codePurgeFailed is the server's answer if a stream denies purges.
const codePurgeFailed jetstream.ErrorCode = 10110

// Delete implements stream.Deleter. A purge leaves the bytes in the server's files. Its secure deletion would rewrite a whole
// file for each event, and still leave them in the Raft log of the stream.
func (l *log) Delete(ctx context.Context, from, key string) (stream.Deleted, error) {
	var cause error
	var sent unanswered
	for try := 0; ; try++ {
		done, err := l.purge(ctx, from, key, &sent)
		if err == nil || lasts(err) || codeOf(err) == codePurgeFailed {
			return done, err
		}
		if cause == nil || ctx.Err() == nil { // that the time is over says less than the error before
			cause = err
		}
		if !backoff.Sleep(ctx, backoff.Doubled(10*time.Millisecond, try, 500*time.Millisecond)) {
			return done, fmt.Errorf("NATS has not confirmed the deletion: %w: %w", cause, ctx.Err())
		}
	}
}

// unanswered is a try that may have deleted events, although no answer came.
type unanswered struct {
	before compared
	events uint64
}

// purge is one try. It names a sequence, so a request that arrives late deletes no later event.
func (l *log) purge(ctx context.Context, from, key string, sent *unanswered) (none stream.Deleted, _ error) {
	subject := l.subject(from, key)
	last, err := l.get(ctx, from, request{LastFor: subject}) // only a leader answers that
	if err != nil && codeOf(err) != jetstream.JSErrCodeStreamNotFound {
		return none, err
	}
	before, err := l.reconcile(ctx, from, 0)
	if err != nil {
		return none, err
	}
	upTo := before.State.LastSeq
	if last != nil {
		upTo = max(upTo, last.Seq)
	}
	var counted struct {
		State jetstream.StreamState `json:"state"`
	}
	if err := l.call(ctx, "STREAM.INFO."+l.name(from), map[string]string{"subjects_filter": subject}, &counted); err != nil {
		return none, err
	}
	var said struct {
		Error  *jetstream.APIError `json:"error"`
		Purged uint64              `json:"purged"`
	}
	if err := l.call(ctx, "STREAM.PURGE."+l.name(from), jetstream.StreamPurgeRequest{Subject: subject, Sequence: upTo + 1}, &said); err != nil {
		if events := counted.State.Subjects[subject]; events > 0 {
			*sent = unanswered{before, events}
		}
		return none, err
	}
	if said.Error != nil {
		return none, fmt.Errorf("stream %s of NATS refuses a purge. Check its settings: %w", l.name(from), said.Error)
	}
	was := before
	if said.Purged == 0 {
		was, said.Purged = sent.before, sent.events
	}
	if said.Purged > 0 {
		l.noteHead(ctx, from, was, said.Purged)
	}
	return stream.Deleted{UpTo: before.Shifts.position(upTo), Events: int(said.Purged)}, nil
}

// head says that deletions alone have moved the first sequence of a stream.
type head struct {
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
}

// expired returns the sequence up to which events may have expired.
func (h head) expired(s jetstream.StreamState) uint64 {
	if s.FirstSeq == h.To {
		s.FirstSeq = h.From
	}
	return max(s.FirstSeq, 1) - 1
}

// noteHead keeps readers from taking a purge of the oldest events for their expiry. It notes nothing if other events have gone
// meanwhile. Then, and after a failure, readers are warned of a loss that may be none.
func (l *log) noteHead(ctx context.Context, stream string, before compared, purged uint64) {
	info, err := l.ask(ctx, stream)
	if err != nil {
		return
	}
	was, is := before.State, info.State
	if is.FirstSeq == was.FirstSeq || is.Msgs+purged != was.Msgs+is.LastSeq-was.LastSeq {
		return
	}
	for range 3 { // other silos write the record too
		t, replace, err := l.openNote(ctx, stream)
		if err != nil || t.Turn != before.Turn {
			return
		}
		if t.Deleted = (head{t.Deleted.expired(was) + 1, is.FirstSeq}); replace(t) == nil {
			l.adopt(stream, t)
			return
		}
	}
}
