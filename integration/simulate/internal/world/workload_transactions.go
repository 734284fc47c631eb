package world

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// transactions reads books and appends to them, as in Elle's list-append test. Some also change variables or leave background work.
type transactions struct {
	*world
	made list[*transaction] // those that have returned
}

type transaction struct {
	*operation
	app.Transaction
	receipt *app.Receipt // nil unless the caller got one
	sales   []int64      // what an audit has read of Sales, under the key of its first step
	isAudit bool
}

func startTransactions(w *world) workload {
	l := &transactions{world: w}
	w.repeat(4, 300*time.Millisecond, l.write)
	w.repeat(1, 300*time.Millisecond, l.read)
	w.repeat(1, 700*time.Millisecond, l.audit)

	if w.plan.On("bursts") {
		w.repeat(1, 4*time.Second, func() {
			var burst sync.WaitGroup
			for range 12 {
				burst.Go(func() {
					l.write()
					l.write()
				})
			}

			burst.Wait()
		})
	}

	w.keepReading(app.SaleCounts, app.BookSizes)
	return combined(workload{check: l.checkTurns}, workload{l.check, l.checkRestored})
}

// checkTurns checks that each method had its turn when its transaction returned.
func (l *transactions) checkTurns() {
	for _, id := range app.Overlapped.Order() {
		l.fail("turns", "another turn ran beside the method of #%d, after its transaction had returned", id)
	}
}

// draw returns a transaction that appends to each book at most once, and often reads first.
func (l *transactions) draw() (t app.Transaction) {
	keys := l.keys()
	rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	keys = keys[:min(len(keys), pick(1, 2, 2, 3))]
	var later []app.Step
	for _, key := range keys {
		reads := oneIn(2)
		t.Steps = append(t.Steps, app.Step{Key: key, Append: !reads})
		if reads && !oneIn(3) {
			later = append(later, app.Step{Key: key, Append: true})
		}
	}

	t.Steps = append(t.Steps, later...)
	t.Decline = oneIn(12)
	t.Padding = int64(pick(0, l.plan.Value("padding")))

	if slices.Contains(t.Steps, app.Step{Key: keys[0], Append: true}) {
		t.Sale = l.plan.On("sales") && !oneIn(3)
		t.OnOne, t.Validate = l.plan.On("replica-counts"), t.Sale && oneIn(4)
		t.Deferred = l.plan.On("deferred") && oneIn(6)
	}

	return t
}

func (l *transactions) write() {
	t := &transaction{Transaction: l.draw()}
	way := pick("plain", "plain", "plain", "idempotent")
	for _, other := range []string{"caller-begins", "planned"} {
		if l.plan.On(other) && oneIn(3) {
			way = other
		}
	}

	if way == "plain" && l.plan.On("no-directive") {
		way = "edited"
	}

	t.operation = l.begin("transaction %s %+v", way, t.Transaction)
	t.ID = t.id

	// An interceptor keeps a method from being pipelined, so it needs its turn back between two attempts.
	t.needsTurn = way == "planned" || way == "edited" || way != "caller-begins" && interceptsCalls(l.plan)
	at := l.main.anyPlace()
	err := l.attempt(at, t.operation, func(ctx context.Context, c grains.Caller) error { return t.run(ctx, c, way) })
	if id, inDoubt := txn.IDOf(err); inDoubt {
		l.note("#%d is in doubt: %v", t.id, err)
		if (way == "plain" || way == "edited") && oneIn(2) {
			err = l.retry(at, t, id, way)
		} else {
			err = l.askForOutcome(at, t, id, err)
		}
	}

	l.finish(t.operation, at.name, err)
	l.made.add(t)
	if way == "caller-begins" && t.Sale && t.hasReceipt() {
		l.readOwnCommit(at, t.operation, func(c grains.Caller) *variable.SetHandle[int64] { return app.Sales.At(c, t.Steps[0].Key) })
	}
	if key := t.Steps[0].Key; oneIn(40) {
		l.do(l.begin("deactivate %s", key), func(ctx context.Context, c grains.Caller) error { return app.GetAccount(c, key).Deactivate(ctx) })
	}
}

func (t *transaction) run(ctx context.Context, c grains.Caller, way string) (err error) {
	var receipt app.Receipt
	switch first := app.GetAccount(c, t.Steps[0].Key); way {
	case "plain":
		receipt, err = first.Run(ctx, t.Transaction)
	case "edited":
		receipt, err = first.RunEdited(ctx, t.Transaction)
	case "idempotent":
		receipt, err = first.RunIdempotent(ctx, t.Transaction)
	case "planned":
		receipt, err = first.RunPlanned(ctx, t.Transaction)
	default:
		receipt, err = txn.AtomicValue(ctx, c, func(ctx context.Context) (app.Receipt, error) { return t.Perform(ctx, c) })
	}

	if err == nil {
		t.receipt = &receipt
	}

	return err
}

// retry repeats a call in doubt, perhaps after its silo has shut down.
func (l *transactions) retry(at *place, t *transaction, id txn.ID, way string) error {
	l.count("a transaction in doubt is retried")
	time.Sleep(upTo(pick(0, 4*time.Second)))
	err := l.attempt(at, t.operation, func(ctx context.Context, c grains.Caller) error { return t.run(txn.Retry(ctx, id), c, way) })
	if errors.Is(err, txn.ErrReplyLost) {
		return nil
	}

	return err
}

// askForOutcome returns doubt if it gets no answer. All silos are one principal, so one may ask for another.
func (l *transactions) askForOutcome(at *place, t *transaction, id txn.ID, doubt error) error {
	l.count("a transaction in doubt is asked about")
	if silos := l.main.serving(); at.Caller != grains.Caller(l.main.client) && len(silos) > 0 {
		at = &pick(silos...).place
	}

	return l.attempt(at, t.operation, func(ctx context.Context, c grains.Caller) error {
		switch result, err := txn.Outcome(ctx, c, id); {
		case err == nil && result == txn.Committed:
			return nil
		case err == nil && result == txn.Aborted:
			return txn.ErrAborted
		}

		return doubt
	})
}

// read reads one book, in a transaction that its grain begins.
func (l *transactions) read() {
	key := pick(l.keys()...)
	t := l.reading("read-book", key)
	t.needsTurn = true

	l.do(t.operation, func(ctx context.Context, c grains.Caller) error {
		book, err := app.GetAccount(c, key).Read(ctx)
		t.receipt = &app.Receipt{Reads: []app.Book{book}}
		return err
	})

	l.made.add(t)
}

// audit reads some books, and the variables of the first, as of one moment.
func (l *transactions) audit() {
	keys := l.keys()[rand.IntN(l.plan.Value("keys")):]
	t := l.reading("audit", keys...)
	t.isAudit = l.plan.On("sales") && oneIn(2)
	l.do(t.operation, func(ctx context.Context, c grains.Caller) error { return t.readAtomic(ctx, c) })
	l.made.add(t)
}

func (w *world) reading(what string, keys ...string) *transaction {
	t := &transaction{operation: w.begin("%s %v", what, keys)}
	for _, key := range keys {
		t.Steps = append(t.Steps, app.Step{Key: key})
	}
	return t
}

func (t *transaction) readAtomic(ctx context.Context, c grains.Caller) (err error) {
	t.receipt, err = txn.ReadAtomic(ctx, c, func(ctx context.Context) (*app.Receipt, error) {
		receipt, err := t.Perform(ctx, c)
		if err == nil && t.isAudit {
			t.sales, err = elementsOf(ctx, app.Sales.At(c, t.Steps[0].Key))
		}
		return &receipt, err
	})

	return err
}
