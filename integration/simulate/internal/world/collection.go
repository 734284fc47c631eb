package world

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// collection is a set, a map or a text that holds ids, with a model of its writes. Each id is added once, and perhaps removed later.
type collection struct {
	w           *world
	name        string
	add, remove func(ctx context.Context, p variable.Place, id int64) error
	read        func(ctx context.Context, p variable.Place) ([]int64, error)
	elements    list[*element]
}

type element struct {
	added   *operation
	removed atomic.Pointer[operation] // Its caller has seen the addition, so it must win.
	// level is that of both writes. Writes that pass through the ledger are as durable as those at Majority, and have that level.
	level variable.Level
	// membership is the client's when the addition began.
	membership *view.Table
	began      time.Time
}

func (w *world) newSet(family variable.Family[string, *variable.SetHandle[int64]], key string) *collection {
	return &collection{
		w: w, name: family.Name + "/" + key,
		add:    func(ctx context.Context, p variable.Place, id int64) error { return family.At(p, key).Add(ctx, id) },
		remove: func(ctx context.Context, p variable.Place, id int64) error { return family.At(p, key).Remove(ctx, id) },
		read: func(ctx context.Context, p variable.Place) ([]int64, error) {
			return elementsOf(ctx, family.At(p, key))
		},
	}
}

func elementsOf(ctx context.Context, set *variable.SetHandle[int64]) ([]int64, error) {
	all, err := set.All(ctx)
	if err != nil {
		return nil, err
	}
	return slices.Sorted(all), nil
}

// largestPage is the limit of query.Query.Size.
const largestPage = 10_000

// newMap makes half of its reads by a query. Without a level or a session token, that is served by the node's shared copy.
func (w *world) newMap(key string) *collection {
	return &collection{
		w: w, name: "rows/" + key,
		add: func(ctx context.Context, p variable.Place, id int64) error {
			return app.Rows.At(p, key).Set(ctx, id, id)
		},
		remove: func(ctx context.Context, p variable.Place, id int64) error {
			return app.Rows.At(p, key).Remove(ctx, id)
		},
		read: func(ctx context.Context, p variable.Place) ([]int64, error) {
			if oneIn(2) {
				return queryRows(ctx, p, key)
			}

			all, err := app.Rows.At(p, key).All(ctx)
			if err != nil {
				return nil, err
			}

			return slices.Sorted(maps.Values(maps.Collect(all))), nil
		},
	}
}

func queryRows(ctx context.Context, p variable.Place, key string) (ids []int64, _ error) {
	page, err := query.At(p, app.Rows, key).Page(ctx, query.Where(app.RowValue.Gt(0)).OrderBy(app.RowValue.Asc()).Size(largestPage))
	for _, row := range page.Items {
		ids = append(ids, row.Value)
	}
	return ids, err
}

// newText keeps each id as a word. Words are inserted at both ends, where concurrent writers meet.
func (w *world) newText(key string) *collection {
	word := func(id int64) string { return fmt.Sprintf(" %d ", id) }
	return &collection{
		w: w, name: "texts/" + key,
		add: func(ctx context.Context, p variable.Place, id int64) error {
			if oneIn(2) {
				return app.Texts.At(p, key).Splice(ctx, 0, 0, word(id))
			}
			return app.Texts.At(p, key).Append(ctx, word(id))
		},
		remove: func(ctx context.Context, p variable.Place, id int64) error {
			editor, err := app.Texts.At(p, key).Edit(ctx)
			if err != nil {
				return err
			}

			err = fmt.Errorf("the editor does not show the word yet: %w", app.ErrDeclined)
			if at := strings.Index(editor.Value(), word(id)); at >= 0 {
				err = editor.Splice(at, len(word(id)), "")
			}

			return errors.Join(err, editor.Close())
		},
		read: func(ctx context.Context, p variable.Place) (ids []int64, _ error) {
			text, err := app.Texts.At(p, key).Value(ctx)
			for field := range strings.FieldsSeq(text) {
				id, malformed := strconv.ParseInt(field, 10, 64)
				w.verify("convergence", malformed)
				ids = append(ids, id)
			}

			return ids, err
		},
	}
}

// beginAdd records an addition that is about to be made.
func (c *collection) beginAdd(how string, level variable.Level) *element {
	e := &element{added: c.w.begin("add to %s %s", c.name, how), level: level, membership: c.w.main.client.Membership(), began: time.Now()}
	c.elements.add(e)
	return e
}

// addInEach adds an element at a silo of each site, after the faults have ended.
func (c *collection) addInEach(checker string, sites ...*site) {
	for _, s := range sites {
		c.w.eventually(checker, func(ctx context.Context) error {
			at, err := s.anySilo()
			if err != nil {
				return err
			}

			o := c.beginAdd("after the faults", variable.Majority).added
			err = c.add(ctx, at.Caller, o.id)
			c.w.finish(o, at.name, err)

			return err
		})
	}
}

func (c *collection) beginRemove(e *element) *operation {
	o := c.w.begin("remove %d from %s", e.added.id, c.name)
	e.removed.Store(o)
	return o
}

// visible reports whether a read must show a write of an element. It is only asked about writes that the read lacks.
type visible func(e *element, write *operation) bool

// acknowledgedBefore demands all writes that were acknowledged before a tick, unless a lost disk may have taken them along.
func (w *world) acknowledgedBefore(tick int64) visible {
	return func(e *element, write *operation) bool {
		excused := e.level == variable.One && (w.mayBeLost(e.added) || w.mayBeLost(write))

		return write.succeededBefore(tick) && !excused
	}
}

// compare checks what a read has returned against the model.
func (c *collection) compare(got []int64, mustShow visible) error {
	known := 0
	for _, e := range c.elements.all() {
		times := occurrences(got, e.added.id)
		removed := e.removed.Load()
		known += times

		switch {
		case times > 1, times > 0 && e.added.outcome() == failed:
			return fmt.Errorf("it shows %d effects of %v", times, e.added)
		case times == 0 && (removed == nil || removed.outcome() == failed) && mustShow(e, e.added):
			return fmt.Errorf("it lacks %v (removal: %v)", e.added, removed)
		case times > 0 && removed != nil && mustShow(e, removed):
			return fmt.Errorf("it still shows %v, after %v", e.added, removed)
		}
	}

	if known < len(got) {
		return fmt.Errorf("%s has elements that nobody has added: %v", c.name, got)
	}

	return nil
}

// awaitConvergence waits until all places of the sites show the same right value, and returns it.
func (c *collection) awaitConvergence(checker string, sites ...*site) (final []int64) {
	c.w.eventually(checker, func(ctx context.Context) (err error) {
		final, err = c.read(ctx, c.w.main.client)
		if err != nil {
			return err
		}

		for _, s := range sites {
			if err := s.atEachPlace(ctx, func(ctx context.Context, at grains.Caller) error { return c.expect(ctx, at, final) }); err != nil {
				return err
			}
		}

		return c.compare(final, c.w.acknowledgedBefore(never))
	})

	return final
}

func (c *collection) expect(ctx context.Context, p variable.Place, want []int64) error {
	got, err := c.read(ctx, p)
	if err == nil && !slices.Equal(got, want) {
		return fmt.Errorf("%s is %v here, and %v at the client", c.name, got, want)
	}
	return err
}

// checkCollections returns the check of a restored cluster.
func checkCollections(all ...*collection) stateCheck {
	return func(ctx context.Context, at grains.Caller, readAt int64) error {
		for _, c := range all {
			got, err := c.read(ctx, at)
			if err != nil {
				return err
			}
			if err := c.compare(got, c.w.acknowledgedBefore(readAt)); err != nil {
				return err
			}
		}

		return nil
	}
}
