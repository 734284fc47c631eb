package board

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	plain "github.com/martinelli-go/martinelli/integration/internal/board"
)

// This file implements board.Build with the types of version 3. The tests in integration/suites/migrations use it to drive all
// versions by the same code.

// Build uses this version as its clients and devices would.
var Build plain.Build = build{}

type build struct{}

func (build) Version() int          { return 3 }
func (build) Grains() []grains.Kind { return Grains() }
func (build) Shared() []grains.Kind { return Shared() }

func (build) Held(p variable.Place, key string) []edge.Holdable {
	return []edge.Holdable{Cards.At(p, key), Archive.At(p, key), Notes.At(p, key), Tags.At(p, key), dataflow.On(p, Load)}
}

func (build) Add(ctx context.Context, p variable.Place, key string, c plain.Card) error {
	return Cards.At(p, key).Add(ctx, Card{Title: c.Title, Holder: c.Owner, Points: c.Points, Due: c.Due})
}

func (build) Finish(ctx context.Context, p variable.Place, key, title string) error {
	cards, err := Cards.At(p, key).All(ctx)
	if err != nil {
		return err
	}

	for c := range cards {
		if c.Title == title {
			return errors.Join(Cards.At(p, key).Remove(ctx, c), Archive.At(p, key).Add(ctx, Done{Title: title, Points: c.Points}))
		}
	}

	return fmt.Errorf("board %s has no card %q", key, title)
}

func (build) Annotate(ctx context.Context, p variable.Place, key, name string, change plain.Note) error {
	n, _, err := Notes.At(p, key).Get(ctx, name)
	if err != nil {
		return err
	}

	n.Text, n.Color = change.Text, cmp.Or(change.Color, n.Color)
	return Notes.At(p, key).Set(ctx, name, n)
}

func (build) Label(ctx context.Context, p variable.Place, key, label string) error {
	return Tags.At(p, key).Add(ctx, Tag{label})
}

func (build) Read(ctx context.Context, p variable.Place, key string) (plain.Board, error) {
	b := plain.NewBoard()
	cards, err1 := Cards.At(p, key).All(ctx)
	archive, err2 := Archive.At(p, key).All(ctx)
	notes, err3 := Notes.At(p, key).All(ctx)
	tags, err4 := Tags.At(p, key).All(ctx)
	if err := errors.Join(err1, err2, err3, err4); err != nil {
		return b, err
	}

	for c := range cards {
		plain.Put(b.Cards, c.Title, plain.Card{Title: c.Title, Owner: c.Holder, Points: c.Points, Due: c.Due})
	}

	for d := range archive {
		plain.Put(b.Done, d.Title, d.Points)
	}

	for name, n := range notes {
		b.Notes[name] = plain.Note{Text: n.Text, Color: n.Color}
	}

	for tag := range tags {
		b.Labels[tag.Name] = true
	}

	return b, nil
}

func (build) Load(ctx context.Context, p variable.Place, key string) (map[string]int64, error) {
	all, err := dataflow.On(p, Load).All(ctx)
	if err != nil {
		return nil, err
	}

	load := map[string]int64{}
	for e := range all {
		if e.Key.Board == key {
			plain.Put(load, e.Key.Owner, e.Value)
		}
	}

	return load, nil
}

func (build) Plan(ctx context.Context, c grains.Caller, task, board string, rank int64, assignee string) error {
	return GetTicket(c, task).Plan(ctx, board, rank, assignee)
}

func (build) Log(ctx context.Context, c grains.Caller, task string, minutes []int64) error {
	return GetTicket(c, task).Log(ctx, minutes)
}

func (build) Task(ctx context.Context, c grains.Caller, task string) (plain.Task, error) {
	s, err := GetTicket(c, task).Status(ctx)
	return plain.Task(s), err
}

func (build) Queue(ctx context.Context, p variable.Place, key string) (tasks []string, err error) {
	page, err := dataflow.In(p, Queue, key).Page(ctx, "", 100)
	for _, row := range page.Items {
		tasks = append(tasks, row.Key)
	}
	return tasks, err
}
