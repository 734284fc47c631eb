package ledgers

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/ledgers/bank"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/txn"
)

// transaction reads books and appends to them, as in Elle's list-append test. Its ID is the tick at which it began.
type transaction struct {
	bank.Transaction
	way     string        // how it is run
	receipt *bank.Receipt // nil unless the caller has got one

	id txn.ID // the last that an error has named
	// idOfPart says that id names only one execution of a forwarded transaction. txn.Outcome then says nothing about a later retry.
	idOfPart bool

	answers model.Log[answer]
}

// answer is what a caller was told of a transaction: by its call, by a retry, or by txn.Outcome.
type answer struct {
	tick    int64
	outcome outcome
	asked   bool // by txn.Outcome
	text    string
}

func (t *transaction) String() string {
	return fmt.Sprintf("%s %+v, with the answers %v", t.way, t.Transaction, t.answers.All())
}

// result returns the first answer that knows the outcome, if there is one.
func (t *transaction) result() answer {
	for _, a := range t.answers.All() {
		if a.outcome != unknown {
			return a
		}
	}

	return answer{outcome: unknown}
}

func (w *world) record(t *transaction, a answer) {
	a.tick = w.Tick()
	t.answers.Add(a)
	w.Note("#%d..%d %s: %s", t.ID, a.tick, a.outcome, a.text)
}

func (w *world) keys() (all []string) {
	for i := range w.plan.Value("keys") {
		all = append(all, fmt.Sprint("k", i))
	}

	return all
}

func (w *world) someKeys(most int) []string {
	keys := w.keys()
	rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })

	return keys[:min(len(keys), most)]
}

// drawWrite returns a transaction that appends to each book at most once, and reads none afterwards. Some books are used by no
// other transaction, so nothing can repair them.
func (w *world) drawWrite() bank.Transaction {
	t := bank.Transaction{ID: w.Tick(), Decline: model.OneIn(12), Padding: int64(w.plan.Value("padding"))}
	t.Pause = model.Pick(0, 0, w.latency())

	var appends []bank.Step
	for i, key := range w.someKeys(model.Pick(1, 2, 2, 2, 3)) {
		if model.OneIn(5) {
			key = fmt.Sprint("once-", t.ID, "-", i)
		}

		reads := model.OneIn(2)
		t.Steps = append(t.Steps, bank.Step{Key: key, Append: !reads})
		if reads && (i == 0 || model.OneIn(2)) {
			appends = append(appends, bank.Step{Key: key, Append: true})
		}
	}
	t.Steps = append(t.Steps, appends...)

	t.Durable = w.plan.On("durable-calls") && model.OneIn(3)
	t.Sale = w.plan.On("sales") && model.OneIn(2)
	if w.plan.On("sales") && model.OneIn(5) {
		t.Count = model.Pick(w.keys()...)
	}

	return t
}

func (w *world) write(n *node) {
	t := &transaction{Transaction: w.drawWrite(), way: model.Pick("plain", "plain", "idempotent", "planned", "forwarded", "caller-begins")}
	defer w.transactions.Add(t)

	// A reader of the same books races with the commit.
	var race sync.WaitGroup
	defer race.Wait()
	if other := w.anyNode(); other != nil && len(t.keys()) > 1 && model.OneIn(3) {
		race.Go(func() { w.readBooks(other, t.keys()) })
	}

	t.takeID(w.call(n, t))
	if !t.id.IsZero() {
		w.resolve(n, t)
	}
}

// takeID notes the id in an error, if there is one.
func (t *transaction) takeID(err error) {
	if id, inDoubt := txn.IDOf(err); inDoubt && id != t.id {
		t.id = id
		t.idOfPart = t.way == "forwarded" && errors.As(err, new(*txn.InDoubt))
	}
}

// keys returns those of the transaction's books, in random order.
func (t *transaction) keys() (all []string) {
	for _, s := range t.Steps {
		if !slices.Contains(all, s.Key) {
			all = slices.Insert(all, rand.IntN(len(all)+1), s.Key)
		}
	}

	return all
}

func (w *world) read(n *node) { w.readBooks(n, w.someKeys(model.Pick(1, 2, 3, 4))) }

// readBooks reads books, and perhaps a variable, as of one moment.
func (w *world) readBooks(n *node, keys []string) {
	t := &transaction{way: "read-only"}
	t.ID = w.Tick()
	t.Pause = model.Pick(0, w.latency(), 10*w.latency()+time.Millisecond, model.UpTo(100*time.Millisecond))
	for _, key := range keys {
		t.Steps = append(t.Steps, bank.Step{Key: key})
	}
	if w.plan.On("sales") && model.OneIn(2) {
		t.Count = model.Pick(w.keys()...)
	}

	_ = w.call(n, t) // the transaction has its answer
	w.transactions.Add(t)
}

// call runs a transaction for the first time.
func (w *world) call(n *node, t *transaction) error {
	w.Note("#%d begins at %s: %s %+v", t.ID, n.name, t.way, t.Transaction)

	var receipt bank.Receipt
	result, err := w.request(n, t.way, func(ctx context.Context, c grains.Caller) (err error) {
		receipt, err = t.run(ctx, c)
		return err
	})

	// The values that a declined transaction has read were current. Only its own caller knows them.
	if err == nil || t.way == "caller-begins" && errors.Is(err, bank.ErrDeclined) {
		t.receipt = &receipt
	}
	w.record(t, answer{outcome: result, text: fmt.Sprintf("the call at %s returns %v", n.name, err)})

	return err
}

func (t *transaction) run(ctx context.Context, c grains.Caller) (receipt bank.Receipt, err error) {
	perform := func(ctx context.Context) (err error) {
		receipt, err = t.Perform(ctx, c)
		return err
	}

	switch first := bank.GetAccount(c, t.Steps[0].Key); t.way {
	case "plain":
		return first.Run(ctx, t.Transaction)
	case "idempotent":
		return first.RunIdempotent(ctx, t.Transaction)
	case "planned":
		return first.RunPlanned(ctx, t.Transaction)
	case "forwarded":
		return bank.GetClerk(c, t.ID).Forward(ctx, t.Transaction)
	case "read-only":
		return txn.ReadAtomic(ctx, c, func(ctx context.Context) (bank.Receipt, error) { return t.Perform(ctx, c) })
	}

	err = txn.Atomic(ctx, c, perform)

	return receipt, err
}

// resolve retries a transaction in doubt, or asks for its outcome, or does both at once. Some are left for the end.
func (w *world) resolve(n *node, t *transaction) {
	for range 3 {
		if t.result().outcome != unknown || model.OneIn(6) {
			break
		}
		w.hold(model.UpTo(model.Pick(0, 50*time.Millisecond, 2*time.Second)))

		retries := t.way != "caller-begins" && n.runs() && !model.OneIn(3)
		asks := !retries || !t.idOfPart && model.OneIn(4)
		asker := model.Pick(n, w.anySilo())

		var both sync.WaitGroup
		var retryErr error
		if retries {
			both.Go(func() { retryErr = w.retry(n, t) })
		}
		if asks && asker != nil {
			both.Go(func() { _ = w.askForOutcome(asker, t, retries) })
		}
		both.Wait()
		t.takeID(retryErr)
	}

	// A late retry must not change what the caller knows.
	wasAsked := slices.ContainsFunc(t.answers.All(), func(a answer) bool { return a.asked && a.outcome == failed })
	if wasAsked && t.way != "caller-begins" && !t.idOfPart && n.runs() && model.OneIn(2) {
		_ = w.retry(n, t) // the transaction has its answer
	}
}

func (w *world) retry(n *node, t *transaction) error {
	var receipt bank.Receipt
	result, err := w.request(n, "retry", func(ctx context.Context, c grains.Caller) (err error) {
		receipt, err = t.run(txn.Retry(ctx, t.id), c)
		return err
	})

	if err == nil {
		t.receipt = &receipt
	}
	w.record(t, answer{outcome: result, text: fmt.Sprintf("a retry at %s returns %v", n.name, err)})

	return err
}

// askForOutcome returns an error if it gets no answer. mayForget says that the caller may have got its answer in another way.
func (w *world) askForOutcome(n *node, t *transaction, mayForget bool) error {
	ctx, cancel := context.WithTimeout(n.life, requestTimeout)
	defer cancel()

	told, err := txn.Outcome(ctx, n.caller, t.id)
	if !n.runs() {
		err = errCallerEnded
	}

	result := unknown
	switch {
	case err != nil:
	case told == txn.Committed:
		result = succeeded
	case told == txn.Aborted:
		result = failed
	case !mayForget:
		w.Fail("outcomes", "%s says that %v is forgotten, but nobody has got its outcome: %v", n.name, t.id, t)
	}

	w.Count("outcome" + plan.OutcomeSeparator + string(result))
	w.record(t, answer{outcome: result, asked: true, text: fmt.Sprintf("txn.Outcome of %v at %s returns %v, %v", t.id, n.name, told, err)})

	return err
}
