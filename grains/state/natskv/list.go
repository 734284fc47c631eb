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

// This file lists the fields of a kind for state.Lister, while grains go on saving. Silos list to finish migrations and
// moves, so no stored field may be missed.

// listMark ends the key that a list of a kind writes. It is no record of a grain.
const listMark = ".list"

var errListEnded = errors.New("the server has ended a list")

// list calls each for the records of a kind, in the order of their revisions. A record that is written meanwhile moves to
// the bucket's end and leaves a gap, so the bucket's own listing misses some. list therefore writes a mark, reads the kind
// up to that mark, and then reads all keys that follow. It writes further marks until it has read from one mark to the next
// without a gap. It has then seen each record that existed when the last mark was written.
func (p provider) list(ctx context.Context, kind string, each func(state.Entry) bool) error {
	goOn := func(e jetstream.KeyValueEntry) bool {
		entry, ok := entryOf(kind, e.Key())
		return !ok || e.Operation() == jetstream.KeyValuePurge || each(entry)
	}

	mark, err := p.mark(ctx, kind)
	if err != nil {
		return err
	}

	for e, err := range p.watch(ctx, part(kind)+".>", 1) {
		if err != nil || !goOn(e) {
			return err
		}
		if e.Revision() >= mark {
			break
		}
	}

	last := mark
	gap := false
	mark, err = p.mark(ctx, kind)
	if err != nil {
		return err
	}

	for e, err := range p.watch(ctx, ">", last+1) {
		if err != nil || !goOn(e) {
			return err
		}

		last, gap = e.Revision(), gap || e.Revision() != last+1
		if last < mark {
			continue
		}
		if !gap {
			break
		}

		mark, err = p.mark(ctx, kind)
		if err != nil {
			return err
		}

		gap = false
	}

	return nil
}

// mark writes a mark of a list, and returns its revision. One that is written twice only leaves a gap.
func (p provider) mark(ctx context.Context, kind string) (revision uint64, err error) {
	q, end := newRequests(ctx)
	defer end()

	err = q.send(func(ctx context.Context) (err error) {
		revision, err = p.kv.Put(ctx, part(kind)+listMark, nil)
		return err
	})

	return revision, err
}

// watch yields the entries of some keys from a revision on, without their values. It ends only with an error.
func (p provider) watch(ctx context.Context, keys string, from uint64) iter.Seq2[jetstream.KeyValueEntry, error] {
	return func(yield func(jetstream.KeyValueEntry, error) bool) {
		w, err := p.kv.Watch(ctx, keys, jetstream.MetaOnly(), jetstream.IncludeHistory(), jetstream.ResumeFromRevision(from))
		if err != nil {
			yield(nil, err)
			return
		}
		defer stop(w)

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

func stop(w jetstream.KeyWatcher) {
	_ = w.Stop()
	go func() { // it ends with the watcher, which may wait to hand over an entry
		for range w.Updates() {
		}
	}()
}

// entryOf parses a key that the function key has made. ok is false for other kinds, and for keys of slots and marks.
func entryOf(kind, key string) (_ state.Entry, ok bool) {
	parts := strings.Split(key, ".")
	if len(parts) != 3 || parts[0] != part(kind) {
		return state.Entry{}, false
	}

	name, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(parts[1], "k"))
	number, wrong := strconv.ParseUint(parts[2], 10, 32)
	return state.Entry{Grain: wire.NewID(kind, string(name)), Field: uint32(number)}, err == nil && wrong == nil
}
