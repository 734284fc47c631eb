// Package workflows has everyday workflows as sagas: a subscription, a batch job, an approval, a rate-limited queue, an agent,
// and a shipment that can be repaired. Each is in a file of its own.
package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

const day = 24 * time.Hour

// Services stands for the other systems that the workflows call. The silo passes it to Grains.
//
// A request may be repeated, and then has the same key. An error is retried, unless it is a txn.Final, as for a declined card.
type Services interface {
	Charge(ctx context.Context, key, customer string) error
	PayOut(ctx context.Context, key, claim string) error
	Notify(ctx context.Context, key, claim, verdict string) error
	Mail(ctx context.Context, key, template, about string) error
	Convert(ctx context.Context, key string, item int) error
	Report(ctx context.Context, key string, converted int) error
	AskModel(ctx context.Context, key, text string) (tool string, err error)
	AskUser(ctx context.Context, key, chat string, round int) error
	UseTool(ctx context.Context, key, tool string) (result string, err error)
	PrintLabel(ctx context.Context, key, address string) error
}

func servicesOf(ctx context.Context) Services { return txn.Dependency[Services](ctx) }

// mail sends a message about the run of the current step.
func mail(ctx context.Context, template string) error {
	return servicesOf(ctx).Mail(ctx, grains.CallKey(ctx), template, txn.TryOf(ctx).Run)
}
