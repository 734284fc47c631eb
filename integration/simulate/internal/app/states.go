package app

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// ErrMaybeSaved replaces the error of a Save or an Append, which may have taken effect whatever its cause says.
var ErrMaybeSaved = errors.New("the write may have been saved")

func maybeSaved(err error) error {
	if err != nil {
		return ErrMaybeSaved
	}
	return nil
}

// Total is the state of a journal.
type Total struct{ Events, Sum int64 }

// Fold applies one event.
func (t Total) Fold(id int64) Total { return Total{t.Events + 1, t.Sum + id} }

// Audit has the state of a journal and the fold of its events, from one turn.
type Audit struct{ State, Folded Total }

// Diary has a saved state and a journal.
type Diary interface {
	grains.Keyed[string]
	Save(ctx context.Context, id int64) error
	Saved(ctx context.Context) ([]int64, error)
	Append(ctx context.Context, id, times int64) error
	Events(ctx context.Context) iter.Seq2[int64, error]
	Total(ctx context.Context) (Total, error)
	Audit(ctx context.Context) (Audit, error)
}

//grain:place ledger
type diary struct {
	grains.Implements[Diary]
	ids     grains.State[[]int64]
	journal grains.Journal[Total, int64]
}

func (d *diary) Save(ctx context.Context, id int64) error {
	SaveRan.record(id, "")
	d.ids.Value = append(d.ids.Value, id)
	return maybeSaved(d.ids.Save(ctx))
}

func (d *diary) Saved(context.Context) ([]int64, error) { return d.ids.Value, nil }

func (d *diary) Append(ctx context.Context, id, times int64) error {
	return maybeSaved(d.journal.Append(ctx, slices.Repeat([]int64{id}, int(times))...))
}

func (d *diary) Events(ctx context.Context) iter.Seq2[int64, error] { return d.journal.Events(ctx, 0) }

func (d *diary) Total(context.Context) (Total, error) { return d.journal.State(), nil }

func (d *diary) Audit(ctx context.Context) (Audit, error) {
	var folded Total
	for id, err := range d.journal.Events(ctx, 0) {
		if err != nil {
			return Audit{}, err
		}
		folded = folded.Fold(id)
	}

	return Audit{d.journal.State(), folded}, nil
}

// TicketTTL is the duration in the directives of a Ticket.
const TicketTTL = 3 * time.Second

// Ticket has a saved state and a transactional one, which both expire.
type Ticket interface {
	grains.Keyed[string]
	Set(ctx context.Context, transactional bool, id int64) error
	Get(ctx context.Context, transactional bool) (int64, error)
}

type ticket struct {
	grains.Implements[Ticket]
	saved     grains.State[int64] //grain:expire 3s
	committed txn.State[int64]    //grain:expire 3s
}

func (t *ticket) Set(ctx context.Context, transactional bool, id int64) error {
	if transactional {
		return txn.Atomic(ctx, t, func(ctx context.Context) error {
			return t.committed.Update(ctx, func(v *int64) error {
				*v = id
				return nil
			})
		})
	}

	t.saved.Value = id
	return maybeSaved(t.saved.Save(ctx))
}

func (t *ticket) Get(ctx context.Context, transactional bool) (int64, error) {
	if transactional {
		return txn.AtomicValue(ctx, t, t.committed.Read)
	}
	err := t.saved.Load(ctx) // discards the value of a failed Save, which never expires
	return t.saved.Value, err
}

// Person keeps a secret in a state and in Secrets, for an erasure to remove.
type Person interface {
	grains.Keyed[string]
	Keep(ctx context.Context, secret string) error
	Secret(ctx context.Context) (string, error)
}

type person struct {
	grains.Implements[Person]
	secret txn.State[string]
}

func (p *person) Keep(ctx context.Context, secret string) error {
	return txn.Atomic(ctx, p, func(ctx context.Context) error {
		if err := Secrets.At(p, p.Key()).Add(ctx, secret); err != nil {
			return err
		}

		return p.secret.Update(ctx, func(s *string) error {
			*s = secret
			return nil
		})
	})
}

func (p *person) Secret(ctx context.Context) (string, error) {
	return txn.AtomicValue(ctx, p, p.secret.Read)
}
