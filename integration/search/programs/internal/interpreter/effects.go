package interpreter

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// inspect reads all that the run may have stored.
func (r *run) inspect(ctx context.Context) {
	r.isInspected.Store(true)

	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	for grain := range r.program.Grains {
		r.checkInspection(r.inspectWorker(ctx, grain))
	}

	for step := range r.program.All() {
		switch step.Op {
		case program.Count:
			count, err := Counters.At(r.lab.cluster, r.key(step.ID)).Value(ctx)
			r.noteEffect(step.ID, program.InVariable, int(count))
			r.checkInspection(err)
		case program.Pay:
			r.checkInspection(r.inspectPayee(ctx, step.ID, program.Account))
			r.checkInspection(r.inspectPayee(ctx, step.ID, program.Business))
		}
	}
}

func (r *run) checkInspection(err error) {
	if err != nil {
		r.report("cannot read the effects: %v", err)
	}
}

func (r *run) noteEffect(step int, place string, count int) {
	if count != 0 {
		r.update(func() { r.trace.Effects[program.Effect{Step: step, Place: place}] += count })
	}
}

// inspectWorker skips a grain that has never been activated.
func (r *run) inspectWorker(ctx context.Context, grain int) error {
	var wasActivated bool
	r.update(func() { wasActivated = r.trace.OnActivate[grain] != nil })
	if !wasActivated {
		return nil
	}

	stored, err := r.reference(r.lab.cluster, grain).Inspect(ctx)

	for _, step := range stored.Added {
		r.noteEffect(step, program.InState(grain), 1)
	}
	for _, step := range stored.Saved {
		r.noteEffect(step, program.InSavedState(grain), 1)
	}
	for i, step := range stored.History.Steps {
		r.noteEffect(step, program.InJournal(grain, stored.History.ZoneOffsets[i]), 1)
	}

	return err
}

func (r *run) inspectPayee(ctx context.Context, step int, form program.Form) error {
	deposits, err := r.payee(r.lab.cluster, step, form).Deposits(ctx)
	r.noteEffect(step, string(form), deposits)

	return err
}
