// Package lastwriter has global variables with last-writer-wins writes of each type. Its tests show that one of two concurrent
// transactions in linked regions wins all that both wrote.
package lastwriter

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Each family has one variable for each form.
var (
	Titles  = variable.By[string](variable.Register[string]("titles", variable.Global))
	Fields  = variable.By[string](variable.Map[string, string]("fields", variable.Global))
	Records = variable.By[string](variable.Map[string, Record]("records", variable.Global, variable.MergeFields))
	Sheets  = variable.By[string](variable.Of[*Sheet]("sheets", variable.Global))
)

// Record merges by field.
type Record struct{ Left, Right string }

// Sheet has last-writer-wins parts at several depths, beside parts of other types.
//
//crdt:lattice
type Sheet struct {
	Name   *crdt.Register[string]
	Cells  *crdt.RegisterMap[string, string]
	Rows   *crdt.GMap[string, *crdt.Register[string]]
	Labels *crdt.Set[string]
}

// A place is a register, a key or a field in a form.
type place struct {
	write func(ctx context.Context, p variable.Place, form, value string) error
	read  func(ctx context.Context, p variable.Place, form string) (string, error)
}

// places has one place of each type, by name.
var places = map[string]place{
	"title": {
		func(ctx context.Context, p variable.Place, form, value string) error {
			return Titles.At(p, form).Set(ctx, value)
		},
		func(ctx context.Context, p variable.Place, form string) (string, error) {
			value, _, err := Titles.At(p, form).Value(ctx)
			return value, err
		},
	},
	"key a": key("a"),
	"key b": key("b"),
	"left":  recordField(func(r *Record) *string { return &r.Left }),
	"right": recordField(func(r *Record) *string { return &r.Right }),
	"new record": {
		func(ctx context.Context, p variable.Place, form, value string) error {
			if err := Records.At(p, form).Set(ctx, "new", Record{}); err != nil {
				return err
			}
			return Records.At(p, form).Update(ctx, "new", func(r *Record) { r.Left = value })
		},
		func(ctx context.Context, p variable.Place, form string) (string, error) {
			r, _, err := Records.At(p, form).Get(ctx, "new")
			return r.Left, err
		},
	},
	"name": sheetPart(
		func(s *Sheet, by crdt.Actor, value string) *Sheet {
			return &Sheet{Name: s.Name.Set(crdt.DraftTime, by, value)}
		},
		func(s *Sheet) (string, bool) { return s.Name.Get() },
	),
	"cell": sheetPart(
		func(s *Sheet, by crdt.Actor, value string) *Sheet {
			return &Sheet{Cells: s.Cells.Set(crdt.DraftTime, by, "a", value)}
		},
		func(s *Sheet) (string, bool) { return s.Cells.Get("a") },
	),
	"row": sheetPart(
		func(s *Sheet, by crdt.Actor, value string) *Sheet {
			set := func(r *crdt.Register[string]) *crdt.Register[string] { return r.Set(crdt.DraftTime, by, value) }
			return &Sheet{Rows: s.Rows.Update("a", set)}
		},
		func(s *Sheet) (string, bool) {
			row, _ := s.Rows.Get("a")
			return row.Get()
		},
	),
}

func key(name string) place {
	return place{
		func(ctx context.Context, p variable.Place, form, value string) error {
			return Fields.At(p, form).Set(ctx, name, value)
		},
		func(ctx context.Context, p variable.Place, form string) (string, error) {
			value, _, err := Fields.At(p, form).Get(ctx, name)
			return value, err
		},
	}
}

// recordField is a field of the record "old", which must exist.
func recordField(field func(*Record) *string) place {
	return place{
		func(ctx context.Context, p variable.Place, form, value string) error {
			return Records.At(p, form).Update(ctx, "old", func(r *Record) { *field(r) = value })
		},
		func(ctx context.Context, p variable.Place, form string) (string, error) {
			r, _, err := Records.At(p, form).Get(ctx, "old")
			return *field(&r), err
		},
	}
}

func sheetPart(set func(s *Sheet, by crdt.Actor, value string) *Sheet, get func(*Sheet) (string, bool)) place {
	return place{
		func(ctx context.Context, p variable.Place, form, value string) error {
			return Sheets.At(p, form).Mutate(ctx, func(s *Sheet, as *crdt.Minter) (*Sheet, error) { return set(s, as.Actor, value), nil })
		},
		func(ctx context.Context, p variable.Place, form string) (value string, err error) {
			err = Sheets.At(p, form).Read(ctx, func(s *Sheet) { value, _ = get(s) })
			return value, err
		},
	}
}

// Clerk writes for its callers, on whichever silo it is.
//
//grain:kind forms.Clerk
type Clerk interface {
	grains.Keyed[string]
	// Write sets one place of a form, in the caller's transaction. It also changes the clerk's own state.
	Write(ctx context.Context, form, place, value string) error
}

type clerk struct {
	grains.Implements[Clerk]
	written txn.State[int]
}

func (c *clerk) Write(ctx context.Context, form, place, value string) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		if err := places[place].write(ctx, c, form, value); err != nil {
			return fmt.Errorf("writing %s: %w", place, err)
		}

		return c.written.Update(ctx, func(n *int) error {
			*n++
			return nil
		})
	})
}
