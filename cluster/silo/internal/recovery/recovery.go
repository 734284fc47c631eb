package recovery

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/internal/survivors"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/files"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgerdb"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/rights"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Config is what [Run] depends on.
type Config struct {
	Log   *slog.Logger
	Views *view.Holder
	Kinds map[string]wire.Kind
	Build builds.Build

	// As in silo.Config.
	DataDir       string
	StateCache    int
	AcceptSchemas []string
	Files         seam.Provider
}

// recovery is one attempt to turn the copies of the surviving silos' data (the survivors) into a backup.
type recovery struct {
	Config
	plan     *survivors.Plan
	copies   survivors.Copies
	stores   *ledgerdb.Stores
	ledgers  []*commit.Ledger // indexed by ledger number; a missing ledger is empty
	aborted  map[uint64]bool  // the transactions that a participant has aborted, keyed by sumPrefix
	branches map[int][]branch // each ledger's branches of cross-ledger transactions, in log order

	nextProgress time.Time
}

// Run turns the copies of survivors in the data directory into a pending backup. It does nothing if there are none.
func Run(ctx context.Context, c Config) error {
	if !hasCopies(c.DataDir) {
		return nil
	}

	unlock, err := consensus.Lock(c.DataDir)
	if err != nil {
		return err
	}
	defer unlock()

	plan, err := survivors.ReadPlan(c.DataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("siloctl recover has not finished writing %s. Run it again, into a new directory", c.DataDir)
	}
	if err != nil {
		return err
	}

	r := newRecovery(c, plan)
	_, err = backup.Read(backup.Pending(c.DataDir))
	if errors.Is(err, fs.ErrNotExist) {
		err = r.makeBackup(ctx)
	}
	if err != nil {
		return err
	}

	if err := os.RemoveAll(string(r.copies)); err != nil {
		return err
	}

	return disk.SyncDir(disk.OS, backup.Pending(c.DataDir))
}

func newRecovery(c Config, plan *survivors.Plan) *recovery {
	return &recovery{
		Config: c, plan: plan, copies: survivors.CopiesIn(c.DataDir), aborted: map[uint64]bool{}, branches: map[int][]branch{},
		nextProgress: time.Now().Add(progressInterval),
	}
}

func hasCopies(dataDir string) bool {
	_, err := os.Stat(string(survivors.CopiesIn(dataDir)))
	return dataDir != "" && err == nil
}

// WithholdRights implements restore.Config.Amend, the hook that changes a backup's ledger before the restore. If the backup comes
// from a recovery, it withholds the lost silos' rights to bounded counters, because nobody knows how much of them those silos
// have used. A right is the part of a counter's amount that one silo may spend. cluster is the id of the new cluster.
func WithholdRights(dataDir string, ledger *commit.Ledger, cluster string) error {
	plan, err := survivors.ReadPlan(dataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	addrs := map[view.SiloID]string{}
	for _, silo := range plan.Lost {
		addrs[view.SiloID(silo.Store)] = silo.Addr
	}

	return rights.Withhold(ledger, plan.Cluster, cluster, addrs)
}

func (r *recovery) makeBackup(ctx context.Context) error {
	r.Log.Info("recovering a cluster from its survivors", "of", r.plan.Cluster, "survivors", len(r.plan.Survivors), "lost", r.plan.LostNames())

	// A ledger reports a failure of its store by itself.
	r.stores = ledgerdb.New(ledgerdb.Config{
		FS: disk.OS, Dir: filepath.Join(string(r.copies), "states"), Cache: r.StateCache, Lister: ledgers.Lister, Fail: func(error) {},
	})
	defer r.stores.Close()

	if err := r.stores.Clear(); err != nil {
		return err
	}
	if err := r.replayAll(ctx); err != nil {
		return err
	}
	if err := r.rollBackToConsistentCut(ctx); err != nil {
		return err
	}

	// Absorb merges the other ledgers into ledger 0. Halted returns the error that has stopped a ledger, if any.
	merged := r.ledgers[0]
	if err := errors.Join(merged.Absorb(r.ledgers[1:]), merged.Halted()); err != nil {
		return err
	}

	return r.write(ctx, merged)
}

// write writes the pending backup.
func (r *recovery) write(ctx context.Context, ledger *commit.Ledger) error {
	w, err := backup.CreatePending(r.DataDir)
	if err != nil {
		return err
	}

	r.Log.Info("recovery: collecting the variables")
	if err := w.Write(backup.Variables, func(dest io.Writer) error { return r.writeVariables(ctx, ledger, dest) }); err != nil {
		return err
	}

	r.Log.Info("recovery: writing the states")
	snapshot := ledger.Snapshot()
	defer snapshot.Release()

	// Detach removes the data that is specific to the old cluster, so that a new cluster can start from the snapshot.
	snapshot.Detach()
	if err := w.Write(backup.Ledger, snapshot.Write); err != nil {
		return err
	}

	manifest := backup.Manifest{Cluster: r.plan.Cluster, Taken: r.plan.LastContact(), Position: ledger.Pos(), Missing: r.plan.LostNames()}
	for _, survivor := range r.plan.Survivors {
		manifest.Silos = append(manifest.Silos, survivor.Addr)
	}

	manifest.Stored, err = r.writeFiles(ctx, ledger, w)
	if err != nil {
		return fmt.Errorf("the stored files: %w", err)
	}

	return w.Finish(manifest)
}

// writeVariables writes the fragments (states and deltas) of all variables. A restore merges them, so their order and repetitions
// do not matter.
func (r *recovery) writeVariables(ctx context.Context, ledger *commit.Ledger, dest io.Writer) error {
	var fragments int
	keep := func(id wire.ID, fragment []byte) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if ledger.IsDeleted(id) {
			return nil
		}

		fragments++
		r.logProgress("recovery: collecting the variables", "pieces", fragments)
		_, err := dest.Write(backup.AppendRecord(nil, id, fragment))

		return err
	}

	for _, survivor := range r.plan.Survivors {
		seen, err := variablehost.ReadStopped(r.copies.Variables(survivor.Store), rights.ActorOf(view.SiloID(survivor.Store)), r.Log, keep)
		if err != nil {
			return fmt.Errorf("the variables of %s: %w", survivor.Dir, err)
		}
		if err := r.checkSeen(ledger, survivor, seen); err != nil {
			return err
		}
	}

	return r.eachDelta(keep)
}

// eachDelta calls each with the deltas that the last replay of ledger 0 has produced.
func (r *recovery) eachDelta(each func(id wire.ID, delta []byte) error) error {
	f, err := os.Open(r.deltasPath())
	if err != nil {
		return err
	}
	defer f.Close()

	records := bufio.NewReader(f)
	for {
		record, err := backup.ReadRecord(records)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := each(record.ID, record.State); err != nil {
			return err
		}
	}
}

// checkSeen refuses variables that may depend on an entry which the ledger lacks. seen names the newest entry of ledger 0 on
// which the survivor's variables depend.
func (r *recovery) checkSeen(ledger *commit.Ledger, survivor survivors.Survivor, seen variablehost.Seen) error {
	_, value, _ := ledger.Get(history.Key)
	ledgerHistory, err := history.Decode(value)
	if err != nil {
		return err
	}

	// Judge compares that entry with the ledger's history. A Mark identifies an entry by its position and its epoch (Era), a
	// period in that history. The relation is Same if the ledger has the entry, or if the mark is too old to tell.
	comparison := ledgerHistory.Judge(r.plan.Cluster, ledger.Pos(), r.plan.Cluster, history.Mark{Era: seen.Era, Position: seen.Position})
	if comparison.Relation == history.Same {
		return nil
	}

	return r.inconsistent(fmt.Sprintf("the variables of %s may have changes of transactions up to position %d, but ledger 0 has only those up to %d. "+
		"New transactions could lose their changes to those variables", survivor.Dir, seen.Position, comparison.Position))
}

// inconsistent returns the error for survivors that are inconsistent with each other. If the administrator accepts that (siloctl
// recover --partial), it only logs the reason.
func (r *recovery) inconsistent(reason string) error {
	if r.plan.Partial {
		r.Log.Warn("recovery: transactions may be partially applied", "reason", reason)
		return nil
	}

	return fmt.Errorf("%s. Run siloctl recover again with other or more survivors, or restore a backup. "+
		"To accept partially applied transactions, run it with --partial", reason)
}

// writeFiles copies the bytes of the stored files from the old cluster's folder. It returns nil if there are none.
func (r *recovery) writeFiles(ctx context.Context, ledger *commit.Ledger, w *backup.Writer) (*backup.Stored, error) {
	hasFiles, err := w.HasFiles()
	if err != nil || !hasFiles {
		return nil, err
	}

	provider := r.Files
	if _, err := os.Stat(r.copies.Files()); err == nil {
		provider = &files.Directory{FS: disk.OS, Path: r.copies.Files()}
	}
	if provider == nil {
		return nil, errors.New("Config.Files is empty: set it to the storage of the old cluster")
	}

	storage, err := files.StorageOf(provider, r.plan.Cluster, ledger)
	if err != nil {
		return nil, err
	}

	r.Log.Info("recovery: copying the stored files")
	stored, err := w.WriteFiles(false, func(name string, dest io.Writer) error {
		err := storage.BackUp(ctx, dest, name)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, files.ErrUnreadable) {
			return backup.ErrLostFile
		}

		return err
	})

	// A transaction that is lost may have deleted or replaced a file.
	if errors.Is(err, backup.ErrLostFile) {
		r.Log.Warn("recovery: some stored files cannot be read. Upload them again, or delete them", "error", err)
		return stored, nil
	}

	return stored, err
}

// progressInterval is how often a long step logs its progress.
const progressInterval = 5 * time.Second

func (r *recovery) logProgress(message string, args ...any) {
	if now := time.Now(); now.After(r.nextProgress) {
		r.nextProgress = now.Add(progressInterval)
		r.Log.Info(message, args...)
	}
}

func (r *recovery) isMissing(ledger int) bool { return slices.Contains(r.plan.MissingLedgers, ledger) }
