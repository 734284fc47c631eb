// Package theatre stores what came with format 3: owners of ids, durable state, journals, reminders, durable calls and
// chosen slots. It is never changed.
package theatre

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// Takings is what sales come to.
type Takings struct{ Cents int64 }

// Fold adds a sale.
func (t Takings) Fold(cents int64) Takings { return Takings{t.Cents + cents} }

// Show sells tickets.
type Show interface {
	grains.Keyed[string]
	Open(ctx context.Context) error
	Print(ctx context.Context, poster []byte) error
	Describe(ctx context.Context) (string, error)
	//grain:reminder
	Renew(ctx context.Context, t grains.Tick) error
	//grain:durable
	Refund(ctx context.Context, cents int64) error
}

//grain:place local
type show struct {
	grains.Implements[Show]
	title  grains.State[string]
	poster grains.State[[]byte]
	sales  grains.Journal[Takings, int64]
	seats  txn.State[int64]
}

func (s *show) Open(ctx context.Context) error {
	for cents := range int64(100) { // enough for a snapshot of the journal
		if err := s.sales.Append(ctx, cents); err != nil {
			return err
		}
	}
	s.title.Value = "The " + s.Key()
	return errors.Join(s.title.Save(ctx), txn.Atomic(ctx, s, func(ctx context.Context) error {
		return errors.Join(s.seats.Update(ctx, func(n *int64) error { *n = 300; return nil }),
			SetShowRenew(ctx, s, grains.Each(24*time.Hour)), GetShow(s, s.Key()).Refund(ctx, 7))
	}))
}

func (s *show) Print(ctx context.Context, poster []byte) error {
	s.poster.Value = poster
	return s.poster.Save(ctx)
}

func (s *show) Describe(ctx context.Context) (string, error) {
	var sum int64
	for cents, err := range s.sales.Events(ctx, 0) {
		if err != nil {
			return "", err
		}
		sum += cents
	}
	seats, err := txn.AtomicValue(ctx, s, s.seats.Read)
	return fmt.Sprint(s.title.Value, ": ", s.sales.State().Cents, sum, seats), err
}

func (*show) Renew(context.Context, grains.Tick) error { return nil }

func (*show) Refund(context.Context, int64) error { return errors.New("the call stays stored") }

func with(ctx context.Context, dir string, do func(*silo.Silo) error) error {
	s, err := silo.Start(ctx, silo.Config{Grains: Grains(), DataDir: dir, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	return errors.Join(do(s), s.Stop(ctx))
}

// Store opens one show before a snapshot of the ledger, and one after it.
func Store(ctx context.Context, dir string) error {
	return with(ctx, dir, func(s *silo.Silo) error {
		err := GetShow(s, "early").Open(ctx)
		for found := []string(nil); err == nil && len(found) == 0; {
			if err = GetShow(s, "early").Print(ctx, make([]byte, 512<<10)); err == nil {
				found, err = filepath.Glob(filepath.Join(dir, "log", "snapshots", "*[0-9]", "meta.json"))
			}
		}
		return errors.Join(err, GetShow(s, "late").Open(ctx))
	})
}

// Check reads what Store has written, and writes on.
func Check(ctx context.Context, dir string) error {
	return with(ctx, dir, func(s *silo.Silo) error {
		for _, key := range []string{"early", "late"} {
			show := GetShow(s, key)
			if got, err := show.Describe(ctx); err != nil || got != "The "+key+": 4950 4950 300" {
				return fmt.Errorf("show %s is %q: %v", key, got, err)
			}
			if kept, err := grains.Reminders(ctx, show); err != nil || len(kept) != 2 {
				return fmt.Errorf("show %s keeps %v: %v", key, kept, err)
			}
			if err := show.Print(ctx, []byte("new")); err != nil {
				return err
			}
		}
		return nil
	})
}
