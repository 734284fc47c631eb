package compat

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format1/theatre"
	second "github.com/martinelli-go/martinelli/integration/compat/testdata/format2/theatre"
	third "github.com/martinelli-go/martinelli/integration/compat/testdata/format3/theatre"
)

// readShows reads a grain that has a txn.State beside durable state, a journal, reminders and a chosen slot.
func readShows(ctx context.Context, c grains.Caller) error {
	for _, key := range []string{"early", "late"} {
		show := third.GetShow(c, key)
		if got, err := show.Describe(ctx); err != nil || got != "The "+key+": 4950 4950 300" {
			return fmt.Errorf("show %s is %q: %v", key, got, err)
		}
		if kept, err := grains.Reminders(ctx, show); err != nil || len(kept) != 2 {
			return fmt.Errorf("show %s keeps %v: %v", key, kept, err)
		}
	}

	return nil
}

// The single ledger that a release stored is backed up, and restored as three. Everything is there, and can be written on.
func TestStoredLedgersAreSplit(t *testing.T) {
	t.Parallel()
	type use = func(context.Context, grains.Caller) error

	for format, p := range map[int]struct {
		kinds       []grains.Kind
		read, touch use
	}{
		1: {theatre.Grains(), theatre.Read, theatre.Touch},
		2: {second.Grains(), second.Read, second.Touch},
		3: {third.Grains(), readShows, func(ctx context.Context, c grains.Caller) error {
			return third.GetShow(c, "late").Print(ctx, []byte("new"))
		}},
	} {
		t.Run(fmt.Sprint("format", format), func(t *testing.T) {
			t.Parallel()

			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()

			// with runs a silo on a directory.
			with := func(dir string, ledgers int, do func(*silo.Silo, *cluster.Operator) error) {
				network := silo.NewNetwork()
				quiet := slog.New(slog.DiscardHandler)
				s, err := silo.Start(ctx, silo.Config{Grains: p.kinds, DataDir: dir, Ledgers: ledgers, Network: network, Logger: quiet})
				require.NoError(t, err)
				o, err := cluster.Operate(ctx, cluster.Config{Silos: s.Addr(), Listen: "operator:1", Network: network.Messages, Logger: quiet}, "")
				require.NoError(t, err)
				require.NoError(t, errors.Join(do(s, o), o.Close(), s.Stop(ctx)))
			}

			old := t.TempDir()
			backup := t.TempDir()
			split := t.TempDir()
			unpack(t, filepath.Join("testdata", fmt.Sprint("format", format), "directory.tar.gz"), old)
			with(old, 0, func(_ *silo.Silo, o *cluster.Operator) error {
				_, err := o.Backup(ctx, backup, cluster.BackupOptions{})
				return err
			})

			_, err := cluster.RestoreBackup(backup, split)
			require.NoError(t, err)

			with(split, 3, func(s *silo.Silo, o *cluster.Operator) error {
				r, err := o.Inspect(ctx, cluster.Inspection{})
				require.NoError(t, err)
				require.Len(t, r.Ledgers, 3)
				return errors.Join(p.read(ctx, s), p.touch(ctx, s))
			})

			with(split, 3, func(s *silo.Silo, _ *cluster.Operator) error { return p.read(ctx, s) })
		})
	}
}
