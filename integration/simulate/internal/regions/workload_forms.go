package regions

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn"
)

// A form has formFields fields: first registers, and then keys of a map.
const formRegisters, formFields = 2, 4

// form is a set of fields that a few transactions set at about the same time. Each writes its id.
type form struct {
	key   string
	saves []*write // guarded by world.mu
}

// formValue has the id that each field shows, or 0.
type formValue [formFields]int64

// fillForm saves a new form at several silos, and then reads it.
func (w *world) fillForm(first *linked.Process) {
	f := &form{key: fmt.Sprint("form-", w.Tick())}
	w.mu.Lock()
	w.forms = append(w.forms, f)
	w.mu.Unlock()

	serving := append(w.serving(), first)
	longestPause := model.Pick(10*time.Millisecond, 300*time.Millisecond)
	for range 3 {
		w.load.Go(func() { w.saveForm(model.Pick(serving...), f) })
		time.Sleep(model.UpTo(longestPause))
	}

	var got formValue
	err := w.do(first, "read a form", f.key, func(ctx context.Context) (err error) {
		got, err = txn.ReadAtomic(ctx, first, func(ctx context.Context) (formValue, error) { return w.readForm(ctx, first, f) })
		return err
	})
	if err == nil {
		err = w.checkWinners(f, got)
		if err != nil {
			w.Fail("last-writer", "at %v: %v", first.Run, err)
		}
	}
}

// saveForm lets time pass between the writes of its transaction. Simulated time would otherwise give them all one timestamp.
func (w *world) saveForm(p *linked.Process, f *form) {
	wr := &write{fields: rand.Perm(formFields)[:model.Pick(formFields, 1+rand.IntN(formFields))]}
	w.register(p, wr, 1)

	w.mu.Lock()
	f.saves = append(f.saves, wr)
	w.mu.Unlock()

	w.perform(p, "save a form", wr, func(ctx context.Context) error {
		return txn.Atomic(ctx, p, func(ctx context.Context) error {
			for _, field := range wr.fields {
				time.Sleep(time.Microsecond + model.UpTo(20*time.Millisecond))

				err := w.setField(ctx, p, f, field, wr.id)
				if err != nil {
					return err
				}
			}

			return w.addNotes(ctx, p, wr)
		})
	})
}

func (w *world) setField(ctx context.Context, p *linked.Process, f *form, field int, id int64) error {
	if field < formRegisters {
		return w.fields.At(p, fmt.Sprint(f.key, "-", field)).Set(ctx, id)
	}

	return w.rows.At(p, f.key).Set(ctx, int64(field), id)
}

func (w *world) readForm(ctx context.Context, p *linked.Process, f *form) (got formValue, err error) {
	for field := 0; field < formFields && err == nil; field++ {
		if field < formRegisters {
			got[field], _, err = w.fields.At(p, fmt.Sprint(f.key, "-", field)).Value(ctx)
		} else {
			got[field], _, err = w.rows.At(p, f.key).Get(ctx, int64(field))
		}
	}

	return got, err
}

// checkWinners checks that no two transactions are mixed, and that none has lost a field to one that its region had before.
func (w *world) checkWinners(f *form, got formValue) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	beats := func(winner, loser *write) bool {
		return winner != loser && slices.ContainsFunc(loser.fields, func(field int) bool { return got[field] == winner.id })
	}

	for _, a := range f.saves {
		isShown := slices.Contains(got[:], a.id)
		for _, b := range f.saves {
			if beats(a, b) && beats(b, a) {
				return fmt.Errorf("%s is %v, which mixes %v with %v", f.key, got, a, b)
			}
			if isShown && beats(b, a) && slices.Contains(a.causes, b) {
				return fmt.Errorf("%s is %v, although %v came after %v", f.key, got, a, b)
			}
		}
	}

	return nil
}

// checkFinalForm checks that each field shows one of the last writes to it that have survived.
func (w *world) checkFinalForm(f *form, got formValue, survivors []*write) error {
	for field, id := range got {
		writers := slices.DeleteFunc(slices.Clone(f.saves), func(wr *write) bool {
			return !slices.Contains(survivors, wr) || !slices.Contains(wr.fields, field)
		})

		isLast := func(wr *write) bool {
			return wr.id == id && !slices.ContainsFunc(writers, func(later *write) bool { return slices.Contains(later.causes, wr) })
		}
		if (id != 0 || len(writers) > 0) && !slices.ContainsFunc(writers, isLast) {
			return fmt.Errorf("field %d of %s is %d, which is not a last one of %v", field, f.key, id, writers)
		}
	}

	return w.checkWinners(f, got)
}
