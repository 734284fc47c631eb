package stream

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Delete deletes the events that were published for the key before the call, and their dead letters. It first waits for the
// events of committed transactions to be published. Once it has returned, subscribers discard the deleted events that they have
// already read, but an attempt that is in flight continues. A loop over [Topic.Events] may still yield events that it has read
// ahead. The key can be used again.
//
// Only grains and silos may delete, and not inside a transaction. Delete contacts every silo. It retries until ctx ends, or for
// 30 seconds if ctx has no deadline. After an error the deletion may be partly done: call Delete again.
//
// Errors: txn.ErrUnsupported on a client, in a transaction, while a silo runs a release that cannot delete, or if the log of
// Config.Streams is not a [Deleter].
//
// Delete waits, and may run out of time, in these cases:
//
//   - A silo has died, and is not removed yet.
//   - Events of committed transactions are not published yet. That takes five seconds if the deleting grain itself stores such an
//     event for publication.
//   - A grain stores an unpublished event of the key, and no silo hosts its kind. The error names the kind.
//   - So many grains store unpublished events of the stream that a silo cannot read them in nine seconds.
//   - A backup has yet to copy the events of natsserver. An abandoned backup has this effect for two more minutes.
//
// After Delete has returned:
//
//   - The events are in no later backup. The ledger refuses a dead letter that is still in flight from a removed silo.
//   - A second later, the progress of subscribed methods no longer names the key. siloctl erase also cleans the progress of
//     methods that were removed. It takes the stream's name, or stream:NAME if another kind has that name too.
//   - A name given to PublishOnce still suppresses duplicates for the rest of its two minutes, unless NATS restarts.
//
// Readers do not mistake a deletion for an expiry, even if it is interrupted. With NATS, a stream remembers the 1,024 longest
// gaps that deletions have left between its events. One deletion records up to 65,536 events, provided that NATS lists them
// within five seconds. A reader that meets a gap beyond these limits gets [ErrExpired], whose text states that the events may have
// been deleted.
//
// The bytes of the events may stay on disks. The key stays with them, percent-encoded (%2C for a comma):
//
//   - in a file of events in NATS, until NATS compacts it or all its events are gone;
//   - in the Raft log of a stream on several servers, until NATS has taken a snapshot and dropped that file of the log;
//   - in a directory N.aside-… of natsserver, until you remove it;
//   - in the ledger's database files, if a grain has published the event in a transaction, until newer data replace them or you
//     erase that grain.
func (t Topic[E]) Delete(ctx context.Context) error {
	if _, err := t.codec(); err != nil {
		return err
	}

	silo, ok := wire.EventsOf(t.engine).(deletionService)
	switch {
	case !ok:
		return fmt.Errorf("stream %s: only a grain or a running silo can delete events. Call a grain that does it: %w", t, wire.ErrUnsupported)
	case wire.BlockOf(ctx) != nil:
		return fmt.Errorf("stream %s: an atomic block cannot delete events. Have it call a durable method that does it: %w", t, wire.ErrUnsupported)
	}

	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()

	id := t.ref.GrainID()
	if _, err := silo.Delete(ctx, id.Kind(), id.Key()); err != nil {
		return fmt.Errorf("delete the events of %s: %w", t, err)
	}

	return nil
}

// Deleter is for providers. It is implemented by an event log that can delete the events of a key.
type Deleter interface {
	// Delete deletes at least the key's events that were stored before the call. Their positions are not used again.
	Delete(ctx context.Context, stream, key string) (Deleted, error)
}

// Deleted is the result of a [Deleter].
type Deleted struct {
	// UpTo is a position of the stream. All events of the key up to that position were deleted, and no later one.
	UpTo   uint64
	Events int
}

// deletionService is the part of a silo's wire.EventService that concerns deletions.
type deletionService interface {
	Deleter
	// WatchDeletions calls f for each deletion in the key or the partition that q selects. f must not block.
	WatchDeletions(q wire.EventQuery, f func(key string, upTo uint64)) (cancel func())
}

// fullSuffix ends the key of the ledger record that has a partition's full progress, including the keys that were
// evicted from the window (tracker.go): see the type progress.
const fullSuffix = "/behind"

// WithoutDeleted is for silos, which use it to erase a topic's key from the ledger. recordID and value are the ID and the value of a
// record of wire.EventNotes. If that is a progress record that lists the key as having undelivered events, all at or before
// upTo, WithoutDeleted returns the record without the key. Otherwise it returns value.
func WithoutDeleted(recordID wire.ID, value []byte, topic wire.ID, upTo uint64) []byte {
	var r progressRecord
	if !strings.HasSuffix(recordID.Key(), fmt.Sprintf("/%s/%d%s", topic.Kind(), Part(topic.Key()), fullSuffix)) || consumeProgressRecord(value, &r) != nil {
		return value
	}

	// row.second is the position of the key's last undelivered event. The key stays if that event is later than the deleted ones.
	index := slices.IndexFunc(r.evicted, func(r row) bool { return string(r.key) == topic.Key() && r.second <= upTo })
	if index < 0 {
		return value
	}

	r.evicted = slices.Delete(r.evicted, index, index+1)
	return putProgressRecord(nil, &r)
}
