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

// Align makes the replicas of one variable equal, and lets its caller wait for that. Package dataflow calls it for triggers
// and processes. It has two rounds, each with all replicas that are up: this silo fetches what they have, and then gives
// each what it lacks. If the membership has changed meanwhile, it starts again, because a new replica may have copied an
// older state.

// Align fetches what the replicas that are up have of a variable, and gives each what it lacks. It returns the hash of a state
// that all of them have logged. So a later read shows that state or a newer one, at any of them and at replicas that come after
// them. absent is a hash of the incarnations of the replicas that are down, or 0 if there are none. This silo must keep or follow the
// variable.
func (h *Host) Align(ctx context.Context, id wire.ID) (hash, absent uint64, err error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return 0, 0, err
	}
	for pause := firstRetryPause; ; pause = backoff.Next(pause, maxRetryPause) {
		t := target{h.placement.Load(), k, id}
		hash, err = h.exchange.alignReplicas(ctx, t)
		if err == nil && h.cfg.Views.Current().Number > t.at.view.Number {
			err = errNewerView
		}
		if err == nil {
			return hash, absentOf(t.replicas()), nil
		}
		if !errors.Is(err, errNewerView) || !backoff.Sleep(ctx, pause) {
			return 0, 0, err
		}
	}
}

// errNewerView says that there may be a new replica, which has copied the others before they were aligned.
var errNewerView = errors.New("the membership has changed meanwhile")

// absentOf hashes the replicas that are down. It is 0 if all are up.
func absentOf(replicas []view.Member) (hash uint64) {
	for _, m := range replicas {
		if !m.Alive() {
			hash += xxh3.HashStringSeed(string(m.ID), m.Since)
		}
	}
	return hash
}

// alignReplicas is Align for the replicas of one view.
func (x *exchange) alignReplicas(ctx context.Context, t target) (hash uint64, err error) {
	id := t.id
	err = x.atLivingReplicas(t, func(silo view.SiloID) error {
		ctx, cancel := context.WithTimeout(ctx, spreadTime)
		defer cancel()
		// At the level One a replica answers even if it has not caught up.
		_, err := x.consult(ctx, t, silo, wire.One, x.table.hash(id))
		return err
	})
	if err != nil {
		return 0, err
	}
	hash = x.table.hash(id)
	if err := x.queue.durable(ctx); err != nil {
		return 0, err
	}
	return hash, x.atLivingReplicas(t, func(silo view.SiloID) error {
		ctx, cancel := context.WithTimeout(ctx, spreadTime)
		defer cancel()
		if err := x.equalise(ctx, silo, id.Kind(), []string{id.Key()}); err != nil {
			return err
		}
		// This asks only for the number of the replica's view, which may be newer than the one here.
		answer, err := x.remote.ask(ctx, silo, request{op: opConsult, kind: id.Kind(), key: id.Key()}.append(nil))
		if answer.view > t.at.view.Number {
			return errNewerView
		}
		return err
	})
}

// atLivingReplicas calls ask for all other replicas that are up, at once. It fails if no replica is up.
func (x *exchange) atLivingReplicas(t target, ask func(view.SiloID) error) error {
	var replicas []view.Member
	if t.at.view != nil {
		replicas = t.replicas()
	}
	failures, anyUp := make([]error, len(replicas)), false
	var asking sync.WaitGroup
	for i, m := range replicas {
		anyUp = anyUp || m.Alive()
		if !m.Alive() || m.ID == x.cfg.Self {
			continue
		}
		asking.Go(func() {
			if err := ask(m.ID); err != nil {
				failures[i] = fmt.Errorf("variable %v, at its replica %s: %w", t.id, m.Addr, err)
			}
		})
	}
	asking.Wait()
	if !anyUp {
		return fmt.Errorf("all replicas of variable %v are down: start their silos, or remove them", t.id)
	}
	return errors.Join(failures...)
}
