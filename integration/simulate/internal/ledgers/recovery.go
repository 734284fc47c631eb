package ledgers

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/ledgers/bank"
	"github.com/martinelli-go/martinelli/txn"
)

// These checks run when the faults have ended.

// patience is how long the engine may take for anything then. The manual promises a few seconds.
const patience = 20 * time.Second

// eventually repeats a check until it succeeds. The checker fails if that takes too long.
func (w *world) eventually(checker string, check func(context.Context) error) {
	for began := time.Now(); ; time.Sleep(50*time.Millisecond + time.Since(began)/3) {
		last := time.Since(began) > patience

		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		err := check(ctx)
		cancel()

		if err == nil {
			return
		}
		if last {
			w.Fail(checker, "after %v without faults: %v", patience, err)
		}
	}
}

// check runs the final checks. Recovery must finish by itself, so nobody asks for an outcome before it has.
func (w *world) check() {
	c := w.cluster.Load()
	w.eventually("recovery", c.isServing)
	w.eventually("in-doubt", c.isSettled)

	for _, t := range w.transactions.All() {
		answered := t.result().outcome != unknown
		if !t.id.IsZero() && !(answered && t.idOfPart) {
			w.eventually("outcomes", func(context.Context) error { return w.askForOutcome(w.anySilo(), t, answered) })
		}
	}

	w.eventually("locks", w.lockEverything)
	w.eventually("in-doubt", c.isSettled)
	w.eventually("replicas", c.isIdentical)
	w.checkTallies()
	w.checkHistory()
}

// isServing checks that all machines that stay serve, by the newest view.
func (c *cluster) isServing(context.Context) error {
	newest := c.membership.newest()

	for _, m := range c.machines.All() {
		s := m.silo.Load()
		if m.gone.Load() {
			continue
		}
		if !slices.Contains(c.staying(), s) || s.views.Current() != newest {
			return fmt.Errorf("%s does not serve", m.id)
		}
		if _, alive := newest.Has(s.run); !alive {
			return fmt.Errorf("%s is removed", s.name)
		}
	}

	return nil
}

// isSettled checks that no ledger waits for a decision, or keeps one for another ledger.
func (c *cluster) isSettled(context.Context) error {
	for _, g := range c.groups {
		if prepares, decisions := g.reference.Pending(); prepares+decisions > 0 {
			return fmt.Errorf("ledger %d has %d prepares, and %d commits that are not settled", g.number, prepares, decisions)
		}
	}

	return nil
}

// isIdentical checks that all replicas have caught up, and write the same snapshot as the reference.
func (c *cluster) isIdentical(context.Context) error {
	for _, g := range c.groups {
		want := c.w.snapshotOf(g.reference)

		for _, r := range g.replicas() {
			if !bytes.Equal(c.w.snapshotOf(r.ledger), want) {
				return fmt.Errorf("the snapshot of ledger %d at %s, position %d, differs from that at %d", g.number, r.silo.name, r.ledger.Pos(), g.position())
			}
		}
	}

	return nil
}

// lockEverything runs a transaction that reads and changes all books that others have shared, and takes all purses.
func (w *world) lockEverything(ctx context.Context) error {
	t := &transaction{way: "caller-begins"}
	t.ID = w.Tick()
	for _, key := range w.keys() {
		t.Steps = append(t.Steps, bank.Step{Key: key}, bank.Step{Key: key, Append: true})
	}

	c := w.anySilo().caller
	receipt, err := txn.AtomicValue(ctx, c, func(ctx context.Context) (bank.Receipt, error) {
		for purse := int64(0); purse < purses && w.plan.On("coins"); purse++ {
			if err := bank.GetPurse(c, purse).Put(ctx, 0); err != nil {
				return bank.Receipt{}, err
			}
		}

		return t.Perform(ctx, c)
	})

	if err == nil {
		t.receipt = &receipt
	}
	w.record(t, answer{outcome: w.outcomeOf(err), text: fmt.Sprint("the last transaction returns ", err)})
	w.transactions.Add(t)

	return err
}
