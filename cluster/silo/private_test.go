package silo_test

import (
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

func TestAnIdleDirectoryIsSmall(t *testing.T) {
	t.Parallel()

	ctx := within(t, 30*time.Second)
	dir := t.TempDir()
	s, err := silo.Start(ctx, silo.Config{Advertise: "a:1", Network: silo.NewNetwork(), DataDir: dir, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	require.NoError(t, s.Stop(ctx))
	var size int64
	require.NoError(t, filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			size += info.Size()
		}
		return err
	}))

	require.Less(t, size, int64(16<<20), "one file of the ledger has 8 MiB")
}

// No other account of the machine can read what a silo stores, nor what one of an earlier release has left.
func TestDataIsPrivate(t *testing.T) {
	t.Parallel()

	if os.Getuid() < 0 {
		t.Skip("this system has no modes of files")
	}

	ctx := within(t, 30*time.Second)
	dir := filepath.Join(t.TempDir(), "above", "data")
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "variables"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "left"), []byte("by an earlier release"), 0o644))

	s, err := silo.Start(ctx, silo.Config{
		Grains:    bank.Grains(),
		Advertise: "a:1",
		Network:   silo.NewNetwork(),
		DataDir:   dir,
		Logger:    slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)

	_, err = bank.GetAccount(s, "a").Transfer(ctx, "b", -5, "note")
	require.ErrorIs(t, err, bank.ErrNoMoney)
	_, err = bank.GetAccount(s, "a").Deposit(ctx, 5)
	require.NoError(t, err)
	require.NoError(t, bank.Journal.At(s, "a").Add(ctx, "x"))

	files := 0
	look := func() {
		require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			require.NoError(t, err)
			info, err := d.Info()
			if err != nil {
				return nil // removed meanwhile
			}

			files++
			want := fs.FileMode(0o600)
			if d.IsDir() {
				want = 0o700
			}

			require.Equal(t, want, info.Mode().Perm(), path)
			return nil
		}))
	}

	look()
	require.NoError(t, s.Stop(ctx))
	look()
	require.Greater(t, files, 20)

	above, err := os.Stat(filepath.Dir(dir))
	require.NoError(t, err)
	require.NotZero(t, above.Mode().Perm()&0o044, "the directory above is not the silo's")
}
