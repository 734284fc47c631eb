package ledgers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/listappend"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/ledgers/bank"
)

// checkHistory compares what callers were told with what the ledgers hold, at the end and in each backup.
func (w *world) checkHistory() {
	final := w.readContents()

	w.verify("atomicity", w.checkAtomicity(final))
	w.verify("variables", w.checkVariables(final))
	w.verify("serializability", w.checkSerializability(final))

	for _, backup := range w.backups.All() {
		w.verify("backups", errors.Join(w.checkAtomicity(backup), w.checkVariables(backup)))
	}
}

func (w *world) verify(checker string, err error) {
	if err != nil {
		w.Fail(checker, "%v", err)
	}
}

// checkAtomicity checks that each transaction has had all its effects once or none, as each of its answers says.
func (w *world) checkAtomicity(in *contents) error {
	if w.plan.On("coins") && in.coins != 1 {
		return fmt.Errorf("the purses have %d coins at tick %d", in.coins, in.tick)
	}

	for _, t := range w.transactions.All() {
		if err := t.checkEffects(in); err != nil {
			return fmt.Errorf("at tick %d, %w: %v", in.tick, err, t)
		}
	}

	return nil
}

func (t *transaction) checkEffects(in *contents) error {
	var effects []int
	for _, s := range t.Steps {
		if s.Append {
			effects = append(effects, occurrences(in.books[s.Key], t.ID))
		}
	}
	if t.Durable {
		effects = append(effects, in.durableCalls[t.ID])
	}
	if len(effects) == 0 {
		return nil
	}

	times := slices.Max(effects)
	if times > 1 || slices.Min(effects) != times || t.Decline && times > 0 {
		return fmt.Errorf("the effects of a transaction have happened %v times", effects)
	}

	for _, a := range t.answers.All() {
		if a.outcome == failed && times > 0 || a.outcome == succeeded && a.tick < in.tick && times == 0 {
			return fmt.Errorf("a transaction has taken effect %d times, although %s", times, a.text)
		}
	}

	if position := slices.Index(in.books[t.Steps[0].Key], t.ID); times > 0 && t.receipt != nil && int(t.receipt.Position) != position {
		return fmt.Errorf("a transaction is at position %d of its book, but its reply says %d", position, t.receipt.Position)
	}

	return nil
}

func occurrences(ids []int64, id int64) (n int) {
	for _, other := range ids {
		if other == id {
			n++
		}
	}

	return n
}

// salesIn returns the sales among the transactions of a book in their order, and what bank.LastSale must have after them.
func (w *world) salesIn(key string, book []int64) (sales, last []int64) {
	for position, id := range book {
		isSale := func(t *transaction) bool { return t.ID == id && t.Sale && t.Steps[0].Key == key }
		if !slices.ContainsFunc(w.transactions.All(), isSale) {
			continue
		}

		sales = append(sales, id)
		last = slices.DeleteFunc(last, func(earlier int64) bool { return earlier == int64(position)-1 })
		last = append(last, int64(position))
	}

	return sales, last
}

// soldKeys returns the keys under which transactions have tried to change variables, sorted.
func (w *world) soldKeys() []string {
	keys := map[string]bool{}
	for _, t := range w.transactions.All() {
		if t.Sale {
			keys[t.Steps[0].Key] = true
		}
	}

	return slices.Sorted(maps.Keys(keys))
}

// checkVariables checks that the variables have the changes of exactly the committed transactions, in their order.
func (w *world) checkVariables(in *contents) error {
	c := wire.NewCaller(&engine.Engine{Variables: in.variables, Kinds: w.kinds})

	for _, key := range w.soldKeys() {
		sales, last := w.salesIn(key, in.books[key])
		if err := errors.Join(expectElements(bank.Sales.At(c, key), sales), expectElements(bank.LastSale.At(c, key), last)); err != nil {
			return fmt.Errorf("at tick %d, with the book %v: %w", in.tick, in.books[key], err)
		}
	}

	return nil
}

func expectElements(set *variable.SetHandle[int64], want []int64) error {
	elements, err := set.All(context.Background())
	if err != nil {
		return err
	}

	got := slices.Sorted(elements)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		return fmt.Errorf("%v has %v, and should have %v", set.ID(), got, want)
	}

	return nil
}

// salesList names bank.Sales of a key as a list. Its order is that of the key's book.
func salesList(key string) string { return "sales of " + key }

func (w *world) checkSerializability(final *contents) error {
	last := listappend.Txn{ID: final.tick, Process: int(final.tick), Invoke: final.tick, Return: w.Tick(), Outcome: listappend.Committed}
	for _, key := range slices.Sorted(maps.Keys(final.books)) {
		sales, _ := w.salesIn(key, final.books[key])
		last.Steps = append(last.Steps, listappend.Step{Key: key, Read: final.books[key]}, listappend.Step{Key: salesList(key), Read: sales})
	}

	history := []listappend.Txn{last}
	for _, t := range w.transactions.All() {
		history = append(history, t.asListAppend(final))
	}

	anomalies, err := listappend.Check(history)
	if len(anomalies) > 0 {
		return errors.New(anomalies[0].String())
	}

	return err
}

var listAppendOutcomes = map[outcome]listappend.Outcome{succeeded: listappend.Committed, failed: listappend.Aborted, unknown: listappend.Unknown}

// asListAppend converts a transaction. One that has declined, and whose reads are known, counts as a read-only transaction.
func (t *transaction) asListAppend(final *contents) listappend.Txn {
	result := t.result()
	converted := listappend.Txn{ID: t.ID, Process: int(t.ID), Invoke: t.ID, Return: result.tick, Outcome: listAppendOutcomes[result.outcome]}

	writes := !t.Decline || t.receipt == nil
	if !writes {
		converted.Outcome = listappend.Committed
	}

	if t.receipt != nil && t.Count != "" {
		book := final.books[t.Count]
		byPosition := func(a, b int64) int { return slices.Index(book, a) - slices.Index(book, b) }
		converted.Steps = append(converted.Steps, listappend.Step{Key: salesList(t.Count), Read: slices.SortedFunc(slices.Values(t.receipt.Sales), byPosition)})
	}

	reads := 0
	for _, s := range t.Steps {
		switch {
		case s.Append && writes:
			converted.Steps = append(converted.Steps, listappend.Step{Key: s.Key, Append: t.ID})
		case !s.Append && t.receipt != nil:
			converted.Steps = append(converted.Steps, listappend.Step{Key: s.Key, Read: t.receipt.Reads[reads].IDs})
			reads++
		}
	}

	if t.Sale && writes {
		converted.Steps = append(converted.Steps, listappend.Step{Key: salesList(t.Steps[0].Key), Append: t.ID})
	}

	return converted
}
