package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	states "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The silo calls Erase when an administrator erases a grain. The erasure runs in a turn that does not activate the grain
// (runWithoutGrain, in durable_rewrite.go). In that turn it:
//
//  1. backs off if calls are in progress that have yielded their turn early (turn_single_transaction.go);
//  2. refuses all other calls, and fences all turns, so that none can save the erased state again;
//  3. discards the in-memory state that the grain's previous silo has handed over, and the grain's ordered calls;
//  4. erases the stored state, and checks that this silo still holds the slot;
//  5. ends the activation.

var errErased = errors.New("an administrator is erasing it")

// Erase waits for a turn of a grain, and ends its activation without OnDeactivate, which might save. Then it calls
// erase. The next activation begins after that. The error is a *view.Refusal if this silo does not serve the grain.
func (h *Host) Erase(ctx context.Context, id wire.ID, erase func(states.Owner) error) error {
	h.erasing.Add(1)
	defer h.erasing.Add(-1)

	for {
		var e erasure
		err := h.runWithoutGrain(ctx, id, "an administrator", func(a *activation) runner {
			e = erasure{a: a, erase: erase}
			return &e
		})

		switch {
		case e.ran: // err is ignored, because the erasure has fenced its own turn along with all others
			return e.err
		case err != errTxnsInProgress:
			return err
		case !backoff.Sleep(ctx, eraseRetryDelay):
			return fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}

// errTxnsInProgress means that calls are in progress which have yielded their turn early. Erase waits for them as it does for a call
// that has the turn. It waits without the turn, because they may need it again.
var errTxnsInProgress = errors.New("transactions of the grain are in progress")

const eraseRetryDelay = 10 * time.Millisecond

// erasure is the runner for the turn of an Erase.
type erasure struct {
	a     *activation
	erase func(states.Owner) error
	ran   bool
	err   error
}

// Run implements runner.
func (e *erasure) Run(context.Context, any) error {
	a := e.a
	a.scheduler.lock()
	if a.scheduler.countYieldedEarly() > 0 {
		a.scheduler.unlock()
		return errTxnsInProgress
	}

	a.scheduler.unlockAndWound(a.scheduler.kill())
	a.scheduler.fenceTurns(errErased) // reentrant methods may be waiting to continue
	defer a.host.stopInBackground(a, errErased.Error())

	a.host.handovers.take(a.id(), a.token)
	a.host.ordered.discard(a.id())
	e.err = e.erase(a.owner())
	if e.err == nil {
		e.err = a.checkGrant() // otherwise another silo may have loaded the grain meanwhile
	}

	e.ran = true
	return nil
}
