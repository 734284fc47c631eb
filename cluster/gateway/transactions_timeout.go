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

// This file limits how long a session's transaction holds locks. In a conflict, a transaction waits only for older transactions,
// and takes the locks of younger ones. A time limit alone is not enough: if a principal keeps beginning slow transactions, one of
// them is always slightly older than the transaction of another session, and uses up all of that transaction's time.
//
// So slow transactions put their principal into debt, which is a duration. The principal's next transactions count as younger by
// the debt, and other transactions take their locks. A transaction whose principal has little debt is slow only because it had to
// wait, so it gets more time than the transactions that it waited for.

// defaultTxnTimeout is the default of Config.BlockTime. A call that waits for the transaction's locks has a timeout three times
// as long.
const defaultTxnTimeout = link.DefaultTimeout / 3

// repaymentFactor is the number of seconds in which one second of debt is repaid.
const repaymentFactor = 10

// debts holds the debts of the principals at one silo. The zero value is empty.
type debts struct {
	mu             sync.Mutex
	repaidAt       map[string]time.Time // by principal, when its debt will be zero
	sizeAfterSweep int                  // the number of entries left after the last sweep of repaidAt
}

func (d *debts) of(principal string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return max(0, time.Until(d.repaidAt[principal])/repaymentFactor)
}

// add increases a principal's debt by amount, up to limit, and returns the new debt.
func (d *debts) add(principal string, amount, limit time.Duration) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()

	now := time.Now()
	if d.repaidAt == nil {
		d.repaidAt = map[string]time.Time{}
	} else if len(d.repaidAt) > 2*d.sizeAfterSweep {
		maps.DeleteFunc(d.repaidAt, func(_ string, repaidTime time.Time) bool { return repaidTime.Before(now) })
		d.sizeAfterSweep = len(d.repaidAt)
	}

	debt := max(0, d.repaidAt[principal].Sub(now)/repaymentFactor)
	debt = max(debt, min(debt+amount, limit))
	d.repaidAt[principal] = now.Add(debt * repaymentFactor)

	return debt
}

// txnTimer adds to the principal's debt while one transaction runs, and aborts the transaction when its time is up. The first
// tenth of the timeout adds no debt. After that the timer ticks once per hundredth of the timeout.
type txnTimer struct {
	client  *client
	start   time.Time
	timeout time.Duration // Config.BlockTime

	// client.mu guards these.
	timer    *time.Timer
	running  *attempt // nil between attempts, and during the commit
	finished bool
}

func (c *client) startTimer() *txnTimer {
	const year = 365 * 24 * time.Hour // multiples of a longer duration could overflow
	t := &txnTimer{client: c, start: time.Now(), timeout: min(cmp.Or(c.node.txnTimeout, defaultTxnTimeout), year)}
	c.mu.Lock()
	defer c.mu.Unlock()

	t.timer = time.AfterFunc(t.timeout/10, t.tick)
	return t
}

func (t *txnTimer) stop() {
	t.client.mu.Lock()
	defer t.client.mu.Unlock()
	t.finished = true
	t.timer.Stop()
}

// tick runs on the timer's goroutine. It aborts the transaction after twice the timeout, or already after the timeout if the
// principal's debt exceeds a fifth of the timeout.
func (t *txnTimer) tick() {
	c := t.client
	c.mu.Lock()
	defer c.mu.Unlock()

	if t.finished {
		return
	}

	step := t.timeout / 100
	a := t.running
	var amount, limit time.Duration

	// The cases decide who is responsible for the delay. No debt accrues between attempts, during the commit, or while the
	// attempt waits for its first result.
	switch {
	case a != nil && a.requests == 0: // The silo waits for the client's function.
		amount = step
		limit = 2 * t.timeout
	case a != nil && a.gotFirstResult: // It may be waiting for another transaction's lock, or pretending to, so half counts as debt.
		amount = step / 2
		limit = t.timeout / 2
	}

	debt := c.debts.add(c.node.Principal, amount, limit)
	age := time.Since(t.start)
	t.finished = age >= 2*t.timeout || age >= t.timeout && debt > t.timeout/5
	if !t.finished {
		t.timer.Reset(step)
	} else if a != nil {
		a.abort(&abortCause{t.timeoutError()})
	}
}

func (t *txnTimer) timeoutError() error {
	return fmt.Errorf("its function has not ended within %v (EdgeConfig.BlockTime). Do slow work before the transaction: %w",
		t.timeout, context.DeadlineExceeded)
}
