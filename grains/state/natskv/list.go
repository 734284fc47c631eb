package natskv

import (
	"context"
	"encoding/base64"
	"errors"
	"iter"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file lists the fields of a kind for state.Lister, while grains continue to save. Silos list to finish migrations and
// moves, so no stored field may be missed.

// sentinelSuffix ends the key of the sentinel that a listing of a kind writes. That key is not a record of a grain.
const sentinelSuffix = ".list"

var errListEnded = errors.New("the server has ended a list")

// list calls visit for the records of a kind, in the order of their revisions. A record that is written meanwhile moves to the
// bucket's end and leaves a gap, so the bucket's own listing misses some records. list therefore writes a sentinel, reads the
// kind up to that sentinel, and then reads all keys that follow. It writes further sentinels until it has read from one sentinel
// to the next without a gap. It has then seen each record that existed when the last sentinel was written.
func (p provider) list(ctx context.Context, kind string, visit func(state.Entry) bool) error {
	handle := func(e jetstream.KeyValueEntry) bool {
		entry, ok := entryOf(kind, e.Key())
		return !ok || e.Operation() == jetstream.KeyValuePurge || visit(entry)
	}

	sentinel, err := p.writeSentinel(ctx, kind)
	if err != nil {
		return err
	}

	for e, err := range p.watch(ctx, encodeName(kind)+".>", 1) {
		if err != nil || !handle(e) {
			return err
		}
		if e.Revision() >= sentinel {
			break
		}
	}

	last := sentinel
	gap := false
	sentinel, err = p.writeSentinel(ctx, kind)
	if err != nil {
		return err
	}

	for e, err := range p.watch(ctx, ">", last+1) {
		if err != nil || !handle(e) {
			return err
		}

		last, gap = e.Revision(), gap || e.Revision() != last+1
		if last < sentinel {
			continue
		}
		if !gap {
			break
		}

		sentinel, err = p.writeSentinel(ctx, kind)
		if err != nil {
			return err
		}

		gap = false
	}

	return nil
}

// writeSentinel writes the sentinel of a listing, and returns its revision. If a retry writes it twice, that only leaves a gap.
func (p provider) writeSentinel(ctx context.Context, kind string) (revision uint64, err error) {
	q, cancel := newRequests(ctx)
	defer cancel()

	err = q.send(func(ctx context.Context) (err error) {
		revision, err = p.kv.Put(ctx, encodeName(kind)+sentinelSuffix, nil)
		return err
	})

	return revision, err
}

// watch yields the entries of the matching keys, starting at a revision, without their values. It ends only with an error.
func (p provider) watch(ctx context.Context, keys string, from uint64) iter.Seq2[jetstream.KeyValueEntry, error] {
	return func(yield func(jetstream.KeyValueEntry, error) bool) {
		w, err := p.kv.Watch(ctx, keys, jetstream.MetaOnly(), jetstream.IncludeHistory(), jetstream.ResumeFromRevision(from))
		if err != nil {
			yield(nil, err)
			return
		}
		defer stopWatcher(w)

		for {
			select {
			case <-ctx.Done():
				yield(nil, ctx.Err())
				return
			case e, open := <-w.Updates():
				if !open {
					yield(nil, errListEnded)
					return
				}

				if e != nil && !yield(e, nil) {
					return
				}
			}
		}
	}
}

func stopWatcher(w jetstream.KeyWatcher) {
	_ = w.Stop()
	go func() { // drain the channel until the watcher ends, because the watcher may be blocked sending an entry
		for range w.Updates() {
		}
	}()
}

// entryOf parses a key that fieldKey has produced. ok is false for other kinds, and for the keys of slots and sentinels.
func entryOf(kind, key string) (_ state.Entry, ok bool) {
	parts := strings.Split(key, ".")
	if len(parts) != 3 || parts[0] != encodeName(kind) {
		return state.Entry{}, false
	}

	name, nameErr := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(parts[1], "k"))
	number, numberErr := strconv.ParseUint(parts[2], 10, 32)
	return state.Entry{Grain: wire.NewID(kind, string(name)), Field: uint32(number)}, nameErr == nil && numberErr == nil
}
