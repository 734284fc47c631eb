package world

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

// With the draw following, the application has no //grain:place ledger, and silos move its kinds for the least gain. With
// following=2, accounts are slow while they are with their ledger, so that they are spread again.
const (
	followingTunings = "AttractGain=1us"
	slowAtLeader     = 2
)

// slowDownAtLeader makes the transactions of accounts take time while the client sees them placed with their ledger.
func (s *site) slowDownAtLeader(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
	if kind := call.Grain.Kind(); kind == "app.Account" && !call.InBlock && s.client != nil && s.client.View().WithLedger(kind) {
		time.Sleep(2 * time.Millisecond)
	}

	return next(ctx)
}
