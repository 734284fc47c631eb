package host

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Align fetches what the replicas that are up have of a variable, and gives each what it lacks. It returns the hash of a state
// that all of them have logged. So a later read at any of them shows that state or a newer one. This silo must keep or follow
// the variable.
func (h *Host) Align(ctx context.Context, id wire.ID) (hash uint64, err error) {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return 0, err
	}
	t := target{h.placing.Load(), k, id}
	err = h.atLivingReplicas(t, func(silo view.SiloID) error {
		ctx, cancel := context.WithTimeout(ctx, spreadTime)
		defer cancel()
		_, err := h.consult(ctx, t, silo, wire.One, h.table.hash(id))
		return err
	})
	if err != nil {
		return 0, err
	}
	hash = h.table.hash(id)
	if err := h.Durable(ctx); err != nil {
		return 0, err
	}
	return hash, h.atLivingReplicas(t, func(silo view.SiloID) error {
		ctx, cancel := context.WithTimeout(ctx, spreadTime)
		defer cancel()
		return h.equalise(ctx, silo, id.Kind(), []string{id.Key()})
	})
}

// atLivingReplicas calls ask for all other replicas that are up, at once. It fails if no replica is up.
func (h *Host) atLivingReplicas(t target, ask func(view.SiloID) error) error {
	var replicas []view.Member
	if t.at.view != nil {
		replicas = t.replicas()
	}
	failures, anyUp := make([]error, len(replicas)), false
	var asking sync.WaitGroup
	for i, m := range replicas {
		anyUp = anyUp || m.Alive()
		if !m.Alive() || m.ID == h.cfg.Self {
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
