// Package desks is an application for the tests of package login. It shows which claims arrive where: a Desk is
// a grain that records the principal and the claims of each call that reaches it.
package desks

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Tally is a family of counters that the tests protect with rules.
var Tally = variable.By[string](variable.GCounter("tally"))

// News has events for the Desk of the same key.
var News = stream.By[string](stream.Of[string]("news"))

// Errand is a saga that leaves a note at the Desk whose key is the saga's data.
var Errand = txn.Saga("errand", txn.Call(runErrand, nil))

func runErrand(ctx context.Context, c grains.Caller, desk *string) error {
	return GetDesk(c, *desk).Note(ctx, "saga")
}

// Desk reports who has called it, as "principal name email [roles]".
type Desk interface {
	grains.Keyed[string]
	Caller(ctx context.Context) (string, error)
	// Note records the caller under a name. So do Poke and Work.
	Note(ctx context.Context, name string) error
	//grain:oneway
	Poke(ctx context.Context, name string) error
	//grain:durable
	Work(ctx context.Context, name string) error
	// Pass calls Note, Poke and Work at another desk, with a grains.Value added to the context.
	Pass(ctx context.Context, to string) error
	Notes(ctx context.Context) (map[string]string, error)
}

type desk struct {
	grains.Implements[Desk]
	notes map[string]string
}

func newDesk() *desk { return &desk{notes: map[string]string{}} }

func (d *desk) Caller(ctx context.Context) (string, error) {
	c := grains.ClaimsOf(ctx)
	return fmt.Sprint(grains.OriginOf(ctx).Principal, " ", c.Name, " ", c.Email, " ", c.Roles), nil
}

func (d *desk) Note(ctx context.Context, name string) error {
	caller, err := d.Caller(ctx)
	d.notes[name] = caller
	return err
}

func (d *desk) Poke(ctx context.Context, name string) error { return d.Note(ctx, name) }

func (d *desk) Work(ctx context.Context, name string) error { return d.Note(ctx, name) }

//grain:subscribe News
func (d *desk) OnNews(ctx context.Context, name string, _ stream.Position) error {
	return d.Note(ctx, name)
}

func (d *desk) Pass(ctx context.Context, to string) error {
	ctx = grains.NewValue[string]("desks.language").With(ctx, "nl")
	other := GetDesk(d, to)
	if err := other.Note(ctx, "passed call"); err != nil {
		return err
	}
	if err := other.Poke(ctx, "passed poke"); err != nil {
		return err
	}

	return other.Work(ctx, "passed work")
}

func (d *desk) Notes(context.Context) (map[string]string, error) { return d.notes, nil }
