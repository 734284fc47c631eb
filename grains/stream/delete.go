package stream

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Delete deletes the events that were published for the key before the call, and their dead letters. It first waits for the
// events of committed blocks. When it has returned, subscribers give up those that they have read, but a try that is on its way
// goes on. A loop over [Topic.Events] may still yield what it has read ahead. The key can be used again.
//
// Only grains and silos may delete, and not inside an atomic block. Delete asks every silo. It tries until ctx ends, or for 30
// seconds if ctx has no end. After an error a part may be done: call it again.
//
// Errors: txn.ErrUnsupported on a client, in a block, while a silo runs a release that cannot delete, or if the log of
// Config.Streams is no [Deleter].
//
// Delete waits, and may run out of time, in these cases:
//
//   - A silo has died, and is not removed yet.
//   - Events of committed blocks are not published yet. That takes five seconds if the deleting grain keeps one.
//   - A grain keeps an unpublished event of the key, and no silo hosts its kind. The error names the kind.
//   - So many grains keep unpublished events of the stream that a silo cannot read them in nine seconds.
//   - A backup has yet to copy the events of natsserver. One that was abandoned counts for two more minutes.
//
// After Delete has returned:
//
//   - The events are in no later backup. The ledger refuses a dead letter that is still on its way from a removed silo.
//   - A second later, the progress of subscribed methods no longer names the key. siloctl erase also cleans the
//     progress of methods that were removed. It takes the stream's name, or stream:NAME if another kind has that name
//     too.
//   - A name of PublishOnce still counts for the rest of its two minutes, unless NATS restarts.
//
// Readers do not take a deletion for an expiry, even if it is interrupted. With NATS, a stream remembers the 1,024
// longest gaps that deletions have left between its events. One deletion notes up to 65,536 events, as far as NATS
// lists them within five seconds. A reader that meets a gap beyond these limits gets [ErrExpired], whose text says that
// the events may have been deleted.
//
// The bytes of the events may stay on disks. The key stays with them, with %2C for a comma and the like:
//
//   - in a file of events in NATS, until NATS compacts it or all its events are gone;
//   - in the Raft log of a stream on several servers, until NATS has taken a snapshot and dropped that file of the log;
//   - in a directory N.aside-… of natsserver, until you remove it;
//   - in the ledger's tables, if a grain has published the event in a block, until newer data replace them or you erase
//     that grain.
func (t Topic[E]) Delete(ctx context.Context) error {
	if _, err := t.codec(); err != nil {
		return err
	}

	silo, ok := wire.EventsOf(t.engine).(deleting)
	switch {
	case !ok:
		return fmt.Errorf("stream %s: only a grain or a running silo can delete events. Call a grain that does it: %w", t, wire.ErrUnsupported)
	case wire.BlockOf(ctx) != nil:
		return fmt.Errorf("stream %s: an atomic block cannot delete events. Have it call a durable method that does it: %w", t, wire.ErrUnsupported)
	}

	ctx, cancel := bounded(ctx)
	defer cancel()

	id := t.ref.GrainID()
	if _, err := silo.Delete(ctx, id.Kind(), id.Key()); err != nil {
		return fmt.Errorf("delete the events of %s: %w", t, err)
	}

	return nil
}

// Deleter is for providers. It is a log of events that can delete those of a key.
type Deleter interface {
	// Delete deletes at least those that were stored before the call. Their positions are not used again.
	Delete(ctx context.Context, stream, key string) (Deleted, error)
}

// Deleted is what a [Deleter] has done.
type Deleted struct {
	// UpTo is a position of the stream. The key has lost all its events up to there, and no later one.
	UpTo   uint64
	Events int
}

// deleting is the part of a silo's wire.EventService that concerns deletions.
type deleting interface {
	Deleter
	// WatchDeletions calls f for each deletion in the key or the part that q selects. f must not wait.
	WatchDeletions(q wire.EventQuery, f func(key string, upTo uint64)) (cancel func())
}

// behindSuffix ends the key of a part's full record of progress: see progress.
const behindSuffix = "/behind"

// WithoutDeleted is for silos, which erase a topic's key from the ledger. note and value are a record of wire.EventNotes. If
// that is a record of progress in which the key is behind, with events only up to upTo, it returns the record without the
// key. Otherwise it returns value.
func WithoutDeleted(note wire.ID, value []byte, topic wire.ID, upTo uint64) []byte {
	var r progressRecord
	if !strings.HasSuffix(note.Key(), fmt.Sprintf("/%s/%d%s", topic.Kind(), Part(topic.Key()), behindSuffix)) || takeProgressRecord(value, &r) != nil {
		return value
	}

	// second is the position of the key's last undelivered event. The key stays if it has a later one than the deletion has
	// taken.
	at := slices.IndexFunc(r.behind, func(r row) bool { return string(r.key) == topic.Key() && r.second <= upTo })
	if at < 0 {
		return value
	}

	r.behind = slices.Delete(r.behind, at, at+1)
	return putProgressRecord(nil, &r)
}
