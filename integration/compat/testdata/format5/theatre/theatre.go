// Package theatre stores what came with format 5: patches of large states, validated reads of variables, runs of sagas, and
// several ledgers. It is never changed.
package theatre

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Sold counts the tickets of all shows.
var Sold = variable.Counter("sold")

// Show has guests, and a poster, which makes the ledgers grow.
type Show interface {
	grains.Keyed[int64]
	Admit(ctx context.Context, guest string) (guests int64, err error)
	Print(ctx context.Context, poster []byte) error
}

type show struct {
	grains.Implements[Show]
	guests txn.State[[]string]
	poster txn.State[[]byte]
}

// Admit only counts if the guest has no name.
func (s *show) Admit(ctx context.Context, guest string) (n int64, err error) {
	err = s.guests.Update(ctx, func(all *[]string) error {
		if guest != "" {
			*all = append(*all, guest)
		}
		n = int64(len(*all))
		return nil
	})
	return n, err
}

func (s *show) Print(ctx context.Context, poster []byte) error {
	return s.poster.Update(ctx, func(p *[]byte) error { *p = poster; return nil })
}

// Booking is the data of a run.
type Booking struct{ Steps []string }

// A booking waits until it is paid.
var (
	Paid = txn.Signal[string]("paid")
	Book = txn.Saga("book", txn.Step(reserve, nil), txn.Await(Paid, confirm, nil)).Keep(1 << 61)
)

func reserve(_ context.Context, _ grains.Caller, b *Booking) error {
	b.Steps = append(b.Steps, "reserved")
	return nil
}

func confirm(_ context.Context, _ grains.Caller, b *Booking, by string) error {
	b.Steps = append(b.Steps, by)
	return nil
}

const shows, guests = 6, 40

// onBoth uses a cluster with one ledger, and one with several.
func onBoth(ctx context.Context, dir string, do func(s *silo.Silo, dir string, ledgers int) error) error {
	for _, ledgers := range []int{0, 2} {
		dir := filepath.Join(dir, fmt.Sprint("ledgers-", ledgers))
		s, err := silo.Start(ctx, silo.Config{Grains: Grains(), DataDir: dir, Ledgers: ledgers, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		if err := errors.Join(do(s, dir, ledgers), s.Stop(ctx)); err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
	}
	return nil
}

// admit takes a guest to all shows in one block.
func admit(ctx context.Context, s *silo.Silo, guest int) error {
	return txn.Atomic(ctx, s, func(ctx context.Context) error {
		_, err := Sold.On(s).Value(txn.Validate(ctx))
		for i := int64(0); i < shows && err == nil; i++ {
			_, err = GetShow(s, i).Admit(ctx, fmt.Sprint("the guest with the number ", guest))
		}
		return errors.Join(err, Sold.On(s).Add(ctx, 1))
	})
}

// Store admits half of the guests before a snapshot of each ledger that has states, and half after it.
func Store(ctx context.Context, dir string) error {
	return onBoth(ctx, dir, func(s *silo.Silo, dir string, ledgers int) error {
		err := Book.At(s, "ada").Start(ctx, Booking{})
		for guest := 0; guest < guests && err == nil; guest++ {
			if guest == guests/2 {
				err = fill(ctx, s, dir, max(ledgers, 1))
			}
			err = errors.Join(err, admit(ctx, s, guest))
		}
		return err
	})
}

// fill prints and removes posters until so many logs have a snapshot.
func fill(ctx context.Context, s *silo.Silo, dir string, logs int) error {
	for i := int64(0); ; i++ {
		for _, poster := range [][]byte{make([]byte, 512<<10), nil} {
			if err := txn.Atomic(ctx, s, func(ctx context.Context) error { return GetShow(s, i%shows).Print(ctx, poster) }); err != nil {
				return err
			}
		}
		found, err := filepath.Glob(filepath.Join(dir, "l*", "snapshots", "*[0-9]", "meta.json"))
		have := map[string]bool{}
		for _, name := range found {
			have[filepath.Dir(filepath.Dir(name))] = true
		}
		if err != nil || len(have) >= logs {
			return err
		}
	}
}

// Check reads what Store has written, lets the run finish, and admits one more guest.
func Check(ctx context.Context, dir string) error {
	return onBoth(ctx, dir, func(s *silo.Silo, _ string, _ int) error {
		if err := admit(ctx, s, -1); err != nil {
			return err
		}
		err := txn.Atomic(ctx, s, func(ctx context.Context) error {
			sold, err := Sold.On(s).Value(txn.Validate(ctx))
			for i := int64(0); i < shows && err == nil; i++ {
				var n int64
				if n, err = GetShow(s, i).Admit(ctx, ""); err == nil && (n != sold || n <= guests) {
					err = fmt.Errorf("show %d has %d guests, and %d tickets were sold", i, n, sold)
				}
			}
			return err
		})
		run := Book.At(s, "ada")
		if err := errors.Join(err, Paid.Send(ctx, run, "by card")); err != nil {
			return err
		}
		booking, err := run.Wait(ctx)
		if got := fmt.Sprint(booking.Steps); err == nil && got != "[reserved by card]" {
			return fmt.Errorf("the booking has the steps %s", got)
		}
		return err
	})
}
