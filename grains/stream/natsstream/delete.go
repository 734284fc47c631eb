package natsstream

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/stream"
)

// This file deletes the events of one key, by a purge of the key's subject. Each try first records in the ledger what is
// about to go (announce in deletion_note.go), so that readers do not take the deletion for an expiry. Delete repeats the try
// until NATS confirms it, refuses it for good, or ctx ends.

// codePurgeFailed is the server's answer if a stream denies purges.
const codePurgeFailed jetstream.ErrorCode = 10110

// Delete implements stream.Deleter. A purge leaves the bytes in the server's files. Its secure deletion would rewrite a whole
// file for each event, and still leave them in the Raft log of the stream.
func (l *log) Delete(ctx context.Context, from, key string) (stream.Deleted, error) {
	var cause error
	var sent uint64 // how many events a try without an answer may have deleted
	var listed listing
	for try := 0; ; try++ {
		done, err := l.purge(ctx, from, key, &sent, &listed)
		if err == nil || isPermanent(err) || codeOf(err) == codePurgeFailed {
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

// purge is one try of Delete. Its request names a last sequence, so if it arrives late it deletes no later event. sent and
// listed carry over between tries: how many events an unanswered purge may have deleted, and the holes that were listed.
func (l *log) purge(ctx context.Context, from, key string, sent *uint64, listed *listing) (none stream.Deleted, _ error) {
	subject := l.subject(from, key)
	last, err := l.get(ctx, from, request{LastFor: subject}) // only a leader answers that
	if err != nil && codeOf(err) != jetstream.JSErrCodeStreamNotFound {
		return none, err
	}

	before, err := l.reconcile(ctx, from)
	if err != nil {
		return none, err
	}

	upTo := before.State.LastSeq
	if last != nil {
		upTo = max(upTo, last.Seq)
	}

	if !before.Config.DenyPurge {
		announced, err := l.announce(ctx, from, subject, before.Turn, listed)
		if err != nil {
			return none, err
		}
		upTo = max(upTo, announced)
	}

	// Count the key's events first. If the answer to the purge is lost, the next try purges none, and reports this count.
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
		*sent = cmp.Or(counted.State.Subjects[subject], *sent)
		return none, err
	}

	if said.Error != nil {
		return none, fmt.Errorf("stream %s of NATS refuses a purge. Check its settings: %w", l.name(from), said.Error)
	}

	return stream.Deleted{UpTo: before.Shifts.position(upTo), Events: int(cmp.Or(said.Purged, *sent))}, nil
}
