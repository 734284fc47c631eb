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

// A block waits only for older ones, and those of sessions end within their time. That alone is not enough. If a principal keeps
// beginning slow blocks, one of them is always just older than that of another session, and leaves it no time.
//
// So slow blocks put their principal into debt. Its next blocks count as younger by the debt, and others take their locks. A block
// whose principal has little debt has only waited, and gets more time than the blocks that it has waited for.

// defaultBlockTime is that of Config.BlockTime. A call that waits for the block's locks has three times as long.
const defaultBlockTime = link.DefaultTimeout / 3

// repayment is how many times its length a debt takes to pass.
const repayment = 10

// debts are those of the principals at one silo. The zero value has none.
type debts struct {
	mu   sync.Mutex
	paid map[string]time.Time // when each has passed
	kept int                  // by the last sweep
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

// watch keeps the time of one block. The first tenth is free. From then on it looks at the block after each hundredth.
type watch struct {
	client *client
	began  time.Time
	most   time.Duration

	// client.mu guards these.
	timer   *time.Timer
	running *attempt // nil between attempts, and during the commit
	over    bool
}

func (c *client) startWatch() *watch {
	const year = 365 * 24 * time.Hour // the multiples of a longer time could overflow
	w := &watch{client: c, began: time.Now(), most: min(cmp.Or(c.guest.blockTime, defaultBlockTime), year)}
	c.mu.Lock()
	defer c.mu.Unlock()
	w.timer = time.AfterFunc(w.most/10, w.look)
	return w
}

func (w *watch) stop() {
	w.client.mu.Lock()
	defer w.client.mu.Unlock()
	w.over = true
	w.timer.Stop()
}

func (w *watch) look() {
	c := w.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.over {
		return
	}
	step, a := w.most/100, w.running
	var more, limit time.Duration
	switch {
	case a != nil && a.requests == 0:
		more, limit = step, 2*w.most
	case a != nil && a.answered: // It may wait for another's lock, or only pretend to. Those who wait owe less than the holder.
		more, limit = step/2, w.most/2
	}
	debt, age := c.debts.add(c.guest.Principal, more, limit), time.Since(w.began)
	if w.over = age >= 2*w.most || age >= w.most && debt > w.most/5; !w.over {
		w.timer.Reset(step)
	} else if a != nil {
		a.end(&cutShort{w.late()})
	}
}

func (w *watch) late() error {
	return fmt.Errorf("its function has not ended within %v (EdgeConfig.BlockTime). Do slow work before the block: %w", w.most, context.DeadlineExceeded)
}
