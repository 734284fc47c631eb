package shop

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the features of texts and lists, and of views over them. Each round appends its number n, and replaces the
// first element by -n. That is the content that marked expects.

// Recipe is a struct of sequences.
//
//crdt:lattice
type Recipe struct {
	Title *crdt.Text
	Steps *crdt.List[int64]
	Order *crdt.MovableList[int64]
}

// Texts have a number in each line. A device writes Memo.
var (
	Minutes = variable.By[string](variable.Text("minutes"))
	Memo    = variable.Text("memo")
	Queue   = variable.By[string](variable.List[int64]("queue"))
	Column  = variable.By[string](variable.MovableList[int64]("column"))
	Recipes = variable.By[string](variable.Of[*Recipe]("recipes"))
)

// Views of them. A device can compute Memorised by itself.
var (
	Minuted   = flow.Map("minuted", flow.Each(Minutes), func(l flow.Entry[string, string]) tagged { return tagged{Key: l.Key, Value: numberIn(l.Value)} })
	Memorised = flow.Map("memorised", flow.From(Memo), numberIn)
	Lined     = flow.Intersection("lined", flow.Each(Queue), flow.Each(Column))
)

// bullet begins each line. It is one code point, two units of UTF-16, and four bytes.
const bullet = "🍷"

func lineOf(n int64) string { return fmt.Sprint(bullet, n, "\n") }

func numberIn(line string) int64 {
	n, _ := strconv.ParseInt(strings.Trim(line, bullet+"\n"), 10, 64) // anything else shows as 0
	return n
}

func numbersIn(text string) (all []int64) {
	for line := range strings.Lines(text) {
		all = append(all, numberIn(line))
	}
	return all
}

// jot makes a text show what [marked] wants, unless it does.
func jot(ctx context.Context, text *variable.TextHandle, u probe.Use) error {
	has, err := jotted(ctx, text)
	if err != nil || slices.Contains(has, u.Round()) {
		return err
	}

	mark := 0
	if len(has) > 0 {
		mark = len([]rune(lineOf(has[0])))
	}

	return errors.Join(text.Splice(ctx, 0, mark, lineOf(-u.Round())), text.Append(ctx, lineOf(u.Round())))
}

func jotted(ctx context.Context, text *variable.TextHandle) ([]int64, error) {
	value, err := text.Value(ctx)
	return numbersIn(value), err
}

func inOrder(all iter.Seq[int64], err error) ([]int64, error) {
	if err != nil {
		return nil, err
	}
	return slices.Collect(all), nil
}

// editAll changes each sequence of a key in one transaction. An insertion would count twice, so the notebook reports whether it
// was made.
func editAll(ctx context.Context, u probe.Use) error {
	return txn.Atomic(ctx, u, func(ctx context.Context) error {
		n := u.Round()
		notes := book(u, "edit", u.Key)
		queue := Queue.At(u, u.Key)
		column := Column.At(u, u.Key)

		if made, err := notes.Lines(ctx); err != nil || slices.Contains(made, Line{Round: n}) {
			return err
		}

		marks := min(len(u.Rounds)-1, 1)
		return errors.Join(notes.Note(ctx, n, ""), jot(ctx, Minutes.At(u, u.Key), u),
			queue.Remove(ctx, 0, marks), queue.Insert(ctx, 0, -n), queue.Append(ctx, n),
			column.Remove(ctx, 0, marks), column.Append(ctx, n, -n), column.Move(ctx, len(u.Rounds), 0),
			Recipes.At(u, u.Key).Mutate(ctx, func(r *Recipe, as *minter) (*Recipe, error) { return r.with(as, n) }))
	})
}

// with appends a round to each part, and returns the delta.
func (r *Recipe) with(as *minter, round int64) (*Recipe, error) {
	title, errTitle := r.Title.Splice(as, r.Title.Len(), 0, lineOf(round))
	steps, errSteps := r.Steps.Splice(as, r.Steps.Len(), 0, round)
	order, errOrder := r.Order.Splice(as, r.Order.Len(), 0, round)
	return &Recipe{Title: title, Steps: steps, Order: order}, errors.Join(errTitle, errSteps, errOrder)
}

// shownText gets a text as an administrator does.
func shownText(ctx context.Context, u probe.Use) ([]int64, error) {
	data, err := u.Data(ctx)
	if err != nil {
		return nil, err
	}

	var text string
	for r, failed := range data.Get(ctx, Minutes.Name, u.Key) {
		err = failed
		if err == nil {
			err = json.Unmarshal(r.Value, &text)
		}
	}

	return numbersIn(text), err
}

func texts() []probe.Feature {
	const text = "Text"
	return []probe.Feature{{
		Name: text, Want: marked, Lags: true, Write: editAll,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return jotted(ctx, Minutes.At(u, u.Key)) },
	}, {
		Name: "List", Of: text, Want: marked, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return inOrder(Queue.At(u, u.Key).All(ctx)) },
	}, {
		Name: "MovableList", Of: text, Want: marked, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return inOrder(Column.At(u, u.Key).All(ctx)) },
	}, {
		Name: "struct of sequences", Of: text, Want: func(rounds []int64) []int64 { return slices.Repeat(rounds, 3) }, Lags: true,
		Read: func(ctx context.Context, u probe.Use) (all []int64, err error) {
			err = Recipes.At(u, u.Key).Read(ctx, func(r *Recipe) { all = slices.Concat(numbersIn(r.Title.Value()), r.Steps.Values(), r.Order.Values()) })
			return all, err
		},
	}, {
		Name: "view of texts", Of: text, Want: marked, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.ValuesAt(ctx, dataflow.On(u, Minuted).All, u.Key)
		},
	}, {
		Name: "view of lists", Of: text, Want: marked, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return probe.ValuesAt(ctx, dataflow.On(u, Lined).All, u.Key)
		},
	}, {
		Name: "text that an administrator gets", Of: text, Want: marked, Lags: true, Single: true, Read: shownText,
	}}
}

// memos are typed offline. A round pushes what the round before has typed.
func memos() []probe.Feature {
	const pad, typed = "pad", "text that waits on a device, and its view there"
	return []probe.Feature{{
		Name: typed, Want: probe.Both(marked, marked), Single: true, OnDevice: true,
		Write: func(ctx context.Context, u probe.Use) error {
			push := func(n *edge.Node) error { return errors.Join(n.Hold(ctx, Memo.On(n)), n.Flush(ctx), n.CatchUp(ctx)) }
			return u.Steps(
				func() error { return u.OnDevice(ctx, pad, true, push) },
				func() error {
					return u.OnDevice(ctx, pad, false, func(n *edge.Node) error { return jot(ctx, Memo.On(n), u) })
				})
		},
		Read: offline(pad, func(ctx context.Context, n *edge.Node) ([]int64, error) {
			text, err := jotted(ctx, Memo.On(n))
			view, failed := probe.Sorted(dataflow.On(n, Memorised).All(ctx))
			return slices.Concat(text, view), errors.Join(err, failed)
		}),
	}, {
		Name: "text that has waited on a device", Of: typed, Want: probe.Earlier, Lags: true, Single: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			text, err := jotted(ctx, Memo.On(u))
			return slices.DeleteFunc(text, func(n int64) bool { return n < 0 || n == u.Round() }), err
		},
	}}
}
