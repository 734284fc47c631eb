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

// In a bucket whose markers expire, a record without a value is purged. Its token goes to a record of its slot first. A first
// save then takes three steps: it makes an empty record, checks the slot, and replaces that revision. So a later owner has
// changed the revision, or the save finds its token. No request with a value expects a missing key, which could come back.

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

// claim returns when the record of a slot has had the owner's token at a revision after one, or fails with state.ErrFenced.
func (p provider) claim(q requests, by state.Owner, after uint64) error {
	at := part(by.Grain.Kind()) + ".slot" + strconv.Itoa(by.Slot)
	for tries := 0; ; tries++ {
		r, revision, err := p.get(&q, at)
		done := r.token == by.Token && revision > after
		if r.token > by.Token {
			return fenced(r, by)
		}
		if err == nil && !done {
			_, done, err = p.put(&q, at, record{token: by.Token}, revision)
		}
		if err == nil && !done {
			err = pause(q.ctx, tries)
		}
		if err != nil {
			return fmt.Errorf("natskv: %w", err)
		}
		if done {
			return nil
		}
	}
}

// reserve makes the first two steps of a first save. Empty is the revision of the record, 0 if there is none. It returns the
// revision to replace, and false if somebody else has made the record.
func (p provider) reserve(q requests, by state.Owner, at string, empty uint64) (_ uint64, ok bool, _ error) {
	// With Forget another silo may purge, even if this one has opened the bucket before its markers expired.
	ttl, err := p.markerTTL(&q)
	if err != nil || ttl == 0 && !by.Forget {
		return empty, true, err
	}
	if empty == 0 {
		if empty, ok, err = p.put(&q, at, record{token: by.Token}, 0); err != nil {
			return 0, false, fmt.Errorf("natskv: %w", err)
		} else if !ok {
			return 0, false, nil
		}
	}
	if err = p.claim(q, by, empty); isFenced(err) {
		_ = p.forget(&q, by, at, empty) // or else the grain's next load does
	}
	return empty, true, err
}

// forget purges a record without a value, if it still has that revision. It does so too if it finds that the owner is fenced.
func (p provider) forget(q *requests, by state.Owner, at string, revision uint64) error {
	if !by.Forget {
		return nil
	}
	ttl, err := p.markerTTL(q)
	if ttl == 0 {
		return err
	}
	refusal := p.claim(*q, by, 0)
	if refusal != nil && !isFenced(refusal) {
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
				return unlessFenced(p.claim(*q, state.Owner{Grain: wire.NewID(kind, ""), Slot: slot, Token: token}, 0))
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
