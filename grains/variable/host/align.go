package host

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Align synchronises the replicas of one variable while its caller waits. Package dataflow calls it for triggers and processes.
// It has two rounds, each with all replicas that are up. First this silo fetches their changes, and then it sends each replica
// the changes that it lacks. If the membership has changed meanwhile, Align starts again, because a new replica may have copied
// an older state.

// Align fetches a variable from all replicas that are up, and sends each of them the changes that it lacks. It returns the hash
// of a state that all of them have logged. A later read therefore sees that state or a newer one, at any of these replicas and at
// the silos that later replace them. absent is a hash of the incarnations of the replicas that are down, or 0 if there are none.
// This silo must be a replica or a follower of the variable.
func (h *Host) Align(ctx context.Context, id wire.ID) (hash, absent uint64, err error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return 0, 0, err
	}

	for delay := firstRetryDelay; ; delay = backoff.Next(delay, maxRetryDelay) {
		t := target{h.placement.Load(), k, id}
		hash, err = h.exchange.syncReplicas(ctx, t)
		if err == nil && h.cfg.Views.Current().Number > t.placement.view.Number {
			err = errNewerView
		}

		if err == nil {
			return hash, hashDownReplicas(t.replicas()), nil
		}
		if !errors.Is(err, errNewerView) || !backoff.Sleep(ctx, delay) {
			return 0, 0, err
		}
	}
}

// errNewerView means that there may be a new replica, which has copied the others before they were synchronised.
var errNewerView = errors.New("the membership has changed meanwhile")

// hashDownReplicas hashes the incarnations of the replicas that are down. It returns 0 if all are up.
func hashDownReplicas(replicas []view.Member) (hash uint64) {
	for _, m := range replicas {
		if !m.Alive() {
			hash += xxh3.HashStringSeed(string(m.ID), m.Since)
		}
	}

	return hash
}

// syncReplicas is Align for the replicas of one view.
func (x *exchange) syncReplicas(ctx context.Context, t target) (hash uint64, err error) {
	id := t.id
	err = x.forEachLiveReplica(t, func(silo view.SiloID) error {
		ctx, cancel := context.WithTimeout(ctx, replicateTimeout)
		defer cancel()
		// At the level One a replica answers even if it has not caught up.
		_, err := x.pullFrom(ctx, t, silo, wire.One, x.table.hash(id))
		return err
	})
	if err != nil {
		return 0, err
	}

	hash = x.table.hash(id)
	if err := x.queue.awaitDurable(ctx); err != nil {
		return 0, err
	}

	return hash, x.forEachLiveReplica(t, func(silo view.SiloID) error {
		ctx, cancel := context.WithTimeout(ctx, replicateTimeout)
		defer cancel()

		if err := x.syncTo(ctx, silo, id.Kind(), []string{id.Key()}); err != nil {
			return err
		}

		// This request only asks for the number of the replica's view, which may be newer than the local view.
		answer, err := x.remote.ask(ctx, silo, request{op: opCompareHash, kind: id.Kind(), key: id.Key()}.append(nil))
		if answer.view > t.placement.view.Number {
			return errNewerView
		}

		return err
	})
}

// forEachLiveReplica calls ask concurrently for all other replicas that are up. It fails if no replica is up.
func (x *exchange) forEachLiveReplica(t target, ask func(view.SiloID) error) error {
	var replicas []view.Member
	if t.placement.view != nil {
		replicas = t.replicas()
	}

	failures := make([]error, len(replicas))
	anyUp := false
	var wg sync.WaitGroup
	for i, m := range replicas {
		anyUp = anyUp || m.Alive()
		if !m.Alive() || m.ID == x.cfg.Self {
			continue
		}

		wg.Go(func() {
			if err := ask(m.ID); err != nil {
				failures[i] = fmt.Errorf("variable %v, at its replica %s: %w", t.id, m.Addr, err)
			}
		})
	}

	wg.Wait()
	if !anyUp {
		return fmt.Errorf("all replicas of variable %v are down: start their silos, or remove them", t.id)
	}

	return errors.Join(failures...)
}
