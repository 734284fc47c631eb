package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/internal/listappend"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// books has the ids in the book of each account.
type books map[string][]int64

func (w *world) readBooks(ctx context.Context, c grains.Caller, keys ...string) (books, error) {
	t := w.reading("read-books", keys...)
	if err := t.readAtomic(ctx, c); err != nil {
		return nil, err
	}

	all := books{}
	for i, key := range keys {
		all[key] = t.receipt.Reads[i].IDs
	}

	return all, nil
}

func (l *transactions) check() {
	var final books
	l.eventually("recovery", func(ctx context.Context) (err error) {
		final, err = l.readBooks(ctx, l.main.client, l.keys()...)
		return err
	})

	l.verify("atomicity", l.checkAtomicity(final, never))
	l.verify("serializability", l.checkSerializability(final))
	l.verify("variable-reads", l.checkVariableReads(final))
	l.everywhere("variable-writes", func(ctx context.Context, c grains.Caller) error { return l.checkVariables(ctx, c, final) })
	l.eventually("background", func(context.Context) error { return l.checkDeferred(final) })

	sales := books{}
	for key, ids := range final {
		sales[key], _ = l.salesIn(key, ids)
	}

	l.checkView(app.SaleCounts, sales)
	l.checkView(app.BookSizes, final)
	l.checkPlacement()

	l.eventually("recovery", func(ctx context.Context) error { // No lock has stayed behind.
		t := app.Transaction{ID: l.tick()}
		for _, key := range l.keys() {
			t.Steps = append(t.Steps, app.Step{Key: key, Append: true})
		}

		_, err := app.GetAccount(l.main.client, "k0").Run(ctx, t)
		return err
	})
}

func (l *transactions) checkRestored(ctx context.Context, c grains.Caller, readAt int64) error {
	restored, err := l.readBooks(ctx, c, l.keys()...)
	if err != nil {
		return err
	}

	l.verify("backups", l.checkAtomicity(restored, readAt))
	return l.checkVariables(ctx, c, restored)
}

// checkPlacement waits until the accounts are active only at the leader of the ledger, if all silos place them there.
func (l *transactions) checkPlacement() {
	isFollowing := l.plan.On("following")
	if l.plan.Value("placed-percent") < 100 && !isFollowing || l.plan.On("ledgers") {
		return
	}

	l.eventually("placement", func(ctx context.Context) error {
		if _, err := l.readBooks(ctx, l.main.client, l.keys()...); err != nil {
			return err
		}

		status, err := l.main.admin.Inspect(ctx, cluster.Inspection{Grains: true})
		if err != nil {
			return err
		}

		isAttracted := func(r cluster.Relocation) bool { return r.Kind == "app.Account" && r.WithLedger }
		if isFollowing && !slices.ContainsFunc(status.Relocations, isAttracted) {
			return nil
		}

		for _, s := range status.Silos {
			if n := s.Grains["app.Account"]; (n > 0) != s.LeadsLedger {
				return fmt.Errorf("%s has %d accounts, and %s leads the ledger", s.Addr, n, status.LedgerLeader)
			}
		}

		return nil
	})
}

// checkAtomicity checks that each transaction is in all its books or in none, as its caller was told.
func (l *transactions) checkAtomicity(in books, readAt int64) error {
	for _, t := range l.made.all() {
		var times []int
		for _, s := range t.Steps {
			if s.Append {
				times = append(times, occurrences(in[s.Key], t.id))
			}
		}

		if len(times) == 0 {
			continue
		}
		if slices.Min(times) != slices.Max(times) || t.Decline && times[0] > 0 {
			return fmt.Errorf("its books have this transaction %v times: %v", times, t.operation)
		}
		if i := slices.Index(in[t.Steps[0].Key], t.id); i >= 0 && t.hasReceipt() && int(t.receipt.Position) != i {
			return fmt.Errorf("it is at position %d, but its reply says %d: %v", i, t.receipt.Position, t.operation)
		}
		if err := t.tookEffect(times[0], readAt); err != nil {
			return err
		}
	}

	return nil
}

func (l *transactions) checkSerializability(final books) error {
	id := l.tick()
	last := listappend.Txn{ID: id, Process: int(id), Invoke: id, Return: l.tick(), Outcome: listappend.Committed}
	for _, key := range l.keys() {
		last.Steps = append(last.Steps, listappend.Step{Key: key, Read: final[key]})
	}

	all := []listappend.Txn{last}
	for _, t := range l.made.all() {
		all = append(all, t.asListAppend())
	}

	anomalies, err := listappend.Check(all)
	if len(anomalies) > 0 {
		return errors.New(anomalies[0].String())
	}

	return err
}

var listAppendOutcomes = map[outcome]listappend.Outcome{succeeded: listappend.Committed, failed: listappend.Aborted, unknown: listappend.Unknown}

func (t *transaction) asListAppend() listappend.Txn {
	converted := listappend.Txn{ID: t.id, Process: int(t.id), Invoke: t.id, Return: t.answer.Load().tick, Outcome: listAppendOutcomes[t.outcome()]}
	reads := 0
	for _, s := range t.Steps {
		if s.Append {
			converted.Steps = append(converted.Steps, listappend.Step{Key: s.Key, Append: t.id})
		} else if t.hasReceipt() {
			converted.Steps = append(converted.Steps, listappend.Step{Key: s.Key, Read: t.receipt.Reads[reads].IDs})
			reads++
		}
	}

	return converted
}

func (t *transaction) hasReceipt() bool { return t.outcome() == succeeded && t.receipt != nil }

// salesIn returns what Sales and Marks must have after the transactions of a book, sorted.
func (l *transactions) salesIn(key string, book []int64) (sales, marks []int64) {
	isSale := map[int]bool{} // by position
	for _, t := range l.made.all() {
		if i := slices.Index(book, t.id); i >= 0 && t.Sale && t.Steps[0].Key == key {
			sales = append(sales, t.id)
			isSale[i] = true
		}
	}

	for i := 0; i < len(book); i += 2 {
		if isSale[i] && !isSale[i+1] {
			marks = append(marks, int64(i/2))
		}
	}

	slices.Sort(sales)
	return sales, marks
}

// checkVariableReads checks that txn.ReadAtomic and txn.Validate showed variables as of the same moment as the book.
func (l *transactions) checkVariableReads(final books) error {
	for _, t := range l.made.all() {
		switch key := t.Steps[0].Key; {
		case !t.hasReceipt():
		case t.isAudit:
			if want, _ := l.salesIn(key, t.receipt.Reads[0].IDs); !slices.Equal(t.sales, want) {
				return fmt.Errorf("%v has read the sales %v, and a book with %v", t.operation, t.sales, want)
			}
		case t.Validate:
			if want, _ := l.salesIn(key, final[key][:slices.Index(final[key], t.id)]); int(t.receipt.Sold) != len(want) {
				return fmt.Errorf("%v has validated a count of %d, after the %d sales %v", t.operation, t.receipt.Sold, len(want), want)
			}
		}
	}

	return nil
}

// checkVariables checks that the variables have the changes of exactly the committed transactions, in their order.
func (l *transactions) checkVariables(ctx context.Context, c grains.Caller, in books) error {
	for _, key := range l.keys() {
		sales, marks := l.salesIn(key, in[key])
		err := errors.Join(expectElements(ctx, app.Sales.At(c, key), sales), expectElements(ctx, app.Marks.At(c, key), marks))
		if err == nil && l.plan.On("replica-counts") {
			err = expectElements(ctx, app.SalesOnOne.At(c, key), sales)
		}

		if err != nil {
			return err
		}
		if sold, err := app.Sold.At(c, key).Value(ctx); err != nil || int(sold) != len(sales) {
			return cmp.Or(err, fmt.Errorf("the counter of %s is %d after %d sales", key, sold, len(sales)))
		}
	}

	return nil
}

func expectElements(ctx context.Context, set *variable.SetHandle[int64], want []int64) error {
	got, err := elementsOf(ctx, set)
	if err == nil && !slices.Equal(got, want) {
		return fmt.Errorf("%v has %v, and should have %v", set.ID(), got, want)
	}
	return err
}

// checkDeferred checks that durable calls and reminders happen if and only if their transaction has committed.
func (l *transactions) checkDeferred(final books) error {
	for _, t := range l.made.all() {
		want := occurrences(final[t.Steps[0].Key], t.id)
		tried := app.MailTried.Distinct(t.id)
		sent := app.MailSent.Distinct(t.id)
		rang := app.Rang.Distinct(t.id)
		if t.Deferred && (tried != want || sent != want || rang != want) {
			return fmt.Errorf("%d commits, but %d calls tried, %d made and %d reminders: %v", want, tried, sent, rang, t.operation)
		}
	}

	return nil
}
