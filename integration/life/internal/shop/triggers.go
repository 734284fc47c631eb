package shop

import (
	"context"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// What triggers watch. Each holds the last round.
var (
	Due     = variable.By[string](variable.Register[int64]("due"))
	Closing = variable.Register[int64]("closing")
)

var onDue = dataflow.TriggerEach("on-due", Due, func(ctx context.Context, c grains.Caller, key string) error {
	return noteRound(ctx, Due.At(c, key), book(c, "due", key))
})

var onClosing = dataflow.Trigger("on-closing", Closing, func(ctx context.Context, c grains.Caller) error {
	return noteRound(ctx, Closing.On(c), book(c, "closing", probe.Kept))
})

func noteRound(ctx context.Context, from *variable.RegisterHandle[int64], in Notebook) error {
	round, _, err := from.Value(ctx)
	if err != nil {
		return err
	}
	return in.Note(ctx, round, "")
}

// lastNoted reads the last line of a notebook: a trigger may run twice for one round, or once for two.
func lastNoted(work string) func(context.Context, probe.Use) ([]int64, error) {
	return func(ctx context.Context, u probe.Use) ([]int64, error) {
		lines, err := book(u, work, u.Key).Lines(ctx)
		if len(lines) == 0 {
			return nil, err
		}
		return probe.One(lines[len(lines)-1].Round, err)
	}
}

func triggers() []probe.Feature {
	return []probe.Feature{{
		Name: "trigger of a family", Want: probe.Last, Lags: true, Read: lastNoted("due"),
		Write: func(ctx context.Context, u probe.Use) error { return Due.At(u, u.Key).Set(probe.Sure(ctx), u.Round()) },
	}, {
		Name: "trigger of one variable", Want: probe.Last, Lags: true, Single: true, Read: lastNoted("closing"),
		Write: func(ctx context.Context, u probe.Use) error { return Closing.On(u).Set(probe.Sure(ctx), u.Round()) },
	}}
}
