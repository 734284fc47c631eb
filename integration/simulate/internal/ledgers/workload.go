package ledgers

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/ledgers/bank"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/txn"
)

// startWorkloads begins operations until ctx ends. The group waits for all of them.
func (w *world) startWorkloads(ctx context.Context) *sync.WaitGroup {
	var load sync.WaitGroup

	// The pauses grow, so that a long run costs little more than a short one. Operations begin in bursts, so that they collide.
	repeat := func(pause time.Duration, operation func(*node)) {
		load.Go(func() {
			for ; backoff.Sleep(ctx, model.UpTo(pause)); pause += pause / 6 {
				for range model.Pick(1, 1, 2, 3) {
					if n := w.anyNode(); n != nil {
						load.Go(func() { operation(n) })
					}
				}
			}
		})
	}

	repeat(200*time.Millisecond, w.write)
	repeat(1500*time.Millisecond, w.read)
	if w.plan.On("coins") {
		repeat(800*time.Millisecond, w.moveCoin)
		repeat(800*time.Millisecond, w.countCoins)
	}

	load.Go(func() {
		for pause := time.Second; backoff.Sleep(ctx, model.UpTo(pause)); pause *= 3 {
			w.awaitStep()
			w.keepBackup()
			w.checkTallies()
		}
	})

	return &load
}

func (w *world) keepBackup() {
	if backup := w.readContents(); backup != nil {
		w.backups.Add(backup)
	}
}

// outcome is what a caller knows of a transaction.
type outcome string

const (
	succeeded outcome = "succeeded"
	failed    outcome = "failed"
	unknown   outcome = "unknown"
)

var errCallerEnded = errors.New("the caller's process has ended")

// requestTimeout is the longest deadline of a request.
const requestTimeout = 6 * time.Second

// request runs the body of an operation at a node, with a random deadline. It counts the outcome under the name what.
func (w *world) request(n *node, what string, body func(context.Context, grains.Caller) error) (outcome, error) {
	timeout := model.Pick(time.Second, requestTimeout, requestTimeout)
	if w.plan.On("short-deadlines") && model.OneIn(3) {
		timeout = model.UpTo(8*w.latency() + time.Millisecond)
	}

	ctx, cancel := context.WithTimeout(n.life, timeout)
	defer cancel()

	err := body(ctx, n.caller)
	if !n.runs() {
		err = errCallerEnded
	}

	result := w.outcomeOf(err)
	w.Count(what + plan.OutcomeSeparator + string(result))

	return result, err
}

// outcomeOf interprets an error as the manual does.
func (w *world) outcomeOf(err error) outcome {
	_, inDoubt := txn.IDOf(err)

	switch {
	case err == nil, errors.Is(err, txn.ErrReplyLost):
		return succeeded
	case inDoubt, errors.Is(err, grains.ErrUnknown), errors.Is(err, errCallerEnded):
		return unknown
	case errors.Is(err, bank.ErrNotForwarded):
	case !errors.Is(err, txn.ErrAborted) && !errors.Is(err, grains.ErrNotExecuted) && !errors.Is(err, bank.ErrDeclined):
		w.Fail("errors", "this error does not say whether the transaction has had an effect: %v", err)
	}

	return failed
}
