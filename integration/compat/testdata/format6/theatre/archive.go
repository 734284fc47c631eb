package theatre

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Cast has the actors of a show.
var Cast = variable.By[int64](variable.Set[string]("cast"))

// Takings is what sales come to.
type Takings struct{ Cents int64 }

// Fold adds a sale.
func (t Takings) Fold(cents int64) Takings { return Takings{t.Cents + cents} }

// Show is in the archive until it is struck.
type Show interface {
	grains.Keyed[int64]
	Open(ctx context.Context) error
	Strike(ctx context.Context) error
	Describe(ctx context.Context) (string, error)
}

type show struct {
	grains.Implements[Show]
	title  grains.State[string]
	sales  grains.Journal[Takings, int64]
	script txn.State[string]
}

// The scripts of all shows are several times the cache.
const shows, scriptSize, cache = 96, 16 << 10, 256 << 10

func scriptOf(show int64) string { return strings.Repeat(fmt.Sprintf("line %3d", show), scriptSize/8) }

func (s *show) Open(ctx context.Context) error {
	s.title.Value = fmt.Sprint("Show ", s.Key())
	return errors.Join(s.title.Save(ctx), s.sales.Append(ctx, s.Key(), 100), txn.Atomic(ctx, s, func(ctx context.Context) error {
		return errors.Join(Cast.At(s, s.Key()).Add(ctx, "ada"),
			s.script.Update(ctx, func(script *string) error { *script = scriptOf(s.Key()); return nil }))
	}))
}

func (s *show) Strike(ctx context.Context) error {
	return errors.Join(s.title.Clear(ctx), s.sales.Delete(ctx), txn.Atomic(ctx, s, s.script.Delete), Cast.Delete(ctx, s, s.Key()))
}

func (s *show) Describe(ctx context.Context) (string, error) {
	script, err := txn.AtomicValue(ctx, s, s.script.Read)
	if script != "" && script != scriptOf(s.Key()) {
		err = errors.Join(err, errors.New("it has another script"))
	}
	cast, errCast := Cast.At(s, s.Key()).Contains(ctx, "ada")
	return fmt.Sprintf("%q %d %d %t", s.title.Value, s.sales.State().Cents, len(script), cast), errors.Join(err, errCast)
}

// inArchive uses a cluster with one ledger, and one with several.
func inArchive(ctx context.Context, dir string, do func(s *silo.Silo) error) error {
	for _, ledgers := range []int{0, 2} {
		dir := filepath.Join(dir, fmt.Sprint("archive-", ledgers))
		s, err := silo.Start(ctx, silo.Config{Grains: Grains(), DataDir: dir, Ledgers: ledgers, StateCache: cache, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		if err := errors.Join(do(s), s.Stop(ctx)); err != nil {
			return fmt.Errorf("%s: %w", dir, err)
		}
	}
	return nil
}

// struck says which shows are deleted.
func struck(show int64) bool { return show%3 == 0 }

// storeArchive opens all shows. A later run strikes some, whose states are on disk by then.
func storeArchive(ctx context.Context, dir string) error {
	err := errors.Join(inArchive(ctx, dir, func(s *silo.Silo) (err error) {
		for i := int64(0); i < shows && err == nil; i++ {
			err = GetShow(s, i).Open(ctx)
		}
		return err
	}), inArchive(ctx, dir, func(s *silo.Silo) (err error) {
		for i := int64(0); i < shows && err == nil; i++ {
			if struck(i) {
				err = GetShow(s, i).Strike(ctx)
			}
		}
		return err
	}))
	for _, log := range []string{"archive-0/log", "archive-2/ledger-1", "archive-2/ledger-2"} {
		if tables, _ := fs.Glob(os.DirFS(dir), log+"/snapshots/*/files/*.sst"); len(tables) == 0 {
			err = errors.Join(err, fmt.Errorf("%s has no states on disk", log))
		}
	}
	return err
}

// checkArchive reads all shows, and then opens and strikes one more.
func checkArchive(ctx context.Context, dir string) error {
	return inArchive(ctx, dir, func(s *silo.Silo) error {
		for i := range int64(shows) {
			want := fmt.Sprintf(`"Show %d" %d %d true`, i, i+100, scriptSize)
			if struck(i) {
				want = `"" 0 0 false`
				if err := Cast.At(s, i).Add(ctx, "bob"); !errors.Is(err, variable.ErrDeleted) {
					return fmt.Errorf("a write of the deleted cast of show %d returns %v", i, err)
				}
			}
			if got, err := GetShow(s, i).Describe(ctx); err != nil || got != want {
				return fmt.Errorf("show %d is %s, not %s: %v", i, got, want, err)
			}
		}
		next := int64(shows)
		for errors.Is(Cast.At(s, next).Add(ctx, "ada"), variable.ErrDeleted) { // by an earlier check
			next++
		}
		return errors.Join(GetShow(s, next).Open(ctx), GetShow(s, next).Strike(ctx))
	})
}
