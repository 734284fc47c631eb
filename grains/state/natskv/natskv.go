package natskv

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/state"
)

// This file implements loads and saves. Each field is one key of the bucket, and each write is a compare-and-swap on the key's
// revision. That also provides fencing: see record. A read may come from a lagging replica, and the reply to a write may be lost.
// So both load and save loop until a write succeeds, or until what they read explains why it cannot. slots.go removes records
// that have no value.

// provider keeps states in a bucket, over one connection.
type provider struct {
	kv        jetstream.KeyValue
	cachedTTL *markerTTLCache
}

// markerTTLCache holds the bucket's LimitMarkerTTL. It holds nil until the bucket has been queried.
type markerTTLCache = atomic.Pointer[time.Duration]

// record is what is stored under a key: the fencing token of the owner (the activation that loads and saves), and the value if
// there is one. A load writes the owner's token into each record. That changes its revision, so the save of an earlier owner
// fails. It also proves that the record is current: a read alone may come from a lagging replica.
type record struct {
	token uint64
	value []byte // nil for none
	// legacy reports whether release 0.2 wrote the record. Later releases pad the token with a zero byte, which 0.2 can read too.
	legacy bool
}

// encode writes the token as a varint with a redundant last byte of 0 (see record.legacy), then 0 for no value, or 1 and the
// value.
func (r record) encode() []byte {
	b := binary.AppendUvarint(nil, r.token)
	if len(b) < binary.MaxVarintLen64 {
		b[len(b)-1] |= 0x80
		b = append(b, 0)
	}

	if r.value == nil {
		return append(b, 0)
	}

	return append(append(b, 1), r.value...)
}

func decode(b []byte) (r record, err error) {
	token, n := binary.Uvarint(b)
	if n <= 0 || len(b) == n || b[n] > 1 {
		return r, errors.New("natskv: a record that this package has not written")
	}

	r.legacy = n == 1 || b[n-1] != 0
	r.token = token
	if b[n] == 1 {
		r.value = append([]byte{}, b[n+1:]...)
	}

	return r, nil
}

// fencedError returns the error for an owner whose token is less than a record's. The record's token may be that of the grain's
// next owner, or come from another cluster that has used the bucket. The provider cannot tell which.
func fencedError(r record, owner state.Owner) error {
	return fmt.Errorf("natskv: the record of %s has token %d, this owner has %d: if this goes on, another cluster has used the bucket: "+
		"give this one an empty bucket, or bootstrap it from a backup of the other (siloctl restore): %w", owner.Grain, r.token, owner.Token, state.ErrFenced)
}

// fieldKey returns the bucket key of a field. Names are encoded, because they may contain any bytes and bucket keys may not.
func fieldKey(owner state.Owner, f state.Field) string {
	return encodeName(owner.Grain.Kind()) + "." + encodeName(owner.Grain.Key()) + "." + strconv.FormatUint(uint64(f.Number), 10)
}

func encodeName(name string) string { return "k" + base64.RawURLEncoding.EncodeToString([]byte(name)) }

// get returns a record and its revision. The revision is 0 if there is no record.
func (p provider) get(q *requests, key string) (r record, revision uint64, err error) {
	var e jetstream.KeyValueEntry
	err = q.send(func(ctx context.Context) (err error) {
		e, err = p.kv.Get(ctx, key)
		return err
	})
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return r, 0, nil
	}
	if err != nil {
		return r, 0, err
	}

	r, err = decode(e.Value())
	return r, e.Revision(), err
}

// put writes a record if the key has the given revision. It returns false if the key has another revision. Of all requests that
// name the same revision, at most one takes effect.
func (p provider) put(q *requests, key string, r record, revision uint64) (next uint64, ok bool, err error) {
	err = q.send(func(ctx context.Context) (err error) {
		if revision == 0 { // an administrator may have deleted the key, which leaves a tombstone with a revision
			next, err = p.kv.Create(ctx, key, r.encode())
		} else {
			next, err = p.kv.Update(ctx, key, r.encode(), revision)
		}

		q.inDoubt = q.inDoubt || isTransient(err) && !undelivered(err)
		return err
	})
	if hasOtherRevision(err) {
		return 0, false, nil
	}

	return next, err == nil, err
}

func hasOtherRevision(err error) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	return ok && (api.ErrorCode == jetstream.JSErrCodeStreamWrongLastSequence || api.ErrorCode == jetstream.JSErrCodeStreamWrongLastSequenceConstant)
}

// load implements state.Provider.Load. It reads each record, and writes it back with the owner's token, until that
// compare-and-swap succeeds. It writes even if the token is the same, so that an earlier save that has failed but is still in
// flight is refused.
func (p provider) load(ctx context.Context, owner state.Owner, fields []state.Field) ([]state.Record, error) {
	q, cancel := newRequests(ctx)
	defer cancel()

	records := make([]state.Record, len(fields))
	for i, f := range fields {
		recordKey := fieldKey(owner, f)
		for attempt := 0; ; attempt++ {
			r, revision, err := p.get(q, recordKey)
			if err != nil {
				return nil, fmt.Errorf("natskv: %w", err)
			}
			if r.token > owner.Token {
				return nil, fencedError(r, owner)
			}

			// Release 0.2 relies on empty records (those without a value), so none may be purged in this slot from now on.
			if r.legacy {
				if err := p.disablePurges(*q, owner); err != nil {
					return nil, err
				}
			}

			r.token = owner.Token
			next, ok, err := p.put(q, recordKey, r, revision)
			if err != nil {
				return nil, fmt.Errorf("natskv: %w", err)
			}

			if ok {
				if r.value != nil {
					records[i] = state.Record{Version: formatVersion(next, owner), Value: r.value}
				} else if err := p.purgeEmpty(q, owner, recordKey, next); err != nil {
					return nil, err
				}

				break
			}

			if err := backOff(q.ctx, attempt); err != nil {
				return nil, err
			}
		}
	}

	return records, nil
}

// maxStaleReads is how often a rejected save reads the record again, within 0.2 seconds, while it finds no revision later than
// the one that it knows. A replica may be lagging. But the key may also have been purged, or the bucket restored.
const maxStaleReads = 20

var errOverwritten = errors.New("natskv: a save got no answer, and somebody else has changed the record since")

// save implements state.Provider.Save. It writes at the revision in r.Version. For a first save, whose field has no value yet, and
// after a rejected write, it reads the record to find out what to do: the owner may be fenced, its own write may have succeeded
// without a reply, or another writer may have changed the record.
func (p provider) save(ctx context.Context, owner state.Owner, f state.Field, r state.Record) (string, error) {
	recordKey := fieldKey(owner, f)
	expected := uint64(0)
	if r.Version != "" {
		var token uint64
		if _, err := fmt.Sscanf(r.Version, "%d.%d", &expected, &token); err != nil {
			return "", state.ErrChanged
		}
		if token > owner.Token {
			return "", fencedError(record{token: token}, owner)
		}
	}

	q, cancel := newRequests(ctx)
	defer cancel()

	finish := func(revision uint64) (string, error) {
		if r.Value == nil {
			return "", ignoreFenced(p.purgeEmpty(q, owner, recordKey, revision)) // the field is cleared even if the owner is fenced
		}
		return formatVersion(revision, owner), nil
	}

	for attempt := 0; ; attempt++ {
		ok := true // whether expected is a revision at which to write
		if expected == 0 || attempt > 0 {
			current, revision, err := p.get(q, recordKey)
			if err == nil && revision == 0 && r.Version != "" && owner.Forget { // a later owner may have purged it
				if _, err := p.fenceSlot(*q, owner, 0); err != nil {
					return "", err
				}
			}

			switch {
			case err != nil:
				return "", fmt.Errorf("natskv: %w", err)
			case current.token > owner.Token:
				return "", fencedError(current, owner)
			case q.inDoubt && revision > expected && bytes.Equal(current.encode(), record{token: owner.Token, value: r.Value}.encode()):
				return finish(revision) // only the reply was lost

			// This is a first save, and the field still has no value: find or create the empty record that the save replaces.
			case r.Version == "" && current.value == nil:
				expected, ok, err = p.reserve(*q, owner, recordKey, revision)
				if err != nil {
					return "", err
				}

			// The save may have taken effect before the other write. ErrChanged would be wrong, because it promises that nothing
			// was changed.
			case q.inDoubt && revision > expected:
				return "", errOverwritten
			case q.inDoubt: // the replica is lagging, or the first request is still in flight

			// Another writer has changed the record, or the expected revision never reappears. If no case applies, the read was
			// stale.
			case r.Version == "" || revision > expected || attempt > maxStaleReads:
				return "", state.ErrChanged
			}
		}

		if ok {
			switch next, ok, err := p.put(q, recordKey, record{token: owner.Token, value: r.Value}, expected); {
			case err != nil:
				return "", fmt.Errorf("natskv: %w", err)
			case ok:
				return finish(next)
			}
		}

		if err := backOff(q.ctx, attempt); err != nil { // then read again, because the last read may have been stale
			return "", err
		}
	}
}

// formatVersion builds a state.Record's Version from a revision and the owner's token.
func formatVersion(revision uint64, owner state.Owner) string {
	return fmt.Sprintf("%d.%d", revision, owner.Token)
}

// backOff waits before the next attempt. The delay grows linearly, up to 50 ms.
func backOff(ctx context.Context, attempt int) error {
	if !backoff.Sleep(ctx, min(time.Duration(attempt)*time.Millisecond, 50*time.Millisecond)) {
		return ctx.Err()
	}
	return nil
}
