package undeclared

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// HandOver transfers each undeclared variable of a leaving silo to the first active silo in the variable's order of preferred
// replicas (view.Table.Replicas), since all of its replicas may be leaving too. It does the same for the variables that only this
// silo's build still declares. A variable is undeclared if this silo's build lacks it. It is sent as fragments, which are its
// stored states and deltas. HandOver retries until ctx ends.
func (s *Offers) HandOver(ctx context.Context) error {
	for delay := minBackoff; ; delay = backoff.Next(delay, maxBackoff) {
		err := s.offerToActiveSilos(ctx)
		if err == nil || !backoff.Sleep(ctx, delay) {
			return err
		}
	}
}

// pendingOffer holds the fragments that have been collected for one silo.
type pendingOffer struct {
	records []backup.Record
	size    int
}

func (s *Offers) offerToActiveSilos(ctx context.Context) error {
	table := s.Self.Views.Current()
	isReceiver := func(m view.Member) bool { return m.State == view.Active && m.ID != s.Self.ID }
	if table == nil || !slices.ContainsFunc(table.Keepers(), isReceiver) { // Keepers are the members that store variables
		return nil // the whole cluster is stopping
	}

	pending := map[view.SiloID]pendingOffer{}
	add := func(id wire.ID, fragment []byte) error {
		order := table.Replicas(id, wire.Everywhere)
		first := slices.IndexFunc(order, isReceiver)
		if first < 0 {
			return fmt.Errorf("no silo that could take %s is up", id)
		}

		dest := order[first].ID
		batch := pending[dest]
		batch.records = append(batch.records, backup.Record{ID: id, State: bytes.Clone(fragment)})
		batch.size += len(id.Kind()) + len(id.Key()) + len(fragment)
		if batch.size < maxOfferBytes {
			pending[dest] = batch
			return ctx.Err()
		}

		delete(pending, dest)

		return s.offer(ctx, dest, batch.records)
	}

	// Dropped visits the variables that this build declares, but no active silo does.
	err := errors.Join(s.Variables.Undeclared(add), s.Variables.Dropped(maxOfferBytes, add))
	for dest, batch := range pending {
		err = errors.Join(err, s.offer(ctx, dest, batch.records))
	}

	return err
}
