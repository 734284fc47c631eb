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

// listMark ends the key that a list of a kind writes. It is no record of a grain.
const listMark = ".list"

var errListEnded = errors.New("the server has ended a list")

// list reads the bucket in the order of its revisions. A record that is written meanwhile moves to the end, so the bucket's
// own lists miss some. This one reads the kind up to a mark, and then all that follows. It writes further marks, until it has
// got from one to the next without a gap. When the last was written, each record had a revision that it has read.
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
	last, gap := mark, false
	if mark, err = p.mark(ctx, kind); err != nil {
		return err
	}
	for e, err := range p.watch(ctx, ">", last+1) {
		if err != nil || !goOn(e) {
			return err
		}
		if last, gap = e.Revision(), gap || e.Revision() != last+1; last < mark {
			continue
		}
		if !gap {
			break
		}
		if mark, err = p.mark(ctx, kind); err != nil {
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

// entryOf reads what key has made.
func entryOf(kind, key string) (_ state.Entry, ok bool) {
	parts := strings.Split(key, ".")
	if len(parts) != 3 || parts[0] != part(kind) {
		return state.Entry{}, false
	}
	name, err := base64.RawURLEncoding.DecodeString(strings.TrimPrefix(parts[1], "k"))
	number, wrong := strconv.ParseUint(parts[2], 10, 32)
	return state.Entry{Grain: wire.NewID(kind, string(name)), Field: uint32(number)}, err == nil && wrong == nil
}
