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

// This file deletes the events of one key, by purging the key's subject. Each attempt first records in the ledger which events
// are about to be deleted (recordIntent in deletion_record.go), so that readers do not mistake the deletion for an expiry. Delete
// retries until NATS confirms the purge, refuses it permanently, or ctx ends.

// codePurgeFailed is the server's answer if a stream denies purges.
const codePurgeFailed jetstream.ErrorCode = 10110

// Delete implements stream.Deleter. A purge leaves the bytes in the server's files. The server's secure deletion would rewrite a
// whole file for each event, and still leave them in the Raft log of the stream.
func (l *log) Delete(ctx context.Context, name, key string) (stream.Deleted, error) {
	var cause error
	var maybePurged uint64 // how many events an unanswered attempt may have deleted
	var listed listing
	for attempt := 0; ; attempt++ {
		deleted, err := l.purge(ctx, name, key, &maybePurged, &listed)
		if err == nil || isPermanent(err) || codeOf(err) == codePurgeFailed {
			return deleted, err
		}

		if cause == nil || ctx.Err() == nil { // the end of the context is less informative than the previous error
			cause = err
		}

		if !backoff.Sleep(ctx, backoff.Doubled(10*time.Millisecond, attempt, 500*time.Millisecond)) {
			return deleted, fmt.Errorf("NATS has not confirmed the deletion: %w: %w", cause, ctx.Err())
		}
	}
}

// purge is one attempt of Delete. Its request names a last sequence, so if it arrives late it deletes no later event. maybePurged
// and listed carry over between attempts: how many events an unanswered purge may have deleted, and the deleted ranges that were
// listed (holes.go).
func (l *log) purge(ctx context.Context, name, key string, maybePurged *uint64, listed *listing) (zero stream.Deleted, _ error) {
	subject := l.subject(name, key)
	last, err := l.getMessage(ctx, name, getRequest{LastFor: subject}) // only a leader answers this request
	if err != nil && codeOf(err) != jetstream.JSErrCodeStreamNotFound {
		return zero, err
	}

	// The result has the stream's state, the offsets from sequences to positions (Shifts), and the generation number of those
	// offsets (Turn): see timeline.go.
	before, err := l.reconcile(ctx, name)
	if err != nil {
		return zero, err
	}

	upTo := before.State.LastSeq
	if last != nil {
		upTo = max(upTo, last.Seq)
	}

	if !before.Config.DenyPurge {
		intendedUpTo, err := l.recordIntent(ctx, name, subject, before.Turn, listed)
		if err != nil {
			return zero, err
		}
		upTo = max(upTo, intendedUpTo)
	}

	// Count the key's events first. If the answer to the purge is lost, the next attempt purges none, and reports this count.
	var counted struct {
		State jetstream.StreamState `json:"state"`
	}
	if err := l.callAPI(ctx, "STREAM.INFO."+l.name(name), map[string]string{"subjects_filter": subject}, &counted); err != nil {
		return zero, err
	}

	var resp struct {
		Error  *jetstream.APIError `json:"error"`
		Purged uint64              `json:"purged"`
	}

	if err := l.callAPI(ctx, "STREAM.PURGE."+l.name(name), jetstream.StreamPurgeRequest{Subject: subject, Sequence: upTo + 1}, &resp); err != nil {
		*maybePurged = cmp.Or(counted.State.Subjects[subject], *maybePurged)
		return zero, err
	}

	if resp.Error != nil {
		return zero, fmt.Errorf("stream %s of NATS refuses a purge. Check its settings: %w", l.name(name), resp.Error)
	}

	return stream.Deleted{UpTo: before.Shifts.position(upTo), Events: int(cmp.Or(resp.Purged, *maybePurged))}, nil
}
