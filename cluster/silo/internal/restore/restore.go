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
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A silo whose data directory was made by siloctl restore founds a new cluster by itself, with the backup in it: the
// ledger begins with the backup's, and the variables are loaded before anybody can join or call. A start that was cut
// off is completed by the next one: what was loaded before is loaded again, which does no harm.

// Config is what [Restore] depends on.
type Config struct {
	Log      *slog.Logger
	Views    *view.Holder
	Dir      disks.Dir
	Layout   view.Ledgers // how many ledgers there are beside ledger 0
	Lattices *versions.Lattices
	Stores   *ledgerdb.Stores
	Invalid  func(field, reason string) error // makes a *silo.ConfigError
	// Amend may apply further entries to the backup's ledger, before the cluster with that id begins with it.
	Amend func(ledger *commit.Ledger, cluster string) error
}

// Restore reads the backup in a data directory, if there is one.
type Restore struct {
	Config
	restoring atomic.Bool
	seeded    []*commit.Ledger // what the seeds are written from
}

// New returns the Restore of an incarnation. It starts nothing.
func New(c Config) *Restore {
	return &Restore{Config: c}
}

// Active says that a cluster is being founded from the backup: from Seeds until End. Nobody joins it meanwhile.
func (s *Restore) Active() bool { return s.restoring.Load() }

// End notes that the incarnation has started.
func (s *Restore) End() {
	for _, l := range s.seeded {
		l.Close()
	}
	s.seeded = nil
	s.restoring.Store(false)
}

// Pending says whether the data directory has a backup to found a cluster with.
func (s *Restore) Pending() bool {
	if s.Dir.Path == "" {
		return false
	}
	_, err := backup.Read(backup.Pending(s.Dir.Path))
	return !errors.Is(err, fs.ErrNotExist)
}

// RemoveRest removes what a crash during Finish has left of the backup. No erasure would find those files.
func (s *Restore) RemoveRest() error {
	if s.Dir.Path == "" || s.Pending() {
		return nil
	}
	return s.Dir.FS.RemoveAll(backup.Pending(s.Dir.Path))
}

// Ledger reads the silos' own records in the backup that is to be restored.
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

// Seeds are the ledgers of the backup by number, if there is one to restore.
func (s *Restore) Seeds(cluster string) (map[int]*consensus.Seed, error) {
	if !s.Pending() {
		return nil, nil
	}

	s.restoring.Store(true)
	ledger, err := s.restoredLedger(cluster)
	if err != nil {
		return nil, fmt.Errorf("silo: founding a cluster from a backup: %w", err)
	}

	return s.split(ledger)
}

// Client numbers begin the ids of blocks and calls. A restore leaves out SkippedClients of them, which the old cluster may give
// out, and up to spreadClients more, so that clusters from one backup do not share any.
const SkippedClients, spreadClients = 1 << 40, 1 << 44

// restoredLedger returns the ledger of the backup, with one more entry. That begins a new era, and adds this restore to the
// history. By the history, the new cluster can tell that a device or a session has seen more than the backup has.
func (s *Restore) restoredLedger(cluster string) (*commit.Ledger, error) {
	dir := backup.Pending(s.Dir.Path)
	m, err := backup.Verify(dir)
	if err != nil {
		return nil, err
	}

	s.Log.Info("founding a new cluster from a backup", "of", m.Cluster, "taken", m.Taken, "position", m.Position)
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

	// The number must not be random or depend on the time: a start that was cut off may have seeded some ledgers with it.
	ledger.SkipClients(SkippedClients + xxh3.HashString(cluster)%spreadClients)
	pos := max(m.Position, ledger.Pos())
	now := time.Now()
	partial := IsPartial(m, ledger, h)
	h = h.Begin(pos, now, rand.Uint64())
	h.Resumed = true // the ledger may have gone back in time
	h.Origins = append(h.Origins, history.Restore{
		From: m.Cluster, Position: pos, At: now.UTC(), Cluster: cluster, View: s.Views.Current().Number, Partial: partial,
	})
	ledger.Apply(pos+1, h.Entry(version, ledger.NextClient()))

	// The entry writes the history like a block. An unchanged version shows that the ledger has refused it.
	if written, _, _ := ledger.Get(history.Key); written == version {
		return nil, errors.New("its ledger does not take the record of the restore")
	}

	return ledger, s.Amend(ledger, cluster)
}

// IsPartial reports whether a backup may lack variables, so that a restored region must fetch them from the others. ledger and
// past are those of the backup.
func IsPartial(m *backup.Manifest, ledger *commit.Ledger, past history.History) bool {
	record, _ := region.ReadRecord(ledger)

	// A restored region records its loss when it is set up, and a backup may come before that.
	inherited := past.Founding().Partial && ledger.Region().ID.Cluster != m.Cluster

	return len(m.Missing) > 0 || inherited || record.Repair.MayLackData(len(m.Silos))
}

// SeedViews is the membership that the new cluster begins with: nobody, and a number. The old cluster may have gone on after
// the backup, and may have kept states of grains elsewhere (Config.States). The new cluster's views must have greater
// numbers than all of the old one's. So they are counted from the time on, in milliseconds: no cluster makes a thousand
// views a second.
func (s *Restore) SeedViews() *consensus.Seed {
	m, err := backup.Read(backup.Pending(s.Dir.Path))
	if s.Dir.Path == "" || err != nil {
		return nil // Seeds says what is wrong
	}

	now := time.Now()
	if m.Taken.After(now) { // this machine's clock is late
		now = m.Taken
	}

	return &consensus.Seed{State: func(w io.Writer) error {
		_, err := w.Write(membership.WithHash(view.NewRegistryAfter(uint64(now.UnixMilli())).Snapshot()))
		return err
	}}
}

// LoadVariables loads the backup's variables.
func (s *Restore) LoadVariables(ctx context.Context, into *variables.Host) error {
	if !s.Active() {
		return nil
	}

	dir := backup.Pending(s.Dir.Path)
	f, err := os.Open(filepath.Join(dir, backup.Variables))
	if err != nil {
		return fmt.Errorf("silo: founding a cluster from a backup: %w", err)
	}

	for r := bufio.NewReaderSize(f, 1<<20); err == nil && ctx.Err() == nil; {
		var one *backup.Record
		one, err = backup.ReadRecord(r)
		if err == nil {
			err = into.Load(one.ID, one.State)
		}
	}

	if errors.Is(err, io.EOF) {
		err = nil
	}

	err = errors.Join(err, f.Close(), ctx.Err())
	if err == nil {
		err = into.Loaded(ctx)
	}

	if err != nil {
		return fmt.Errorf("silo: founding a cluster from a backup: its variables: %w", err)
	}

	return nil
}

// Archive returns what opens the events in the backup. It is nil if this start restores none.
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

// CheckArchive refuses to restore events that the silo's provider cannot take, before any grain misses them.
func (s *Restore) CheckArchive(events wire.EventLog) error {
	if _, takes := events.(restorer); s.Archive() != nil && !takes {
		return s.Invalid("Streams",
			"is not what the backup was taken with: it has events and states of the silos' own NATS servers. Set it to natsserver.New(…)")
	}
	return nil
}

// restorer is a log of events that takes part in the founding of a cluster from a backup.
type restorer interface {
	// Restored returns when the log does not need the backup any more.
	Restored(ctx context.Context) error
}

// Finish removes the backup from the data directory when all of it is durable.
func (s *Restore) Finish(ctx context.Context, events wire.EventLog) error {
	if !s.Active() {
		return nil
	}

	if log, ok := events.(restorer); ok {
		if err := log.Restored(ctx); err != nil {
			return fmt.Errorf("silo: founding a cluster from a backup: its events: %w", err)
		}
	}

	return backup.Discard(s.Dir.Path)
}
