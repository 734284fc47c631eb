package natskv

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file fences fields that have no record. In a bucket whose markers expire, a record without a value is purged, so that
// no key of the grain stays. Its fencing token first goes to a record of the grain's slot. A first save then takes three
// steps: it makes an empty record, checks the slot's token, and replaces the empty record by its revision. So either a later
// owner has changed that revision, or the save finds that owner's token in the slot. No write with a value expects a missing
// key, because a key can become missing again while such a write is on its way.
//
// The release 2d1121a checks no slot, and a suspended process of it may wake at any time. It saves only grains that it has
// loaded as their owner, but also new segments of their journals. So a slot keeps all its records once a load has found one
// of that release. A flag for each grain would not do: a replica that is behind could hide it.

// markerTTL returns how long the marker of a purged key stays, and 0 if that is for ever. It asks once for each connection.
func (p provider) markerTTL(q *requests) (time.Duration, error) {
	if p.markers.Load() == nil {
		if err := q.send(func(ctx context.Context) error {
			status, err := p.kv.Status(ctx)
			if err == nil {
				p.markers.Store(new(status.LimitMarkerTTL()))
			}
			return err
		}); err != nil {
			return 0, fmt.Errorf("natskv: %w", err)
		}
	}

	return *p.markers.Load(), nil
}

// raise makes sure that the record of the owner's slot has at least the token of least, a value if least has one, and a
// revision greater than after. It writes the record unless that is so already, and returns it. The bound on the revision
// rules out an older record from a replica that is behind.
func (p provider) raise(q requests, by state.Owner, least record, after uint64) (record, error) {
	at := part(by.Grain.Kind()) + ".slot" + strconv.Itoa(by.Slot)
	for tries := 0; ; tries++ {
		r, revision, err := p.get(&q, at)
		done := r.token >= least.token && revision > after
		r.token = max(r.token, least.token)

		if r.value == nil && least.value != nil {
			r.value = least.value
			done = false
		}

		if err == nil && !done {
			_, done, err = p.put(&q, at, r, revision)
		}
		if err == nil && !done {
			err = pause(q.ctx, tries)
		}

		if err != nil {
			return r, fmt.Errorf("natskv: %w", err)
		}
		if done {
			return r, nil
		}
	}
}

// keep gives the slot's record a value, which ends the purges in that slot for good.
func (p provider) keep(q requests, by state.Owner) error {
	_, err := p.raise(q, by, record{value: []byte("keeps")}, 0)
	return err
}

// claim raises the slot's token to the owner's, at a revision greater than after. It fails with state.ErrFenced if the slot
// has a greater token. In both cases it says whether the slot keeps its empty records.
func (p provider) claim(q requests, by state.Owner, after uint64) (keeps bool, _ error) {
	r, err := p.raise(q, by, record{token: by.Token}, after)
	if err == nil && r.token > by.Token {
		err = fenced(r, by)
	}
	return r.value != nil, err
}

// reserve makes the first two steps of a first save. empty is the revision of the empty record at the key at, 0 if there is
// none. It returns the revision to replace, and false if somebody else has made the record.
func (p provider) reserve(q requests, by state.Owner, at string, empty uint64) (_ uint64, ok bool, _ error) {
	// With Forget another silo may purge, even if this one has opened the bucket before its markers expired.
	ttl, err := p.markerTTL(&q)
	if err != nil || ttl == 0 && !by.Forget {
		return empty, true, err
	}

	if empty == 0 {
		empty, ok, err = p.put(&q, at, record{token: by.Token}, 0)
		if err != nil {
			return 0, false, fmt.Errorf("natskv: %w", err)
		} else if !ok {
			return 0, false, nil
		}
	}

	_, err = p.claim(q, by, empty)
	if isFenced(err) {
		_ = p.forget(&q, by, at, empty) // or else the grain's next load does
	}

	return empty, true, err
}

// forget purges a record without a value, if it still has that revision. It first puts the owner's token into the slot,
// which fences in place of the record. It purges nothing if markers never expire, or if the slot keeps its records. An owner
// that turns out to be fenced purges too, and gets that error afterwards.
func (p provider) forget(q *requests, by state.Owner, at string, revision uint64) error {
	if !by.Forget {
		return nil
	}

	ttl, err := p.markerTTL(q)
	if ttl == 0 {
		return err
	}

	keeps, refusal := p.claim(*q, by, revision)
	if keeps || refusal != nil && !isFenced(refusal) {
		return refusal
	}

	if err := q.send(func(ctx context.Context) error {
		return p.kv.Purge(ctx, at, jetstream.LastRevision(revision), jetstream.PurgeTTL(ttl))
	}); err != nil && !hasOtherRevision(err) {
		return fmt.Errorf("natskv: %w", err)
	}

	return refusal
}

// Fence implements state.Fencer.
func (b *bucket) Fence(ctx context.Context, kind string, tokens map[int]uint64) error {
	const atOnce = 32
	return b.useAgain(ctx, func(p *provider) error {
		q, end := newRequests(ctx)
		defer end()

		if ttl, err := (provider{p.kv, new(markers)}).markerTTL(q); ttl == 0 { // as of now
			return err
		}

		var all errgroup.Group
		all.SetLimit(atOnce)

		for slot, token := range tokens {
			all.Go(func() error {
				_, err := p.raise(*q, state.Owner{Grain: wire.NewID(kind, ""), Slot: slot}, record{token: token}, 0)
				return err
			})
		}

		return all.Wait()
	})
}

func isFenced(err error) bool { return errors.Is(err, state.ErrFenced) }

func unlessFenced(err error) error {
	if isFenced(err) {
		return nil
	}
	return err
}
