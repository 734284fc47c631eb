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
	"github.com/martinelli-go/martinelli/cluster/silo/internal/eras"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgerdb"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The Raft group of a ledger calls these methods, one at a time. Apply passes an entry to the commit.Ledger. Then it drains
// the ledger: it gives the resulting changes of variables to this silo's replicas of them. If the build cannot apply an
// entry, the FSM halts: it ignores all later entries, fails its replica of the log, and ends the silo.

// FSM is the state machine of one ledger's Raft group. It implements consensus.FSM, consensus.Halter and consensus.Checkpointer.
type FSM struct {
	ledger  *commit.Ledger
	number  int
	apply   func(pos uint64, deltas []variables.Delta) error // what blocks did to variables at a position
	applied func(pos uint64)                                 // all up to there was given to apply
	failed  func(error)
	stores  *ledgerdb.Stores
	own     *consensus.Store // knows the cluster's format
	// Only ledger 0 has these, and apply. No other ledger changes variables.
	applyOwed func(pos uint64, deltas []variables.Delta) error // apply for the outbox of a snapshot that has a mark
	applyMark func(version uint64)
	variables *variables.Host // is told of deletions
	fits      func() error    // says why this build must not apply what follows
	halt      func(error)     // is told that
	restored  func() error    // runs after a snapshot was restored
	eras      *eras.Eras

	halted error // what follows requires another build
	// stopped tells other goroutines that halted is set.
	stopped atomic.Bool
	Gate    Gate
	deltas  []variables.Delta // memory for drain; apply does not keep the list

	watcher atomic.Pointer[func(deltas []variables.Delta, snapshot bool)]

	prepares atomic.Int64  // for reports, which must not wait for a ledger whose disk has stalled
	drained  atomic.Uint64 // up to here, what blocks did to variables is with the replicas here
}

// FSMConfig is what the [FSM] of ledger 0 depends on.
type FSMConfig struct {
	Life      *lifetime.Life
	Ledger    *commit.Ledger
	Stores    *ledgerdb.Stores
	Own       *consensus.Store
	Eras      *eras.Eras
	Variables *variables.Host // gets what blocks did to variables
	Fits      func() error    // says why this build must not apply what follows
	Restored  func() error    // runs after a snapshot was restored
}

// NewFSM returns the FSM of ledger 0.
func NewFSM(c FSMConfig) *FSM {
	return &FSM{
		ledger: c.Ledger, apply: c.Variables.ApplyAt, applied: c.Variables.Applied, failed: c.Life.Fail,
		fits: c.Fits, halt: c.Life.Halt, restored: c.Restored, stores: c.Stores, own: c.Own, variables: c.Variables, eras: c.Eras,
		applyOwed: c.Variables.ApplyOwed, applyMark: c.Variables.ApplyMark,
	}
}

// Drained is the position up to which the replicas here have what blocks did to variables.
func (f *FSM) Drained() uint64 { return f.drained.Load() }

// Watch has watcher called with the deltas of each entry, before the replicas here get them. snapshot says that a snapshot has
// replaced the ledger, so deltas may have been skipped. The watcher may read the ledger, and must not wait for it or keep the deltas.
func (f *FSM) Watch(watcher func(deltas []variables.Delta, snapshot bool)) { f.watcher.Store(&watcher) }

// Apply implements consensus.FSM.
func (f *FSM) Apply(pos uint64, entry []byte) []byte {
	faults.Pause("ledgers/entry-applied")
	f.Gate.pass(pos)
	defer f.Gate.passed()

	if f.halted != nil {
		return nil
	}

	watcher := faults.StepWatcher()
	step := faults.Step{Ledger: f.number, Pos: pos}
	if watcher != nil {
		step.Cluster = f.own.Cluster()
		step.Entry = xxh3.Hash(entry)
		step.Before = f.ledger.Hash()
	}

	result := f.ledger.Apply(pos, entry)
	if f.halts() {
		return nil
	}

	if watcher != nil {
		step.After = f.ledger.Hash()
		watcher(step)
	}

	f.drain(false)
	if commit.Form(entry) >= commit.MarkFormat {
		f.passMark()
	}

	return result
}

// passMark gives the ledger's mark to the variables here. They must have got all deltas before it.
func (f *FSM) passMark() {
	if f.applyMark != nil && f.Drained() == f.ledger.Pos() {
		f.applyMark(f.ledger.MarkedView())
	}
}

// Halted implements consensus.Halter.
func (f *FSM) Halted() error { return f.halted }

// halts says whether what the ledger has just applied requires another build, or its store has failed. It ends the silo then.
func (f *FSM) halts() bool {
	f.halted = f.ledger.Halted()
	if unknown, ok := errors.AsType[*commit.Unknown](f.halted); ok {
		f.halted = fmt.Errorf("the silo cannot go on with this build: %w", unknown)
		if unknown.Variable != "" {
			f.halted = fmt.Errorf("%w. To drop the variable, stop that silo with SIGTERM when nothing changes the variable any more, "+
				"and then start this build", f.halted)
		}
	} else if f.halted == nil && f.fits != nil {
		f.halted = f.fits()
	}

	f.stopped.Store(f.halted != nil)
	switch {
	case f.halted == nil:
		return false
	case f.halt != nil:
		f.halt(f.halted)
	default:
		f.failed(f.halted)
	}

	return true
}

// drain hands what blocks did to variables to the replicas here.
func (f *FSM) drain(snapshot bool) {
	deltas := f.deltas[:0]
	var unnamed []commit.Tag
	var err error
	f.ledger.Drain(func(d commit.Delta) {
		// A delta without bytes says that its variable is deleted. If another region has deleted it, the ledger may know
		// only the tag, which is a hash of the name.
		if tag, ok := commit.UnnamedTag(d.Variable); ok && len(d.Bytes) == 0 {
			unnamed = append(unnamed, tag)
			return
		}

		if len(d.Bytes) == 0 && f.variables != nil && f.ledger.IsDeleted(d.Variable) {
			err = errors.Join(err, f.variables.Drop(d.Variable))
			return
		}

		deltas = append(deltas, variables.Delta{Variable: d.Variable, Bytes: d.Bytes})
	})

	if len(unnamed) > 0 {
		err = errors.Join(err, f.variables.DropTagged(unnamed))
	}

	if err != nil {
		f.failed(fmt.Errorf("deleting a variable: %w", err))
		return
	}

	pos := f.ledger.Pos()
	if err := f.deliver(f.apply, pos, deltas, snapshot); err != nil {
		f.failed(err)
		return
	}

	clear(deltas)
	if cap(deltas) <= 1<<12 {
		f.deltas = deltas
	}

	f.noteDrained(pos)
}

// owedBytes is about how much of a snapshot's outbox the replicas here get at once.
const owedBytes = 4 << 20

// drainOwed is drain after a snapshot that has a mark. Its outbox may not fit into memory, so the replicas get it in parts.
func (f *FSM) drainOwed() error {
	var part []variables.Delta
	var last uint64 // the position of the last delta in part
	var bytes int
	var err error

	f.ledger.Drain(func(d commit.Delta) {
		// The positions that the replicas are told must rise, so they do not get an entry twice, or in two parts.
		if err != nil || d.Pos <= f.Drained() {
			return
		}
		if bytes >= owedBytes && d.Pos > last {
			err = f.deliver(f.applyOwed, last, part, true)
			part = nil
			bytes = 0
		}

		part = append(part, variables.Delta{Variable: d.Variable, Bytes: d.Bytes})
		bytes += len(d.Variable.Key()) + len(d.Bytes)
		last = d.Pos
	})
	if err := cmp.Or(err, f.ledger.Halted()); err != nil {
		return err
	}

	pos := f.ledger.Pos()
	if err := f.deliver(f.applyOwed, pos, part, true); err != nil {
		return err
	}

	f.noteDrained(pos)
	f.passMark()

	return nil
}

// deliver gives the deltas of the entries up to pos to the watcher, and then to apply.
func (f *FSM) deliver(apply func(uint64, []variables.Delta) error, pos uint64, deltas []variables.Delta, snapshot bool) error {
	if watcher := f.watcher.Load(); watcher != nil {
		(*watcher)(deltas, snapshot)
	}
	if len(deltas) == 0 {
		return nil
	}

	// The variables note the entry that they depend on, before they get its changes.
	if f.eras != nil {
		f.variables.SeeEntry(f.eras.History().Mark(pos).Era, pos)
	}
	if err := apply(pos, deltas); err != nil {
		return fmt.Errorf("applying what an atomic block did to variables: %w", err)
	}

	return nil
}

// noteDrained notes that the replicas here have got all deltas up to pos.
func (f *FSM) noteDrained(pos uint64) {
	prepares, _ := f.ledger.Pending()
	f.prepares.Store(int64(prepares))
	f.drained.Store(pos)
	f.applied(pos)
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
	return f.ledger.HasFiles() && f.own.Form() >= versions.FormatOfCheckpoints
}

// Checkpoint implements consensus.Checkpointer.
func (f *FSM) Checkpoint() (consensus.Checkpoint, error) {
	if f.halted != nil {
		return nil, f.halted
	}
	return f.ledger.Checkpoint(), nil
}

// RestoreCheckpoint implements consensus.Checkpointer.
func (f *FSM) RestoreCheckpoint(r io.Reader, on disk.FS, dir string) error {
	if err := f.own.Require(versions.FormatOfCheckpoints); err != nil { // a new replica has not served yet
		return err
	}

	store, err := f.stores.Open(on, dir)
	if err != nil {
		return err
	}

	return f.afterRestore(f.ledger.RestoreWith(r, store))
}

// Restore implements consensus.FSM.
func (f *FSM) Restore(r io.Reader) error { return f.afterRestore(f.ledger.Restore(r)) }

// afterRestore brings the variables here up to a snapshot that has replaced the ledger. Drain does not tell the deletions in
// a snapshot, so all deleted variables are dropped first. Drain then gives the deltas that the snapshot still keeps.
func (f *FSM) afterRestore(err error) error {
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	if f.halted != nil || f.halts() {
		return nil
	}

	if f.variables != nil {
		if err := f.variables.DropTagged(f.ledger.Deleted()); err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
	}

	if f.restored != nil {
		if err := f.restored(); err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
	}

	faults.Pause("ledgers/snapshot-restored")
	if f.ledger.MarkedView() == 0 {
		f.drain(true)
		return nil
	}

	if err := f.drainOwed(); err != nil {
		f.failed(err)
	}

	return nil
}
