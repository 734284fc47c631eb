// Package theatre stores what came with format 7: grains that are placed with their ledgers, the counts of transactions that
// ledgers share, files, states that expire, a saga after its pivot, and writes for another region. It is never changed.
package theatre

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/txn"
)

// Posters has the poster of each show.
var Posters = files.Of("posters", files.Limits{Size: 1 << 20, Quota: 1 << 20})

const poster = "To be, or not to be"

// Till has money, and a cashier whose shift lasts for a century.
type Till interface {
	grains.Keyed[int64]
	Open(ctx context.Context, cashier string) error
	Cashier(ctx context.Context) (string, error)
	Add(ctx context.Context, cents int64) (int64, error)
}

//grain:place ledger
type till struct {
	grains.Implements[Till]
	cashier grains.State[string] //grain:expire 876000h
	cents   txn.State[int64]
}

func (t *till) Open(ctx context.Context, cashier string) error {
	t.cashier.Value = cashier
	return t.cashier.Save(ctx)
}

func (t *till) Cashier(context.Context) (string, error) { return t.cashier.Value, nil }

func (t *till) Add(ctx context.Context, cents int64) (sum int64, err error) {
	err = t.cents.Update(ctx, func(has *int64) error {
		*has += cents
		sum = *has
		return nil
	})
	return sum, err
}

// There are enough tills for both ledgers to have some.
const tills = 8

// addToAll changes all tills in one transaction, and returns their total.
func addToAll(ctx context.Context, c grains.Caller, cents int64) (int64, error) {
	return txn.AtomicValue(ctx, c, func(ctx context.Context) (total int64, err error) {
		for i := range int64(tills) {
			sum, err := GetTill(c, i).Add(ctx, cents)
			if err != nil {
				return 0, err
			}
			total += sum
		}
		return total, nil
	})
}

// Ticket counts how often each step of its visit has run.
type Ticket struct{ Paid, Seated int64 }

// A guest pays, and is seated on arrival.
var (
	Arrived = txn.Signal[bool]("arrived")
	Visit   = txn.Saga("visit", txn.Step(pay, nil).Pivot(), txn.Await(Arrived, seat, nil))
)

func pay(_ context.Context, _ grains.Caller, t *Ticket) error {
	t.Paid++
	return nil
}

func seat(_ context.Context, _ grains.Caller, t *Ticket, _ bool) error {
	t.Seated++
	return nil
}

func withSilo(ctx context.Context, c silo.Config, do func(*silo.Silo) error) error {
	c.Grains, c.Logger = Grains(), slog.New(slog.DiscardHandler)
	s, err := silo.Start(ctx, c)
	if err != nil {
		return err
	}
	return errors.Join(do(s), s.Stop(ctx))
}

func house(dir string) silo.Config {
	return silo.Config{DataDir: filepath.Join(dir, "house"), Ledgers: 2}
}

// await calls check until it succeeds or ctx ends.
func await(ctx context.Context, check func() error) error {
	for {
		if err := check(); err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// Store writes the directory.
func Store(ctx context.Context, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	return errors.Join(storeTour(ctx, dir), withSilo(ctx, house(dir), func(s *silo.Silo) error {
		_, errTills := addToAll(ctx, s, 100)
		_, errPoster := Posters.At(s, "hamlet").Put(ctx, strings.NewReader(poster), files.Options{Type: "text/plain", Owner: "ada"})
		visit := Visit.At(s, "bob")
		return errors.Join(errTills, errPoster, GetTill(s, 0).Open(ctx, "ada"), visit.Start(ctx, Ticket{}), await(ctx, func() error {
			if t, err := visit.Data(ctx); err != nil || t.Paid == 0 {
				return fmt.Errorf("the ticket is not paid: %v", err)
			}
			return nil
		}))
	}))
}

// Check reads what Store has written, and writes on.
func Check(ctx context.Context, dir string) error {
	return errors.Join(checkTour(ctx, dir), withSilo(ctx, house(dir), func(s *silo.Silo) error {
		return errors.Join(checkTills(ctx, s), checkPoster(ctx, s), checkVisit(ctx, s))
	}))
}

func checkTills(ctx context.Context, s *silo.Silo) error {
	if cashier, err := GetTill(s, 0).Cashier(ctx); err != nil || cashier != "ada" {
		return fmt.Errorf("the cashier is %q: %v", cashier, err)
	}
	if total, err := addToAll(ctx, s, 1); err != nil || total != 101*tills {
		return fmt.Errorf("the tills have %d cents: %v", total, err)
	}
	_, err := addToAll(ctx, s, -1)
	return errors.Join(err, GetTill(s, 0).Open(ctx, "ada"))
}

func checkPoster(ctx context.Context, s *silo.Silo) error {
	r, err := Posters.At(s, "hamlet").Open(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	if b, err := io.ReadAll(r); err != nil || string(b) != poster || r.Owner != "ada" {
		return fmt.Errorf("the poster of %q says %q: %v", r.Owner, b, err)
	}
	_, err = Posters.At(s, "hamlet").Put(ctx, strings.NewReader(poster), files.Options{Type: r.Type, Owner: r.Owner})
	return err
}

func checkVisit(ctx context.Context, s *silo.Silo) error {
	visit := Visit.At(s, "bob")
	if err := visit.Cancel(ctx); !errors.Is(err, txn.ErrTooLate) {
		return fmt.Errorf("cancelling the visit after its pivot returns %v", err)
	}
	if err := Arrived.Send(ctx, visit, true); err != nil && !errors.Is(err, txn.ErrTooLate) { // an earlier check may have finished it
		return err
	}
	if t, err := visit.Wait(ctx); err != nil || t != (Ticket{Paid: 1, Seated: 1}) {
		return fmt.Errorf("the ticket is %+v: %v", t, err)
	}
	return nil
}
