package gateway

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
)

// This file bounds the time for which a session's atomic block holds locks. In a conflict, a block waits only for older
// blocks, and takes the locks of younger ones. A time limit alone is not enough: if a principal keeps beginning slow blocks,
// one of them is always just older than the block of another session, and leaves that block no time.
//
// So slow blocks put their principal into debt, which is a duration. The principal's next blocks count as younger by the
// debt, and others take their locks. A block whose principal has little debt is late only because it has waited, so it gets
// more time than the blocks that it has waited for.

// defaultBlockTime is that of Config.BlockTime. A call that waits for the block's locks has three times as long.
const defaultBlockTime = link.DefaultTimeout / 3

// repayment is the rate at which a debt shrinks: one second of debt passes in so many seconds.
const repayment = 10

// debts are those of the principals at one silo. The zero value has none.
type debts struct {
	mu   sync.Mutex
	paid map[string]time.Time // by principal, when its debt will be zero
	kept int                  // how many entries the last sweep of paid has left
}

func (d *debts) of(principal string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return max(0, time.Until(d.paid[principal])/repayment)
}

// add raises a debt up to a limit, and returns it.
func (d *debts) add(principal string, more, limit time.Duration) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()

	now := time.Now()
	if d.paid == nil {
		d.paid = map[string]time.Time{}
	} else if len(d.paid) > 2*d.kept {
		maps.DeleteFunc(d.paid, func(_ string, paid time.Time) bool { return paid.Before(now) })
		d.kept = len(d.paid)
	}

	debt := max(0, d.paid[principal].Sub(now)/repayment)
	debt = max(debt, min(debt+more, limit))
	d.paid[principal] = now.Add(debt * repayment)

	return debt
}

// blockTimer adds to the principal's debt while one block runs, and aborts the block when its time is over. The first tenth
// of the time is free. From then on it ticks after each hundredth.
type blockTimer struct {
	client *client
	began  time.Time
	most   time.Duration // Config.BlockTime

	// client.mu guards these.
	timer   *time.Timer
	running *attempt // nil between attempts, and during the commit
	over    bool
}

func (c *client) startTimer() *blockTimer {
	const year = 365 * 24 * time.Hour // the multiples of a longer time could overflow
	w := &blockTimer{client: c, began: time.Now(), most: min(cmp.Or(c.guest.blockTime, defaultBlockTime), year)}
	c.mu.Lock()
	defer c.mu.Unlock()

	w.timer = time.AfterFunc(w.most/10, w.tick)
	return w
}

func (w *blockTimer) stop() {
	w.client.mu.Lock()
	defer w.client.mu.Unlock()
	w.over = true
	w.timer.Stop()
}

// tick runs on the timer's goroutine. It ends the block after twice the time, or after the time if the principal's debt is
// above a fifth of it.
func (w *blockTimer) tick() {
	c := w.client
	c.mu.Lock()
	defer c.mu.Unlock()

	if w.over {
		return
	}

	step := w.most / 100
	a := w.running
	var more, limit time.Duration

	// The cases say whose fault the delay is. Nothing is owed between attempts, during the commit, or while the attempt
	// waits for its first result.
	switch {
	case a != nil && a.requests == 0: // The silo waits for the guest's function.
		more = step
		limit = 2 * w.most
	case a != nil && a.answered: // It may wait for another block's lock, or pretend to. So it owes half.
		more = step / 2
		limit = w.most / 2
	}

	debt := c.debts.add(c.guest.Principal, more, limit)
	age := time.Since(w.began)
	w.over = age >= 2*w.most || age >= w.most && debt > w.most/5
	if !w.over {
		w.timer.Reset(step)
	} else if a != nil {
		a.end(&abortCause{w.late()})
	}
}

func (w *blockTimer) late() error {
	return fmt.Errorf("its function has not ended within %v (EdgeConfig.BlockTime). Do slow work before the block: %w", w.most, context.DeadlineExceeded)
}
