package sagas

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// One run waits for its signal and one for its next try, when the single ledger is backed up and restored as three.
func TestRunsGoOnAfterTheirLedgerIsSplit(t *testing.T) {
	t.Parallel()

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	w := newWorld()
	quiet := slog.New(slog.DiscardHandler)
	old := t.TempDir()
	backup := t.TempDir()
	split := t.TempDir()

	network := silo.NewNetwork()
	s, err := silo.Start(ctx, silo.Config{Grains: Grains(w), DataDir: old, Network: network, Logger: quiet})
	require.NoError(t, err)
	w.loses("pay")
	require.NoError(t, errors.Join(Leave.At(s, "waits").Start(ctx, Trip{}), Travel.At(s, "pays").Start(ctx, Trip{})))

	require.Eventually(t, func() bool {
		waits, _ := Leave.At(s, "waits").Status(ctx)
		pays, _ := Travel.At(s, "pays").Status(ctx)
		return waits.Awaits && pays.Tries > 0
	}, time.Minute, 10*time.Millisecond)

	o, err := cluster.Operate(ctx, cluster.Config{Silos: s.Addr(), Listen: "operator:1", Network: network.Messages, Logger: quiet}, "")
	require.NoError(t, err)
	_, err = o.Backup(ctx, backup, cluster.BackupOptions{})
	require.NoError(t, errors.Join(err, o.Close(), s.Stop(ctx)))

	_, err = cluster.RestoreBackup(backup, split)
	require.NoError(t, err)
	w.loses()
	s, err = silo.Start(ctx, silo.Config{Grains: Grains(w), DataDir: split, Ledgers: 3, Network: silo.NewNetwork(), Logger: quiet})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Stop(ctx)) }()

	require.Eventually(t, func() bool { return len(w.of("pays")) == 2 }, time.Minute, 10*time.Millisecond, "its reminder wakes it")
	require.NoError(t, Approved.Send(ctx, Leave.At(s, "waits"), "ada"))
	_, waited := Leave.At(s, "waits").Wait(ctx)
	_, paid := Travel.At(s, "pays").Wait(ctx)
	require.NoError(t, errors.Join(waited, paid))
	require.Equal(t, []string{"pay", "mail"}, w.of("pays"))

	notes, err := GetDiary(s, "waits").Notes(ctx)
	require.NoError(t, err)
	require.Equal(t, []string{"seat", "approve", "confirm"}, notes)
}
