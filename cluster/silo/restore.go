package silo

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A silo whose data directory was made by siloctl restore founds a new cluster by itself, with the backup in it: the
// ledger begins with the backup's, and the variables are loaded before anybody can join or call. A start that was cut
// off is completed by the next one: what was loaded before is loaded again, which does no harm.

// SecondRestore says that a silo was not started with a restored DataDir, because it would found a second cluster beside
// another silo of its Config.Join. It has founded nothing.
type SecondRestore struct {
	// Addr is the other silo's.
	Addr string
	// Cluster is the one that the other silo belongs to. It is empty if that silo is about to found one from a backup, too.
	Cluster string
}

func (e *SecondRestore) Error() string {
	if e.Cluster == "" {
		return fmt.Sprintf("silo: this silo and %s, which Config.Join names, both have a backup to restore, and each would found a cluster of its own. "+
			"Restore the backup for one silo only, and start the others with empty directories", e.Addr)
	}
	return fmt.Sprintf("silo: this silo has a backup to restore, and would found a second cluster: %s, which Config.Join names, belongs to cluster %s. "+
		"To join that cluster, start this silo with an empty directory. To replace it, stop its silos first", e.Addr, e.Cluster)
}

// restores says whether the data directory has a backup to found a cluster with.
func (s *run) restores() bool {
	if s.config.DataDir == "" {
		return false
	}
	_, err := backup.Read(backup.Pending(s.config.DataDir))
	return !errors.Is(err, fs.ErrNotExist)
}

// foundingAnswer is the answer to link.ServiceFounding.
type foundingAnswer struct {
	consensus.Answer
	Restores bool `json:"restores,omitempty"` // the silo has a backup, and has founded nothing yet
}

// serveFounding is the handler of link.ServiceFounding.
func (s *run) serveFounding(context.Context, []byte) ([]byte, error) {
	restores := s.restores() // before the answer: the backup goes after the founding
	a := s.store.Answer()
	return json.Marshal(foundingAnswer{a, restores && a.ClusterID == ""})
}

// restoreAlone refuses to found a cluster from a backup beside another one. Each silo answers before it asks, so of two that
// reach each other at least one is refused.
func (s *run) restoreAlone(ctx context.Context) error {
	if _, founded := s.store.Founded(); founded || !s.restores() {
		return nil
	}
	m, err := backup.Read(backup.Pending(s.config.DataDir))
	if err != nil {
		return fmt.Errorf("silo: founding a cluster from a backup: %w", err)
	}
	if other := s.rival(ctx, m.Cluster); other != nil {
		return other
	}
	return nil
}

// rival looks for a silo of Config.Join that restores, or is of neither this cluster nor the one that was backed up.
func (s *run) rival(ctx context.Context, from string) *SecondRestore {
	ctx, cancel := context.WithTimeout(ctx, 2*seedTimeout)
	defer cancel()
	addrs, _ := s.yielded(ctx) // a name may not resolve before the first silo serves
	members := cmp.Or(s.views.Current(), &view.Table{})
	addrs = slices.DeleteFunc(s.others(addrs), func(addr string) bool {
		m, member := members.At(addr)
		return member && m.Alive()
	})
	other, _ := errors.AsType[*SecondRestore](atOnce(addrs, func(addr string) error {
		var a foundingAnswer
		b, err := s.node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceFounding, nil)
		if foreign, ok := errors.AsType[*actor.Foreign](err); ok {
			a.ClusterID = foreign.Cluster
		} else if err != nil || json.Unmarshal(b, &a) != nil || a.StoreID == string(s.id) {
			return nil
		}
		if a.Restores || a.ClusterID != "" && a.ClusterID != from && a.ClusterID != s.store.Cluster() {
			return &SecondRestore{addr, a.ClusterID}
		}
		return nil
	}))
	return other
}

// rivalsEvery is how often the founder of a restored cluster looks for another one.
const rivalsEvery = 15 * time.Second

// watchRivals tells of a second cluster that could not be refused, because its founder did not reach this one.
func (s *run) watchRivals() {
	from := s.history().Founding().From
	if f, _ := s.store.Founded(); from == "" || len(f.Founders) == 0 {
		return
	}
	t := wire.Trouble{
		Area: wire.AreaSilo, Name: "restore", What: "Config.Join names a silo of another cluster, so the backup may have been restored twice",
		Next: "Keep one cluster. Stop the silos of the other, set their directories aside, and start them with empty ones",
	}
	s.poll(rivalsEvery, t, func(ctx context.Context, f *wire.Findings) error {
		if other := s.rival(ctx, from); other != nil && other.Cluster != "" {
			found := t
			found.Cause = fmt.Sprintf("%s belongs to cluster %s", other.Addr, other.Cluster)
			f.Trouble(found)
		}
		return nil
	})
}

// seeds are the ledgers of the backup by number, if there is one to restore.
func (s *run) seeds() (map[int]*consensus.Seed, error) {
	if !s.restores() {
		return nil, nil
	}
	s.restoring.Store(true)
	ledger, err := s.restoredLedger()
	if err != nil {
		return nil, fmt.Errorf("silo: founding a cluster from a backup: %w", err)
	}
	return s.split(ledger), nil
}

// Client numbers begin the ids of blocks and calls. A restore leaves out skippedClients of them, which the old cluster may give
// out, and up to spreadClients more, so that clusters from one backup do not share any.
const skippedClients, spreadClients = 1 << 40, 1 << 44

// restoredLedger returns the ledger of the backup, with one more entry that says where it is from.
func (s *run) restoredLedger() (*commit.Ledger, error) {
	dir := backup.Pending(s.config.DataDir)
	m, err := backup.Verify(dir)
	if err != nil {
		return nil, err
	}
	s.log.Info("founding a new cluster from a backup", "of", m.Cluster, "taken", m.Taken, "position", m.Position)
	f, err := os.Open(filepath.Join(dir, backup.Ledger))
	if err != nil {
		return nil, err
	}
	ledger := commit.NewLedger(s.ledgerConfig(nil))
	if err := errors.Join(ledger.Restore(bufio.NewReader(f)), f.Close()); err != nil {
		return nil, err
	}
	version, value, _ := ledger.Get(history.Key)
	h, err := history.Decode(value)
	if err != nil {
		return nil, err
	}
	// Not by chance or time: a start that was cut off may have seeded some of the ledgers.
	ledger.SkipClients(skippedClients + xxh3.HashString(s.store.Cluster())%spreadClients)
	pos, now := max(m.Position, ledger.Pos()), time.Now()
	h = h.Begin(pos, now, rand.Uint64())
	h.Resumed = true
	h.Origins = append(h.Origins, history.Restore{From: m.Cluster, Position: pos, At: now.UTC(), Cluster: s.store.Cluster(), View: s.views.Current().Number})
	ledger.Apply(pos+1, h.Entry(version, ledger.NextClient()))
	if written, _, _ := ledger.Get(history.Key); written == version {
		return nil, errors.New("its ledger does not take the record of the restore")
	}
	return ledger, nil
}

// seedViews is the membership that the new cluster begins with: nobody, and a number. The old cluster may have gone on after
// the backup, and may have kept states of grains elsewhere (Config.States). So views are counted from the time on, in
// milliseconds: no cluster makes a thousand a second.
func (s *run) seedViews() *consensus.Seed {
	m, err := backup.Read(backup.Pending(s.config.DataDir))
	if s.config.DataDir == "" || err != nil {
		return nil // seeds says what is wrong
	}
	now := time.Now()
	if m.Taken.After(now) { // this machine's clock is late
		now = m.Taken
	}
	return &consensus.Seed{State: func(w io.Writer) error {
		_, err := w.Write(withHash(view.NewRegistryAfter(uint64(now.UnixMilli())).Snapshot()))
		return err
	}}
}

// restoreVariables loads the backup's variables.
func (s *run) restoreVariables(ctx context.Context) error {
	if !s.restoring.Load() {
		return nil
	}
	dir := backup.Pending(s.config.DataDir)
	f, err := os.Open(filepath.Join(dir, backup.Variables))
	if err != nil {
		return fmt.Errorf("silo: founding a cluster from a backup: %w", err)
	}
	for r := bufio.NewReaderSize(f, 1<<20); err == nil && ctx.Err() == nil; {
		var one *backup.Record
		if one, err = backup.ReadRecord(r); err == nil {
			err = s.variables.Load(one.ID, one.State)
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if err = errors.Join(err, f.Close(), ctx.Err()); err == nil {
		err = s.variables.Loaded(ctx)
	}
	if err != nil {
		return fmt.Errorf("silo: founding a cluster from a backup: its variables: %w", err)
	}
	return nil
}

// archive returns what opens the events in the backup. It is nil if this start restores none.
func (s *run) archive() func() (io.ReadCloser, error) {
	dir := backup.Pending(s.config.DataDir)
	if !s.restoring.Load() {
		return nil
	}
	if m, err := backup.Read(dir); err == nil && !m.HasStreams() {
		return nil
	}
	return func() (io.ReadCloser, error) { return os.Open(filepath.Join(dir, backup.Streams)) }
}

// checkArchive refuses to restore events that the silo has no place for, before any grain misses them.
func (s *run) checkArchive() error {
	if _, takes := s.events.(restorer); s.archive() != nil && !takes {
		return &ConfigError{"Streams", "is not what the backup was taken with: it has events and states of the silos' own NATS servers. Set it to natsserver.New(…)"}
	}
	return nil
}

// finishRestore is the last step of a start. It removes the backup from the data directory when all of it is durable.
func (s *run) finishRestore(ctx context.Context) error {
	s.watchRivals()
	if !s.restoring.Load() {
		return nil
	}
	if log, ok := s.events.(restorer); ok {
		if err := log.Restored(ctx); err != nil {
			return fmt.Errorf("silo: founding a cluster from a backup: its events: %w", err)
		}
	}
	return backup.Discard(s.config.DataDir)
}
