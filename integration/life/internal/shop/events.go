package shop

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/integration/life/internal/probe"
)

// Sale is an event.
type Sale struct {
	Round   int64
	Padding []byte
}

// Sales have a subscribed method, and a grain that subscribes by itself.
var Sales = stream.By[string](stream.Of[Sale]("sales"))

// Heard is what a subscriber has received.
type Heard struct {
	Rounds []int64
	Last   stream.Position
}

// add drops repetitions as the manual says. So it loses an event whose position was used before.
func (h *Heard) add(s Sale, at stream.Position) {
	if at > h.Last {
		h.Rounds = append(h.Rounds, s.Round)
		h.Last = at
	}
}

// Report gets the sales of its key from the silos.
type Report interface {
	grains.Keyed[string]
	Rounds(ctx context.Context) ([]int64, error)
}

type report struct {
	grains.Implements[Report]
	heard grains.State[Heard]
}

//grain:subscribe Sales
func (r *report) OnSale(ctx context.Context, s Sale, at stream.Position) error {
	r.heard.Value.add(s, at)
	return r.heard.Save(ctx)
}

func (r *report) Rounds(context.Context) ([]int64, error) { return r.heard.Value.Rounds, nil }

// Auditor subscribes from the position that it has stored.
type Auditor interface {
	grains.Keyed[string]
	Rounds(ctx context.Context) ([]int64, error)
}

type auditor struct {
	grains.Implements[Auditor]
	heard grains.State[Heard]
}

func (a *auditor) OnActivate(context.Context) error {
	_, err := stream.Subscribe(a, Sales.At(a, a.Key()), a.heard.Value.Last, a.onSale)
	return err
}

func (a *auditor) onSale(ctx context.Context, s Sale, at stream.Position) error {
	a.heard.Value.add(s, at)
	return a.heard.Save(ctx)
}

func (a *auditor) Rounds(context.Context) ([]int64, error) { return a.heard.Value.Rounds, nil }

// published reads the first n events of a topic.
func published(ctx context.Context, t stream.Topic[Sale], n int) (rounds []int64, _ error) {
	for e, err := range t.Events(ctx, stream.Start) {
		if err != nil {
			return nil, fmt.Errorf("after the events %v: %w", rounds, err)
		}

		rounds = append(rounds, e.Value.Round)
		if len(rounds) == n {
			return rounds, nil
		}
	}

	return nil, fmt.Errorf("after the events %v: %w", rounds, context.Cause(ctx))
}

func events() []probe.Feature {
	const event = "event"
	return []probe.Feature{deletedEvents(), {
		Name: event, Want: probe.Each,
		Write: func(ctx context.Context, u probe.Use) error {
			return Sales.At(u, u.Key).PublishOnce(ctx, fmt.Sprint(u.Round()), Sale{Round: u.Round()})
		},
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) {
			return published(ctx, Sales.At(u, u.Key), len(u.Rounds))
		},
	}, {
		Name: "subscribed method", Of: event, Want: probe.Each, Lags: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return GetReport(u, u.Key).Rounds(ctx) },
	}, {
		Name: "subscription of a grain", Of: event, Want: probe.Each, Lags: true, Single: true,
		Read: func(ctx context.Context, u probe.Use) ([]int64, error) { return GetAuditor(u, u.Key).Rounds(ctx) },
	}}
}
