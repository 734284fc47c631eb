package ledgers

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/epochs"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgerdb"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The Raft group of a ledger calls these methods, one at a time. Apply passes an entry to the commit.Ledger. Then it drains the
// ledger: it delivers the resulting deltas to this silo's replicas of the variables. If the build cannot apply an entry, the FSM
// halts: it ignores all later entries, fails its replica of the log, and stops the silo. The outbox of ledger 0 holds the deltas
// until each silo has confirmed that it has stored them. A view marker (commit.MarkView) is an entry with the number of a
// membership table, which determines the silos that store later deltas.

// FSM is the state machine of one ledger's Raft group. It implements consensus.FSM, consensus.Halter and consensus.Checkpointer.
type FSM struct {
	ledger     *commit.Ledger
	number     int
	apply      func(pos uint64, deltas []variablehost.Delta) error // applies the changes that transactions made to variables at a position
	onApplied  func(pos uint64)                                    // called when all deltas up to pos have been passed to apply
	fail       func(error)
	stores     *ledgerdb.Stores
	localStore *consensus.Store // knows the cluster's format
	// Only ledger 0 sets apply and the following fields. No other ledger changes variables.
	applyOutbox     func(first, pos uint64, deltas []variablehost.Delta) error // like apply, for the outbox of a snapshot with a commit.MarkView
	applyViewMarker func(version uint64)
	variables       *variablehost.Host // is notified of deletions
	checkBuild      func() error       // returns an error if this build must not apply further entries
	halt            func(error)        // is called with the error that halts the FSM
	onRestored      func() error       // runs after a snapshot was restored
	epochs          *epochs.Eras

	halted error // set if further entries require another build
	// stopped tells other goroutines that halted is set.
	stopped atomic.Bool
	Gate    Gate
	deltas  []variablehost.Delta // a reusable buffer for drain; apply does not retain the slice

	watcher atomic.Pointer[func(deltas []variablehost.Delta, snapshot bool)]

	prepares atomic.Int64  // the number of undecided two-phase commits; for reports, which must not wait for a ledger whose disk has stalled
	drained  atomic.Uint64 // the local replicas of variables have all deltas up to this position
}

// FSMConfig is what the [FSM] of ledger 0 depends on.
type FSMConfig struct {
	Life      *lifetime.Life
	Ledger    *commit.Ledger
	Stores    *ledgerdb.Stores
	Own       *consensus.Store
	Eras      *epochs.Eras
	Variables *variablehost.Host // receives the changes that transactions made to variables
	Fits      func() error       // returns an error if this build must not apply further entries
	Restored  func() error       // runs after a snapshot was restored
}

// NewFSM returns the FSM of ledger 0.
func NewFSM(c FSMConfig) *FSM {
	return &FSM{
		ledger: c.Ledger, apply: c.Variables.ApplyAt, onApplied: c.Variables.Applied, fail: c.Life.Fail,
		checkBuild: c.Fits, halt: c.Life.Halt, onRestored: c.Restored, stores: c.Stores, localStore: c.Own, variables: c.Variables, epochs: c.Eras,
		applyOutbox: c.Variables.ApplyOwed, applyViewMarker: c.Variables.ApplyMark,
	}
}

// Drained returns the position up to which this silo's replicas of variables have received the changes of transactions.
func (f *FSM) Drained() uint64 { return f.drained.Load() }

// Watch registers watcher, which is called with the deltas of each entry before the local replicas receive them. snapshot reports
// that a snapshot has replaced the ledger, so deltas may have been skipped. The watcher may read the ledger, but must not wait
// for it or retain the deltas.
func (f *FSM) Watch(watcher func(deltas []variablehost.Delta, snapshot bool)) {
	f.watcher.Store(&watcher)
}

// Apply implements consensus.FSM.
func (f *FSM) Apply(pos uint64, entry []byte) []byte {
	faults.Pause("ledgers/entry-applied")
	f.Gate.beforeApply(pos)
	defer f.Gate.afterApply()

	if f.halted != nil {
		return nil
	}

	watcher := faults.StepWatcher()
	step := faults.Step{Ledger: f.number, Pos: pos}
	if watcher != nil {
		step.Cluster = f.localStore.Cluster()
		step.Entry = xxh3.Hash(entry)
		step.Before = f.ledger.Hash()
	}

	result := f.ledger.Apply(pos, entry)
	if f.checkHalted() {
		return nil
	}

	if watcher != nil {
		step.After = f.ledger.Hash()
		watcher(step)
	}

	f.drain(false)
	if commit.Form(entry) >= commit.MarkFormat { // Form returns the entry's format
		f.forwardViewMarker()
	}

	return result
}

// forwardViewMarker passes the ledger's latest view marker (commit.MarkView) to the local variables. They must already have all
// deltas before the marker.
func (f *FSM) forwardViewMarker() {
	if f.applyViewMarker != nil && f.Drained() == f.ledger.Pos() {
		f.applyViewMarker(f.ledger.MarkedView())
	}
}

// Halted implements consensus.Halter.
func (f *FSM) Halted() error { return f.halted }

// checkHalted reports whether the entry that the ledger has just applied requires another build, or the ledger's store has
// failed. In that case it stops the silo.
func (f *FSM) checkHalted() bool {
	f.halted = f.ledger.Halted()
	if unknown, ok := errors.AsType[*commit.Unknown](f.halted); ok {
		f.halted = fmt.Errorf("the silo cannot go on with this build: %w", unknown)
		if unknown.Variable != "" {
			f.halted = fmt.Errorf("%w. To drop the variable, stop that silo with SIGTERM when nothing changes the variable any more, "+
				"and then start this build", f.halted)
		}
	} else if f.halted == nil && f.checkBuild != nil {
		f.halted = f.checkBuild()
	}

	f.stopped.Store(f.halted != nil)
	switch {
	case f.halted == nil:
		return false
	case f.halt != nil:
		f.halt(f.halted)
	default:
		f.fail(f.halted)
	}

	return true
}

// drain delivers the changes that transactions made to variables to the local replicas.
func (f *FSM) drain(snapshot bool) {
	deltas := f.deltas[:0]
	var unnamed []commit.Tag
	var err error
	f.ledger.Drain(func(d commit.Delta) {
		// A delta without bytes means that its variable is deleted. If another region has deleted it, the ledger may know only
		// the tag, which is a hash of the name.
		if tag, ok := commit.UnnamedTag(d.Variable); ok && len(d.Bytes) == 0 {
			unnamed = append(unnamed, tag)
			return
		}

		if len(d.Bytes) == 0 && f.variables != nil && f.ledger.IsDeleted(d.Variable) {
			err = errors.Join(err, f.variables.Drop(d.Variable))
			return
		}

		deltas = append(deltas, variablehost.Delta{Variable: d.Variable, Bytes: d.Bytes})
	})

	if len(unnamed) > 0 {
		err = errors.Join(err, f.variables.DropTagged(unnamed))
	}

	if err != nil {
		f.fail(fmt.Errorf("deleting a variable: %w", err))
		return
	}

	pos := f.ledger.Pos()
	if err := f.deliver(f.apply, pos, deltas, snapshot); err != nil {
		f.fail(err)
		return
	}

	clear(deltas)
	if cap(deltas) <= 1<<12 {
		f.deltas = deltas
	}

	f.recordDrained(pos)
}

// outboxBatchBytes is roughly how much of a snapshot's outbox is delivered to the local replicas at a time.
const outboxBatchBytes = 4 << 20

// drainOutbox is the variant of drain for a snapshot of a ledger that has applied a commit.MarkView. The snapshot's outbox may
// not fit into memory, so the replicas receive it in parts.
func (f *FSM) drainOutbox() error {
	var part []variablehost.Delta
	var first, last uint64 // the positions of the first and the last delta in part
	var bytes int
	var err error

	applyPart := func(pos uint64, deltas []variablehost.Delta) error { return f.applyOutbox(first, pos, deltas) }

	f.ledger.Drain(func(d commit.Delta) {
		// The positions passed to the replicas must increase, so an entry is never delivered twice, or split across two parts.
		if err != nil || d.Pos <= f.Drained() {
			return
		}
		if bytes >= outboxBatchBytes && d.Pos > last {
			err = f.deliver(applyPart, last, part, true)
			part = nil
			bytes = 0
		}

		if len(part) == 0 {
			first = d.Pos
		}

		part = append(part, variablehost.Delta{Variable: d.Variable, Bytes: d.Bytes})
		bytes += len(d.Variable.Key()) + len(d.Bytes)
		last = d.Pos
	})
	if err := cmp.Or(err, f.ledger.Halted()); err != nil {
		return err
	}

	pos := f.ledger.Pos()
	if err := f.deliver(applyPart, pos, part, true); err != nil {
		return err
	}

	f.recordDrained(pos)
	f.forwardViewMarker()

	return nil
}

// deliver gives the deltas of the entries up to pos to the watcher, and then to apply.
func (f *FSM) deliver(apply func(uint64, []variablehost.Delta) error, pos uint64, deltas []variablehost.Delta, snapshot bool) error {
	if watcher := f.watcher.Load(); watcher != nil {
		(*watcher)(deltas, snapshot)
	}
	if len(deltas) == 0 {
		return nil
	}

	// The variables record the entry that they depend on, with its epoch (Era) in the ledger's history, before they receive its
	// changes.
	if f.epochs != nil {
		f.variables.SeeEntry(f.epochs.History().Mark(pos).Era, pos)
	}
	if err := apply(pos, deltas); err != nil {
		return fmt.Errorf("applying a transaction's changes to variables: %w", err)
	}

	return nil
}

// recordDrained records that the local replicas have received all deltas up to pos.
func (f *FSM) recordDrained(pos uint64) {
	prepares, _ := f.ledger.Pending()
	f.prepares.Store(int64(prepares))
	f.drained.Store(pos)
	f.onApplied(pos)
}

// Snapshot implements consensus.FSM.
func (f *FSM) Snapshot() (consensus.Capture, error) {
	if f.halted != nil {
		return nil, f.halted
	}
	return f.ledger.Snapshot(), nil
}

// Checkpoints implements consensus.Checkpointer. A checkpoint is a snapshot that links the files of the ledger's database.
// Checkpoints is false while a silo may go back to an earlier release, which reads only flat snapshots: one sequence of all
// states.
func (f *FSM) Checkpoints() bool {
	return f.ledger.HasFiles() && f.localStore.Form() >= versions.FormatOfCheckpoints
}

// Checkpoint implements consensus.Checkpointer.
func (f *FSM) Checkpoint() (consensus.Checkpoint, error) {
	if f.halted != nil {
		return nil, f.halted
	}
	return f.ledger.Checkpoint(), nil
}

// RestoreCheckpoint implements consensus.Checkpointer.
func (f *FSM) RestoreCheckpoint(r io.Reader, fs disk.FS, dir string) error {
	if err := f.localStore.Require(versions.FormatOfCheckpoints); err != nil { // a new replica has not served yet
		return err
	}

	store, err := f.stores.Open(fs, dir)
	if err != nil {
		return err
	}

	return f.afterRestore(f.ledger.RestoreWith(r, store))
}

// Restore implements consensus.FSM.
func (f *FSM) Restore(r io.Reader) error { return f.afterRestore(f.ledger.Restore(r)) }

// afterRestore updates the local variables after a snapshot has replaced the ledger. Drain does not report the deletions in a
// snapshot, so all deleted variables are dropped first. Drain then delivers the deltas that the snapshot still contains.
func (f *FSM) afterRestore(err error) error {
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	if f.halted != nil || f.checkHalted() {
		return nil
	}

	if f.variables != nil {
		if err := f.variables.DropTagged(f.ledger.Deleted()); err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
	}

	if f.onRestored != nil {
		if err := f.onRestored(); err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
	}

	faults.Pause("ledgers/snapshot-restored")
	if f.ledger.MarkedView() == 0 {
		f.drain(true)
		return nil
	}

	if err := f.drainOutbox(); err != nil {
		f.fail(err)
	}

	return nil
}
