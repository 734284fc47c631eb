package restore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/internal/region"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgerdb"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A silo whose data directory was created by siloctl restore bootstraps a new cluster on its own, from the backup in that
// directory. The ledger starts from the backup's ledger, and the variables are loaded before any node can join or make a call. If
// a start is interrupted, the next start completes it: data that was already loaded is loaded again, which is harmless.

// Config holds the dependencies of a [Restore].
type Config struct {
	Log      *slog.Logger
	Views    *view.Holder
	Dir      disks.Dir
	Layout   view.Ledgers // how many ledgers there are besides ledger 0
	Lattices *versions.Lattices
	Stores   *ledgerdb.Stores
	Invalid  func(field, reason string) error // creates a *silo.ConfigError
	// Amend may apply further entries to the backup's ledger before the new cluster, whose id it is given, starts from that
	// ledger.
	Amend func(ledger *commit.Ledger, cluster string) error
}

// Restore reads the backup in a data directory, if there is one.
type Restore struct {
	Config
	restoring       atomic.Bool
	snapshotSources []*commit.Ledger // the ledgers that the initial snapshots are written from
}

// New returns the Restore of an incarnation. It starts nothing.
func New(c Config) *Restore {
	return &Restore{Config: c}
}

// Active reports whether a cluster is being bootstrapped from the backup, which lasts from Seeds until End. No silo can join
// during that time.
func (s *Restore) Active() bool { return s.restoring.Load() }

// End marks the restore as complete once the incarnation has started.
func (s *Restore) End() {
	for _, l := range s.snapshotSources {
		l.Close()
	}
	s.snapshotSources = nil
	s.restoring.Store(false)
}

// Pending reports whether the data directory contains a backup to bootstrap a cluster from.
func (s *Restore) Pending() bool {
	if s.Dir.Path == "" {
		return false
	}
	_, err := backup.Read(backup.Pending(s.Dir.Path))
	return !errors.Is(err, fs.ErrNotExist)
}

// RemoveRest removes the remains of the backup after a crash during Finish. An erasure of personal data would not find those
// files.
func (s *Restore) RemoveRest() error {
	if s.Dir.Path == "" || s.Pending() {
		return nil
	}
	return s.Dir.FS.RemoveAll(backup.Pending(s.Dir.Path))
}

// Ledger returns a ledger with only the system records of the pending backup, such as its schemas.
func (s *Restore) Ledger() (*commit.Ledger, error) {
	dir := backup.Pending(s.Dir.Path)
	if _, err := backup.Verify(dir); err != nil {
		return nil, err
	}

	f, err := os.Open(filepath.Join(dir, backup.Ledger))
	if err != nil {
		return nil, err
	}

	ledger, err := commit.SnapshotRecords(f)
	return ledger, errors.Join(err, f.Close())
}

// Seeds returns the initial snapshot of each ledger by number, or nil if there is no backup to restore.
func (s *Restore) Seeds(cluster string) (map[int]*consensus.Seed, error) {
	if !s.Pending() {
		return nil, nil
	}

	s.restoring.Store(true)
	ledger, err := s.restoredLedger(cluster)
	if err != nil {
		return nil, fmt.Errorf("silo: bootstrapping a cluster from a backup: %w", err)
	}

	return s.split(ledger)
}

// Client numbers are the first part of the ids of transactions and calls. A restore skips SkippedClients of them, which the old
// cluster may still allocate, and up to clientSpread more, so that clusters restored from the same backup do not share any.
const SkippedClients, clientSpread = 1 << 40, 1 << 44

// restoredLedger returns the ledger of the backup with one additional entry, which begins a new epoch and adds this restore to
// the history. The history is the record in ledger 0 of its restores and its epochs, which are ranges of consecutive
// entries. The history lets the new cluster detect that a device or a session has seen more than the backup contains.
func (s *Restore) restoredLedger(cluster string) (*commit.Ledger, error) {
	dir := backup.Pending(s.Dir.Path)
	manifest, err := backup.Verify(dir)
	if err != nil {
		return nil, err
	}

	s.Log.Info("bootstrapping a new cluster from a backup", "of", manifest.Cluster, "taken", manifest.Taken, "position", manifest.Position)
	f, err := os.Open(filepath.Join(dir, backup.Ledger))
	if err != nil {
		return nil, err
	}

	ledger := s.Stores.Ledger(s.Lattices.LedgerConfig(nil))
	if err := errors.Join(ledger.Restore(bufio.NewReader(f)), f.Close()); err != nil {
		return nil, err
	}

	version, value, _ := ledger.Get(history.Key)
	h, err := history.Decode(value)
	if err != nil {
		return nil, err
	}

	// The number of skipped clients must not be random or depend on the time: an interrupted start may have initialized some
	// ledgers with it.
	ledger.SkipClients(SkippedClients + xxh3.HashString(cluster)%clientSpread)
	pos := max(manifest.Position, ledger.Pos())
	now := time.Now()
	partial := IsPartial(manifest, ledger, h)
	h = h.Begin(pos, now, rand.Uint64())
	h.Resumed = true // the ledger may have been rolled back
	h.Origins = append(h.Origins, history.Restore{
		From: manifest.Cluster, Position: pos, At: now.UTC(), Cluster: cluster, View: s.Views.Current().Number, Partial: partial,
	})
	ledger.Apply(pos+1, h.Entry(version, ledger.NextClient()))

	// The entry writes the history in the same way as a transaction. An unchanged version means that the ledger has refused it.
	if written, _, _ := ledger.Get(history.Key); written == version {
		return nil, errors.New("its ledger does not accept the record of the restore")
	}

	return ledger, s.Amend(ledger, cluster)
}

// IsPartial reports whether a backup may lack variables, so that a restored region must fetch them from the other regions. ledger
// and hist are the backup's ledger and history.
func IsPartial(m *backup.Manifest, ledger *commit.Ledger, hist history.History) bool {
	record, _ := region.ReadRecord(ledger)

	// The backed-up cluster may itself come from a partial backup. It records that data loss only when it is set up as a region,
	// and the backup may have been taken before that. Founding returns the restore that the backed-up cluster was bootstrapped from.
	inherited := hist.Founding().Partial && ledger.Region().ID.Cluster != m.Cluster

	return len(m.Missing) > 0 || inherited || record.Repair.MayLackData(len(m.Silos))
}

// SeedViews returns the initial membership of the new cluster, which has a view number but no members. The old cluster may have
// kept running after the backup, and may have stored grain states elsewhere (Config.States). The new cluster's view numbers must
// be greater than all of the old cluster's. They therefore start at the current time in milliseconds: no cluster creates a
// thousand views per second.
func (s *Restore) SeedViews() *consensus.Seed {
	m, err := backup.Read(backup.Pending(s.Dir.Path))
	if s.Dir.Path == "" || err != nil {
		return nil // Seeds reports the error
	}

	now := time.Now()
	if m.Taken.After(now) { // this machine's clock is behind
		now = m.Taken
	}

	return &consensus.Seed{State: func(w io.Writer) error {
		_, err := w.Write(membership.WithHash(view.NewRegistryAfter(uint64(now.UnixMilli())).Snapshot()))
		return err
	}}
}

// LoadVariables loads the backup's variables.
func (s *Restore) LoadVariables(ctx context.Context, dest *variablehost.Host) error {
	if !s.Active() {
		return nil
	}

	dir := backup.Pending(s.Dir.Path)
	f, err := os.Open(filepath.Join(dir, backup.Variables))
	if err != nil {
		return fmt.Errorf("silo: bootstrapping a cluster from a backup: %w", err)
	}

	for r := bufio.NewReaderSize(f, 1<<20); err == nil && ctx.Err() == nil; {
		var record *backup.Record
		record, err = backup.ReadRecord(r)
		if err == nil {
			err = dest.Load(record.ID, record.State)
		}
	}

	if errors.Is(err, io.EOF) {
		err = nil
	}

	err = errors.Join(err, f.Close(), ctx.Err())
	if err == nil {
		err = dest.Loaded(ctx)
	}

	if err != nil {
		return fmt.Errorf("silo: bootstrapping a cluster from a backup: its variables: %w", err)
	}

	return nil
}

// Archive returns a function that opens the backup's stream events. It returns nil if this start restores no events.
func (s *Restore) Archive() func() (io.ReadCloser, error) {
	dir := backup.Pending(s.Dir.Path)
	if !s.Active() {
		return nil
	}
	if m, err := backup.Read(dir); err == nil && !m.HasStreams() {
		return nil
	}

	return func() (io.ReadCloser, error) { return os.Open(filepath.Join(dir, backup.Streams)) }
}

// CheckArchive returns an error if the backup has events that the silo's provider cannot restore, so that no grain runs without
// them.
func (s *Restore) CheckArchive(events wire.EventLog) error {
	if _, canRestore := events.(restorer); s.Archive() != nil && !canRestore {
		return s.Invalid("Streams",
			"is not what the backup was taken with: it has events and states of the silos' own NATS servers. Set it to natsserver.New(…)")
	}
	return nil
}

// restorer is an event log that takes part in bootstrapping a cluster from a backup.
type restorer interface {
	// Restored returns when the log does not need the backup any more.
	Restored(ctx context.Context) error
}

// Finish removes the backup from the data directory once all restored data is durable.
func (s *Restore) Finish(ctx context.Context, events wire.EventLog) error {
	if !s.Active() {
		return nil
	}

	if log, ok := events.(restorer); ok {
		if err := log.Restored(ctx); err != nil {
			return fmt.Errorf("silo: bootstrapping a cluster from a backup: its events: %w", err)
		}
	}

	return backup.Discard(s.Dir.Path)
}
