package engine

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// These checks run when the faults have ended.

// patience is how long the engine may take for anything when the faults have ended.
const patience = time.Minute

// eventually repeats a check until it succeeds. The checker fails if that takes longer than the limit.
func (w *world) eventually(checker string, limit time.Duration, check func(context.Context) error) {
	for began := time.Now(); ; time.Sleep(100*time.Millisecond + time.Since(began)/3) {
		last := time.Since(began) > limit

		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		err := check(ctx)
		cancel()

		if err == nil {
			return
		}
		if last {
			w.Fail(checker, "after %v without faults: %v", limit, err)
		}
	}
}

// checkSubstitutes checks that each set with an active replica can be read at One, while the silos that have crashed are still down.
func (w *world) checkSubstitutes() {
	if !w.disturbed.Load() {
		return
	}

	for _, wr := range w.writes() {
		w.eventually("availability", requestTimeout, func(ctx context.Context) error {
			staying := w.staying()
			isReplica := func(p *process) bool { return w.membership.newest().IsReplica(wr.id, w.kindOf(wr.id).Replicas, p.ID) }
			if !slices.ContainsFunc(staying, isReplica) {
				return nil
			}

			return model.Pick(staying...).host.Read(ctx, wr.id, func(wire.Object) {})
		})
	}
}

// checkRecovery waits until all silos that may return serve, and each of their replicas has each write. It then makes some reads
// at Majority, which must work again. They come last, because they would repair replicas.
func (w *world) checkRecovery() {
	w.eventually("recovery", patience, func(context.Context) error {
		for _, m := range w.allMachines() {
			if p := m.process.Load(); !m.gone.Load() && !slices.Contains(w.staying(), p) {
				return fmt.Errorf("%s does not serve", m.id)
			}
		}
		return nil
	})

	// A voter that has gone would stay a replica until it is removed.
	for _, m := range w.allMachines() {
		if m.gone.Load() {
			w.membership.setVoter(m.id, false)
		}
	}

	// A write that the lost disk had is excused only if no other silo has it.
	writes := slices.DeleteFunc(slices.Clone(w.writes()), func(wr *write) bool {
		return w.mayBeLost(wr) && !slices.ContainsFunc(w.staying(), func(p *process) bool { return p.machine.holds(wr) })
	})
	if len(writes) == 0 || len(w.staying()) == 0 {
		return
	}

	for _, wr := range writes {
		w.eventually("recovery", patience, func(context.Context) error {
			for _, replica := range w.membership.newest().Replicas(wr.id, w.kindOf(wr.id).Replicas) {
				if !w.machine(replica.ID).holds(wr) {
					return fmt.Errorf("the replica %s lacks %v; %s", replica.ID, wr, w.whereIs(wr))
				}
			}
			return nil
		})
	}

	for _, p := range w.staying() {
		wr := model.Pick(writes...)
		w.eventually("recovery", patience, func(ctx context.Context) error {
			shown := false
			err := p.host.Read(variable.WithLevel(ctx, wire.Majority), wr.id, func(o wire.Object) { shown = hasElement(o) })
			if err == nil && !shown {
				err = fmt.Errorf("a read at %v lacks %v", p.Run, wr)
			}
			return err
		})
	}
}
