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

// This file loads and saves. Each field is one key of the bucket, and each write is a compare-and-swap on the key's
// revision. That also fences: see record. A read may come from a replica that is behind, and a write may lose its answer. So
// both load and save loop until a write succeeds, or what they read explains why it cannot. slots.go removes records that
// have no value.

// provider keeps states in a bucket, over one connection.
type provider struct {
	kv      jetstream.KeyValue
	markers *markers
}

// markers is the bucket's LimitMarkerTTL, nil until it was asked.
type markers = atomic.Pointer[time.Duration]

// record is what is stored under a key: the token of the owner, and the value if there is one. A load writes the owner's
// token into each record. That changes its revision, so the save of an earlier owner fails. It also proves that the record
// is current: a bucket may be read at a replica that is behind.
type record struct {
	token uint64
	value []byte // nil for none
	// early says that the release 2d1121a has written it. Later ones pad the token with a zero, which that release reads too.
	early bool
}

// encode writes the token as a varint with a needless last byte of 0 (see early), then 0 for no value, or 1 and the value.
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

	r.early = n == 1 || b[n-1] != 0
	r.token = token
	if b[n] == 1 {
		r.value = append([]byte{}, b[n+1:]...)
	}

	return r, nil
}

// fenced is the error of an owner whose token is less than a record's. The record's token may be that of the grain's next
// owner, or come from another cluster that has used the bucket. The provider cannot tell which.
func fenced(r record, by state.Owner) error {
	return fmt.Errorf("natskv: the record of %s has token %d, this owner has %d: if this goes on, another cluster has used the bucket: "+
		"give this one an empty bucket, or found it from a backup of the other (siloctl restore): %w", by.Grain, r.token, by.Token, state.ErrFenced)
}

// key is where a field is. Names may have any bytes, and keys of buckets only some.
func key(by state.Owner, f state.Field) string {
	return part(by.Grain.Kind()) + "." + part(by.Grain.Key()) + "." + strconv.FormatUint(uint64(f.Number), 10)
}

func part(name string) string { return "k" + base64.RawURLEncoding.EncodeToString([]byte(name)) }

// get returns a record and its revision, 0 where there is none.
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

// put writes a record if it has that revision. It returns false where it has another. Of all requests that name one revision,
// at most one has an effect.
func (p provider) put(q *requests, key string, r record, revision uint64) (next uint64, ok bool, err error) {
	err = q.send(func(ctx context.Context) (err error) {
		if revision == 0 { // an administrator may have deleted the key, which leaves a marker with a revision
			next, err = p.kv.Create(ctx, key, r.encode())
		} else {
			next, err = p.kv.Update(ctx, key, r.encode(), revision)
		}

		q.unsure = q.unsure || isTransient(err) && !undelivered(err)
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

// load is state.Provider.Load. It reads each record, and writes it back with the owner's token, until that compare-and-swap
// succeeds. It writes even if the token is the same, so that a save that has failed before and is still on its way is
// refused.
func (p provider) load(ctx context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	q, end := newRequests(ctx)
	defer end()

	all := make([]state.Record, len(fields))
	for i, f := range fields {
		at := key(by, f)
		for tries := 0; ; tries++ {
			r, revision, err := p.get(q, at)
			if err != nil {
				return nil, fmt.Errorf("natskv: %w", err)
			}
			if r.token > by.Token {
				return nil, fenced(r, by)
			}

			// That release relies on empty records, so the slot must purge none from now on.
			if r.early {
				if err := p.keep(*q, by); err != nil {
					return nil, err
				}
			}

			r.token = by.Token
			next, ok, err := p.put(q, at, r, revision)
			if err != nil {
				return nil, fmt.Errorf("natskv: %w", err)
			}

			if ok {
				if r.value != nil {
					all[i] = state.Record{Version: version(next, by), Value: r.value}
				} else if err := p.forget(q, by, at, next); err != nil {
					return nil, err
				}

				break
			}

			if err := pause(q.ctx, tries); err != nil {
				return nil, err
			}
		}
	}

	return all, nil
}

// staleReads is how often a save that was refused asks again, within 0.2 seconds, while it reads no later revision than it
// knows. A replica may be behind. But the key may also have been purged, or the bucket restored.
const staleReads = 20

var errOverwritten = errors.New("natskv: a save got no answer, and somebody else has changed the record since")

// save is state.Provider.Save. It writes at the revision in r.Version. For a first save, and after a refused write, it reads
// the record to find out what to do: the owner may be fenced, its own write may have succeeded without an answer, or
// somebody else may have changed the record.
func (p provider) save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	at := key(by, f)
	known := uint64(0)
	if r.Version != "" {
		var token uint64
		if _, err := fmt.Sscanf(r.Version, "%d.%d", &known, &token); err != nil {
			return "", state.ErrChanged
		}
		if token > by.Token {
			return "", fenced(record{token: token}, by)
		}
	}

	q, end := newRequests(ctx)
	defer end()

	saved := func(revision uint64) (string, error) {
		if r.Value == nil {
			return "", unlessFenced(p.forget(q, by, at, revision)) // the field is cleared all the same
		}
		return version(revision, by), nil
	}

	for tries := 0; ; tries++ {
		ok := true // known is a revision to write at
		if known == 0 || tries > 0 {
			now, revision, err := p.get(q, at)
			if err == nil && revision == 0 && r.Version != "" && by.Forget { // a later owner may have purged it
				if _, err := p.claim(*q, by, 0); err != nil {
					return "", err
				}
			}

			switch {
			case err != nil:
				return "", fmt.Errorf("natskv: %w", err)
			case now.token > by.Token:
				return "", fenced(now, by)
			case q.unsure && revision > known && bytes.Equal(now.encode(), record{token: by.Token, value: r.Value}.encode()):
				return saved(revision) // only the answer was lost
			// A first save, and still no value: find or make the empty record that it replaces.
			case r.Version == "" && now.value == nil:
				known, ok, err = p.reserve(*q, by, at, revision)
				if err != nil {
					return "", err
				}
			// The save may have had its effect before that other write, so ErrChanged, which promises none, would be wrong.
			case q.unsure && revision > known:
				return "", errOverwritten
			case q.unsure: // the replica is behind, or the first request is still on its way
			// Somebody else has written, or the known revision does not come back. If no case applies, the read was old.
			case r.Version == "" || revision > known || tries > staleReads:
				return "", state.ErrChanged
			}
		}

		if ok {
			switch next, ok, err := p.put(q, at, record{token: by.Token, value: r.Value}, known); {
			case err != nil:
				return "", fmt.Errorf("natskv: %w", err)
			case ok:
				return saved(next)
			}
		}

		if err := pause(q.ctx, tries); err != nil { // and look again: what was read may have been old
			return "", err
		}
	}
}

// version makes a state.Record's Version from a revision and the owner's token.
func version(revision uint64, by state.Owner) string {
	return fmt.Sprintf("%d.%d", revision, by.Token)
}

// pause waits a little longer after each try.
func pause(ctx context.Context, tries int) error {
	if !backoff.Sleep(ctx, min(time.Duration(tries)*time.Millisecond, 50*time.Millisecond)) {
		return ctx.Err()
	}
	return nil
}
