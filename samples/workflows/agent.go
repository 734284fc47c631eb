package workflows

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Allowed is the user's answer to Services.AskUser. Send it with InRound, so that it applies only to the question that was asked.
var Allowed = txn.Signal[bool]("allowed")

// Agent asks a model, uses the tool that it names, and repeats that until the model says "done". The user must allow each use of the
// tool "delete" within a day, or the run fails.
var Agent = txn.Saga("agent",
	txn.Call(think, nil).Timeout(10*time.Minute),
	txn.Call(askUser, nil).If(isRisky),
	txn.Await(Allowed, applyAnswer, nil).If(isRisky).Timeout(day),
	txn.Call(useTool, nil).If(hasTool).
		BackTo("think", func(c *Chat) bool { return c.Tool != "done" }))

// Chat has the model's last choice, and the text that the model reads.
type Chat struct{ Tool, Text string }

func isRisky(c *Chat) bool { return c.Tool == "delete" }
func hasTool(c *Chat) bool { return c.Tool != "" && c.Tool != "done" }

func think(ctx context.Context, _ grains.Caller, c *Chat) (err error) {
	c.Tool, err = servicesOf(ctx).AskModel(ctx, grains.CallKey(ctx), c.Text)
	return err
}

func askUser(ctx context.Context, _ grains.Caller, _ *Chat) error {
	try := txn.TryOf(ctx)
	return servicesOf(ctx).AskUser(ctx, try.Key, try.Run, Allowed.Round(ctx))
}

// applyAnswer applies the user's answer. After a refusal, the tool is not used.
func applyAnswer(_ context.Context, _ grains.Caller, c *Chat, allowed bool) error {
	if !allowed {
		c.Tool = ""
		c.Text = c.Text + "[refused]"
	}
	return nil
}

func useTool(ctx context.Context, _ grains.Caller, c *Chat) error {
	result, err := servicesOf(ctx).UseTool(ctx, grains.CallKey(ctx), c.Tool)
	c.Text += result
	return err
}
