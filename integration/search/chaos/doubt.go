package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has two scenarios of mutate.go that need a transaction in doubt. A child client begins the transaction, while the
// proxies hold back what it sends to all silos but one. So its commit record does not reach the ledger's leader, and the call
// times out. A second client asks for the outcome, which aborts the transaction. Then the held bytes are released. The
// transaction must stay aborted, and nobody may have read its writes.

// doubtWithin is the deadline of a transaction that is to end in doubt. It is long enough for the transaction to be submitted. It
// is too short for the client to give up the silent connection, which would drop the held bytes.
const doubtWithin = 500 * time.Millisecond

// txnInDoubt is a transaction that a client has submitted, and whose commit record the proxies hold back.
type txnInDoubt struct {
	*operation
	r    *run
	from *childClient // who has begun it
	by   *childClient // who reaches everybody
	cuts []pair
}

var (
	errNoDoubt    = errors.New("no block that was submitted ended in doubt: the script needs one")
	errNotAborted = errors.New("who asked was not told that the block is aborted: the script needs that")
)

// doubt makes the transaction of an operation end in doubt. During the transaction the client reaches only one silo. opAt returns
// an operation that calls only grains of that silo, or nil if there is none.
func (r *run) doubt(ctx context.Context, opAt func(silo int) *operation) (*txnInDoubt, error) {
	d := &txnInDoubt{r: r}
	var err error
	d.from, err = r.startChildClient(ctx, silos+1)
	if err != nil {
		return nil, err
	}

	d.by, err = r.startChildClient(ctx, silos+2)
	if err != nil {
		return nil, err
	}

	// The ledger's leader is not known here. If the client reaches the leader, the transaction commits, and the next attempt uses
	// another silo. Each silo is tried twice, because a busy machine may be too slow to submit the transaction.
	for attempt := range 2 * silos {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}

		silo := attempt%silos + 1
		d.operation = opAt(silo)
		if d.operation == nil {
			continue
		}
		if err := d.arrive(); err != nil {
			return nil, err
		}

		d.cut(silo)
		err := d.from.call(d.operation, doubtWithin)
		if d.Outcome == unknown && !d.Block.IsZero() {
			return d, nil
		}

		d.heal()
		if err != nil {
			r.say("%s: a block that was to end in doubt: %v", r.name, err)
		}
	}

	return nil, errNoDoubt
}

// cut holds what the client sends to other silos than one.
func (d *txnInDoubt) cut(silo int) {
	for s := range d.r.silos {
		if p := (pair{d.from.place, s + 1}); p.To != silo {
			d.cuts = append(d.cuts, p)
			d.r.fabric.cut(p)
		}
	}
}

func (d *txnInDoubt) heal() {
	for _, p := range d.cuts {
		d.r.fabric.heal(p, false)
	}
	d.cuts = nil
}

// arrive commits another transaction of the same client. Before the cut, that shows that the client knows the leader and has a
// live connection to it. After the cut, it shows that the held bytes have arrived, because they were sent earlier.
func (d *txnInDoubt) arrive() error {
	o := &operation{Client: -1, Kind: register.Read, Key: string(bystanderKey(0)), Own: true}
	if err := d.from.call(o, answerWithin); err != nil {
		return fmt.Errorf("a block of client %d, which reaches all silos: %w", d.from.place, err)
	}
	return nil
}

// ask asks for the outcome of the transaction, which aborts it.
func (d *txnInDoubt) ask() error {
	o := &operation{Client: -1, Kind: inquiry, Key: d.Key, Block: d.Block}
	if err := d.by.call(o, askWithin); err != nil {
		return fmt.Errorf("ask what became of block %v: %w", d.Block, err)
	}

	d.r.history.settle(d.operation, o.Result)
	if o.Result != txn.Aborted {
		return fmt.Errorf("block %v: %w: %v", d.Block, errNotAborted, o.Result)
	}

	return nil
}

// readAborted lets a write of a register end in doubt, has it aborted, and then reads the register. The read must not return
// the aborted value.
func (r *run) readAborted(ctx context.Context) error {
	d, err := r.doubt(ctx, func(silo int) *operation {
		for i := range registers {
			if key := string(registerKey(i)); r.has(silo, "register.Register", key) {
				return &operation{Client: -1, Kind: register.Write, Key: key, Own: true}
			}
		}

		return nil
	})
	if err != nil {
		return err
	}

	err = d.ask()
	if err == nil {
		// The register has been told that the transaction is submitted. Only the client that began the transaction would tell it
		// the outcome.
		err = d.by.call(&operation{Client: -1, Kind: register.Read, Key: d.Key}, answerWithin)
	}

	d.heal()
	return errors.Join(err, d.arrive())
}

// askBeforeCommit asks for the outcome of a transfer before its commit record arrives. The transfer must stay aborted.
func (r *run) askBeforeCommit(ctx context.Context) error {
	d, err := r.doubt(ctx, func(silo int) *operation {
		for i := range accounts {
			if key := string(accountKey(i)); r.has(silo, "bank.Account", key) {
				return &operation{Client: -1, Kind: transfer, Key: key, To: string(accountKey((i + 1) % accounts)), Amount: 1, Own: true}
			}
		}

		return nil
	})
	if err != nil {
		return err
	}

	err = d.ask()
	d.heal()
	err = errors.Join(err, d.arrive())
	hold(ctx, time.Second) // for what has arrived to be done

	return err
}

// has reports whether a silo has a grain.
func (r *run) has(silo int, kind, key string) bool {
	owner, ok := r.load.clients[0].View().Owner(wire.NewID(kind, key))
	return ok && owner.Addr == r.addrs[silo-1]
}
