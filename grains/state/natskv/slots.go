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

// This file fences fields that have no record. In a bucket whose markers (the tombstones of purged keys) expire, a record without
// a value is purged, so that no key of the grain remains. Its fencing token is first copied to the record of the grain's slot. The
// first save of a value then takes three steps: it creates an empty record, checks the slot's token, and replaces the empty record
// by a compare-and-swap on its revision. So either a later owner (activation) of the grain has changed that revision, or the save
// finds that owner's token in the slot. No write with a value is conditional on a missing key, because a key can become missing
// again while such a write is in flight.
//
// Release 0.2 does not check slots, and a suspended 0.2 process may wake at any time. It saves only grains that it has loaded as
// their owner, but that includes new segments of their journals. So a slot keeps all its records once a load has found a record
// written by 0.2. A flag per grain would not be enough: a lagging replica could hide it.

// markerTTL returns how long the marker of a purged key is kept, or 0 if it is kept forever. It queries the bucket once per
// connection.
func (p provider) markerTTL(q *requests) (time.Duration, error) {
	if p.cachedTTL.Load() == nil {
		if err := q.send(func(ctx context.Context) error {
			status, err := p.kv.Status(ctx)
			if err == nil {
				p.cachedTTL.Store(new(status.LimitMarkerTTL()))
			}
			return err
		}); err != nil {
			return 0, fmt.Errorf("natskv: %w", err)
		}
	}

	return *p.cachedTTL.Load(), nil
}

// raiseSlot ensures that the record of the owner's slot has at least the token of minimum, a value if minimum has one, and a
// revision greater than after. It writes the record unless it already meets these conditions, and returns it. The bound on the
// revision rules out a stale record from a lagging replica.
func (p provider) raiseSlot(q requests, owner state.Owner, minimum record, after uint64) (record, error) {
	slotKey := encodeName(owner.Grain.Kind()) + ".slot" + strconv.Itoa(owner.Slot)
	for attempt := 0; ; attempt++ {
		r, revision, err := p.get(&q, slotKey)
		done := r.token >= minimum.token && revision > after
		r.token = max(r.token, minimum.token)

		if r.value == nil && minimum.value != nil {
			r.value = minimum.value
			done = false
		}

		if err == nil && !done {
			_, done, err = p.put(&q, slotKey, r, revision)
		}
		if err == nil && !done {
			err = backOff(q.ctx, attempt)
		}

		if err != nil {
			return r, fmt.Errorf("natskv: %w", err)
		}
		if done {
			return r, nil
		}
	}
}

// disablePurges gives the slot's record a value, which permanently stops purges in that slot.
func (p provider) disablePurges(q requests, owner state.Owner) error {
	_, err := p.raiseSlot(q, owner, record{value: []byte("keeps")}, 0)
	return err
}

// fenceSlot raises the slot's token to the owner's, at a revision greater than after. It fails with state.ErrFenced if the slot
// has a greater token. In both cases it reports whether the slot keeps its empty records.
func (p provider) fenceSlot(q requests, owner state.Owner, after uint64) (keepsEmpty bool, _ error) {
	r, err := p.raiseSlot(q, owner, record{token: owner.Token}, after)
	if err == nil && r.token > owner.Token {
		err = fencedError(r, owner)
	}
	return r.value != nil, err
}

// reserve performs the first two steps of a first save. emptyRevision is the revision of the empty record at recordKey, or 0 if
// there is none. It returns the revision to replace, and false if another writer has created the record.
func (p provider) reserve(q requests, owner state.Owner, recordKey string, emptyRevision uint64) (_ uint64, ok bool, _ error) {
	// With owner.Forget, another silo may purge records, even if this silo opened the bucket before marker expiry was enabled.
	ttl, err := p.markerTTL(&q)
	if err != nil || ttl == 0 && !owner.Forget {
		return emptyRevision, true, err
	}

	if emptyRevision == 0 {
		emptyRevision, ok, err = p.put(&q, recordKey, record{token: owner.Token}, 0)
		if err != nil {
			return 0, false, fmt.Errorf("natskv: %w", err)
		} else if !ok {
			return 0, false, nil
		}
	}

	_, err = p.fenceSlot(q, owner, emptyRevision)
	if isFenced(err) {
		_ = p.purgeEmpty(&q, owner, recordKey, emptyRevision) // if this fails, the grain's next load purges the record
	}

	return emptyRevision, true, err
}

// purgeEmpty purges a record without a value, if it still has the given revision. It first writes the owner's token into the slot,
// which takes over the fencing from the record. It purges nothing if markers never expire, or if the slot keeps its records. An
// owner that turns out to be fenced purges too, and gets that error afterwards.
func (p provider) purgeEmpty(q *requests, owner state.Owner, recordKey string, revision uint64) error {
	if !owner.Forget {
		return nil
	}

	ttl, err := p.markerTTL(q)
	if ttl == 0 {
		return err
	}

	keepsEmpty, fenceErr := p.fenceSlot(*q, owner, revision)
	if keepsEmpty || fenceErr != nil && !isFenced(fenceErr) {
		return fenceErr
	}

	if err := q.send(func(ctx context.Context) error {
		return p.kv.Purge(ctx, recordKey, jetstream.LastRevision(revision), jetstream.PurgeTTL(ttl))
	}); err != nil && !hasOtherRevision(err) {
		return fmt.Errorf("natskv: %w", err)
	}

	return fenceErr
}

// Fence implements state.Fencer.
func (b *bucket) Fence(ctx context.Context, kind string, tokens map[int]uint64) error {
	const concurrency = 32
	return b.withReconnect(ctx, func(p *provider) error {
		q, cancel := newRequests(ctx)
		defer cancel()

		if ttl, err := (provider{p.kv, new(markerTTLCache)}).markerTTL(q); ttl == 0 { // bypass the cache, to get the current setting
			return err
		}

		var group errgroup.Group
		group.SetLimit(concurrency)

		for slot, token := range tokens {
			group.Go(func() error {
				_, err := p.raiseSlot(*q, state.Owner{Grain: wire.NewID(kind, ""), Slot: slot}, record{token: token}, 0)
				return err
			})
		}

		return group.Wait()
	})
}

func isFenced(err error) bool { return errors.Is(err, state.ErrFenced) }

func ignoreFenced(err error) error {
	if isFenced(err) {
		return nil
	}
	return err
}
