package world

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// A form has formFields fields: first registers, then keys of a map, and last a record of a map that merges by field.
const formRegisters, formFields = 3, 6

// form is a set of global registers and map keys that concurrent transactions set. Each writes its id.
type form struct {
	key   string
	saves list[save]
}

// save is one transaction, with the fields that it sets, in their order.
type save struct {
	*operation
	fields []int
}

// formValue has the id that each field shows, or 0.
type formValue [formFields]int64

// startForms saves each form in several regions at once. Of two transactions, one must win all the fields that both have set.
func startForms(w *world) workload {
	var forms list[*form]
	w.repeat(1, 700*time.Millisecond, func() {
		f := &form{key: fmt.Sprint("form-", w.tick())}
		forms.add(f)
		var saving sync.WaitGroup
		for _, s := range append([]*site{pick(w.sites...)}, w.sites...) { // Two of the transactions share a region.
			saving.Go(func() { w.saveForm(f, s) })
		}

		saving.Wait()
	})

	w.repeat(1, time.Second, func() {
		if all := forms.all(); len(all) > 0 {
			f := pick(all[max(0, len(all)-4):]...)
			w.doAt(pick(w.sites...).anyPlace(), w.begin("read-form %s", f.key), func(ctx context.Context, c grains.Caller) error {
				_, err := w.readForm(ctx, c, f)
				return err
			})
		}
	})

	return workload{check: func() {
		for _, f := range forms.all() {
			w.eventually("last-writer", func(ctx context.Context) error { return w.checkFinalForm(ctx, f) })
		}
	}}
}

// saveForm lets time pass between the writes of its transaction. Simulated time would otherwise give them all one timestamp.
func (w *world) saveForm(f *form, s *site) {
	fields := rand.Perm(formFields)[:pick(formFields, formFields, 2+rand.IntN(formFields-2))]
	o := w.begin("save-form %s, fields %v", f.key, fields)
	f.saves.add(save{o, fields})

	longestPause := pick(time.Millisecond, 20*time.Millisecond)
	w.doAt(s.anyPlace(), o, func(ctx context.Context, c grains.Caller) error {
		return txn.Atomic(ctx, c, func(ctx context.Context) error {
			for _, field := range fields {
				time.Sleep(time.Microsecond + upTo(longestPause))
				if err := f.set(ctx, c, field, o.id); err != nil {
					return err
				}
			}

			return nil
		})
	})
}

func (f *form) set(ctx context.Context, c grains.Caller, field int, id int64) error {
	switch {
	case field < formRegisters:
		return app.FormFields.At(c, fmt.Sprint(f.key, "-", field)).Set(ctx, id)
	case field < formFields-1:
		return app.FormRows.At(c, f.key).Set(ctx, int64(field), id)
	}

	return app.GlobalCards.At(c, f.key).Set(ctx, 0, app.Card{Made: id})
}

func (f *form) get(ctx context.Context, c grains.Caller, field int) (id int64, err error) {
	switch {
	case field < formRegisters:
		id, _, err = app.FormFields.At(c, fmt.Sprint(f.key, "-", field)).Value(ctx)
	case field < formFields-1:
		id, _, err = app.FormRows.At(c, f.key).Get(ctx, int64(field))
	default:
		var card app.Card
		card, _, err = app.GlobalCards.At(c, f.key).Get(ctx, 0)
		id = card.Made
	}

	return id, err
}

// readForm reads all fields with txn.ReadAtomic, and checks that no two transactions are mixed.
func (w *world) readForm(ctx context.Context, c grains.Caller, f *form) (formValue, error) {
	got, err := txn.ReadAtomic(ctx, c, func(ctx context.Context) (got formValue, err error) {
		for field := 0; field < formFields && err == nil; field++ {
			got[field], err = f.get(ctx, c, field)
		}
		return got, err
	})
	if err == nil {
		w.verify("last-writer", f.checkUnmixed(got))
	}

	return got, err
}

// checkUnmixed fails if each of two transactions has won a field that the other has set too.
func (f *form) checkUnmixed(got formValue) error {
	beats := func(winner, loser save) bool {
		return slices.ContainsFunc(loser.fields, func(field int) bool { return got[field] == winner.id })
	}
	saves := f.saves.all()
	for i, a := range saves {
		for _, b := range saves[:i] {
			if beats(a, b) && beats(b, a) {
				return fmt.Errorf("%s is %v, which mixes %v with %v", f.key, got, a, b)
			}
		}
	}

	return nil
}

// checkFinalForm checks that all regions show the same value, in which each field has a write that may be its last.
func (w *world) checkFinalForm(ctx context.Context, f *form) error {
	final, err := w.readForm(ctx, w.main.client, f)
	if err != nil {
		return err
	}

	for _, s := range w.sites[1:] {
		if got, err := w.readForm(ctx, s.client, f); err != nil {
			return err
		} else if got != final {
			return fmt.Errorf("%s is %v in %s, and %v in %s", f.key, got, s.name, final, w.main.name)
		}
	}

	for field, id := range final {
		var writes []*operation
		for _, s := range f.saves.all() {
			if slices.Contains(s.fields, field) {
				writes = append(writes, s.operation)
			}
		}

		if err := isLatest(writes, id, never); err != nil {
			return fmt.Errorf("field %d of %s: %w", field, f.key, err)
		}
	}

	return nil
}
