package world

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// startRecords edits a board at silos, at the client and in transactions, and reads it in all ways. The workloads of devices and of
// regions have boards of their own.
func startRecords(w *world) workload {
	b := &board{w: w, family: app.Cards, key: "silos"}
	w.survivorChecks.add(b.noteSurvivors)

	w.repeat(3, 300*time.Millisecond, func() { b.editAt(w.main) })
	w.repeat(2, 300*time.Millisecond, b.readAtRandom)
	checkWatchers := watchByHTTP(w, b.String(), func(shown cards) error { return b.compare(shown, nothingRequired) })
	return workload{
		checkRestored: func(ctx context.Context, c grains.Caller, readAt int64) error {
			return b.check(ctx, c, w.durableBefore(readAt))
		},
		check: func() {
			final := b.awaitConvergence(w.main)
			checkWatchers(func(shown cards) error { return b.compareWatch(shown, final) })
		},
	}
}

// compareWatch checks that a watch has reached the final value. A card with an edit that may be lost need only fit the history.
func (b *board) compareWatch(got, final cards) error {
	if !maps.Equal(b.settled(got), b.settled(final)) {
		return fmt.Errorf("a watch of %v shows %v, and a read %v", b, got, final)
	}

	return b.compare(got, b.w.durableBefore(never))
}

// editAt makes an edit or a transaction at a random place of a site.
func (b *board) editAt(s *site) {
	r := pick(atOne, atMajority, inTransaction)
	at := s.anyPlace()
	if r == inTransaction {
		edits := b.beginBatch(r)
		b.finish(at.name, b.w.attempt(at, edits[0].operation, func(ctx context.Context, c grains.Caller) error {
			return txn.Atomic(ctx, c, func(ctx context.Context) error { return b.apply(ctx, c, edits...) })
		}), edits...)
		return
	}

	e := b.begin(r)
	b.finish(at.name, b.w.attempt(at, e.operation, func(ctx context.Context, c grains.Caller) error {
		if r == atMajority {
			ctx = variable.WithLevel(ctx, variable.Majority)
		}
		return b.apply(ctx, c, e)
	}), e)
}

// boardReader is one way to read a whole board.
type boardReader struct {
	name string
	read func(context.Context, variable.Place) (cards, error)
}

func (b *board) readers() []boardReader {
	all := []boardReader{{"All", b.read}, {"a query", b.query}}
	if b.w.plan.On("views") && b.family.Name == app.Cards.Name {
		all = append(all, boardReader{"a view", b.view})
	}
	return all
}

func (b *board) query(ctx context.Context, p variable.Place) (cards, error) {
	page, err := query.At(p, b.family, b.key).Page(ctx, query.Query[flow.Entry[int64, app.Card]]("").Size(largestPage))
	return b.collect(page.Items), err
}

func (b *board) view(ctx context.Context, p variable.Place) (cards, error) {
	rows, err := dataflow.In(p, app.CardRows, b.key).All(ctx)
	if err != nil {
		return nil, err
	}
	return b.collect(slices.Collect(rows)), nil
}

func (b *board) collect(rows []flow.Entry[int64, app.Card]) cards {
	all := cards{}
	for _, row := range rows {
		all[row.Key] = row.Value
	}

	if len(all) < len(rows) {
		b.w.fail("records", "a read of %v shows a card twice: %v", b, rows)
	}

	return all
}

// readAtRandom checks that any read shows only cards that the history explains. At Majority, it must reflect the edits at Majority.
func (b *board) readAtRandom() {
	reader := pick(b.readers()...)
	level := pick(variable.One, variable.Majority)
	if reader.name == "a view" {
		level = variable.One
	}

	o := b.w.begin("read-cards %v by %s with level %v", b, reader.name, level)
	var got cards
	if !b.w.do(o, func(ctx context.Context, c grains.Caller) (err error) {
		got, err = reader.read(variable.WithLevel(ctx, level), c)
		return err
	}) {
		return
	}

	mustShow := func(e *edit) bool {
		return level == variable.Majority && e.route == atMajority && e.succeededBefore(o.id)
	}
	if err := b.compare(got, mustShow); err != nil {
		b.w.fail("records", "%v, but %v", o, err)
	}
}

func (b *board) check(ctx context.Context, p variable.Place, mustShow required) error {
	got, err := b.read(ctx, p)
	if err != nil {
		return err
	}
	return b.compare(got, mustShow)
}

// madeAt narrows a requirement to the edits whose place begins with a name.
func madeAt(name string, mustShow required) required {
	return func(e *edit) bool { return strings.HasPrefix(e.answer.Load().place, name) && mustShow(e) }
}

// expect compares the result of a read with the final value.
func (b *board) expect(final, got cards, err error) error {
	if err == nil && !maps.Equal(got, final) {
		return fmt.Errorf("%v is %v here, and %v at the client", b, got, final)
	}
	return err
}

// awaitConvergence waits until all ways to read show the same right value at all places of the sites, and returns it.
func (b *board) awaitConvergence(sites ...*site) (final cards) {
	b.w.eventually("records", func(ctx context.Context) (err error) {
		final, err = b.read(ctx, b.w.main.client)
		if err != nil {
			return err
		}

		for _, s := range sites {
			for _, reader := range b.readers() {
				if err := s.atEachPlace(ctx, func(ctx context.Context, c grains.Caller) error {
					got, err := reader.read(ctx, c)
					return b.expect(final, got, err)
				}); err != nil {
					return fmt.Errorf("by %s %w", reader.name, err)
				}
			}
		}

		return b.compare(final, b.w.durableBefore(never))
	})

	for _, card := range final {
		if updates := slices.DeleteFunc([]int64{card.Title, card.Due, card.Owner},
			func(id int64) bool { return id <= card.Made }); len(slices.Compact(updates)) > 1 {
			b.w.count("a final card has several updates")
		}
	}

	return final
}
