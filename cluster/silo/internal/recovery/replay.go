package recovery

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/schemas"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// errStop ends a replay early, and successfully.
var errStop = errors.New("the replay has gone far enough")

// replayAll replays each ledger to the end of its log.
func (r *recovery) replayAll(ctx context.Context) error {
	r.ledgers = make([]*commit.Ledger, r.plan.Ledgers)
	for number := range r.ledgers {
		if r.isMissing(number) {
			r.Log.Warn("recovery: all states of a ledger are lost", "ledger", number)
			r.ledgers[number] = commit.NewLedger(commit.Config{Number: number})
			continue
		}

		// Ledger 0 is never a participant of a two-phase commit: it only coordinates. The others start from their oldest
		// snapshots, so that applyAndRecord sees as many entries as possible.
		var from uint64
		if number == 0 {
			from = math.MaxUint64
		}

		if err := r.replay(ctx, number, from, nil); err != nil {
			return err
		}
		r.Log.Info("recovery: a ledger is replayed", "ledger", number, "position", r.ledgers[number].Pos())
	}

	return nil
}

// replay replaces a ledger by a replay of its log, from the newest snapshot whose position is at most from, or else from the
// oldest. It ends at the first state for which stop returns true. The function stop may be nil.
func (r *recovery) replay(ctx context.Context, number int, from uint64, stop func(*commit.Ledger) bool) error {
	log, err := consensus.ReadStoppedLog(r.copies.Ledger(number))
	if err != nil {
		return err
	}
	defer log.Close()

	p := &replayer{recovery: r, number: number, end: log.Position, stop: stop, recordsBranches: r.ledgers[number] == nil && len(r.ledgers) > 1}
	if err := p.open(); err != nil {
		return err
	}

	if earlier := r.ledgers[number]; earlier != nil {
		earlier.Close()
	}
	r.ledgers[number] = p.ledger

	err = log.Replay(ctx, max(from, log.Earliest()), p)
	if errors.Is(err, errStop) {
		err = nil
	}
	if err := errors.Join(err, p.close()); err != nil {
		return fmt.Errorf("replaying ledger %d: %w", number, err)
	}

	return nil
}

// deltasPath returns the path of the file with the deltas that the last replay of ledger 0 has produced. It is possible that no
// survivor has stored those deltas yet.
func (r *recovery) deltasPath() string { return filepath.Join(string(r.copies), "deltas") }

// replayer implements consensus.Replayer for a new ledger.
type replayer struct {
	*recovery
	number          int
	end             uint64 // the last position of the log
	stop            func(*commit.Ledger) bool
	ledger          *commit.Ledger
	recordsBranches bool // this is the first replay of one of several ledgers

	// Only for ledger 0.
	checker *schemas.Judge
	file    *os.File
	deltas  *bufio.Writer
}

func (p *replayer) open() (err error) {
	if p.number > 0 {
		p.ledger = p.stores.Ledger(commit.Config{Number: p.number})
		return nil
	}

	p.file, err = os.OpenFile(p.deltasPath(), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	p.deltas = bufio.NewWriter(p.file)

	// A build that is incompatible with the data could apply an entry differently than the old cluster did.
	p.checker = schemas.New(schemas.Config{Log: p.Log, Build: p.Build, AcceptSchemas: p.AcceptSchemas})
	lattices := versions.NewLattices(versions.LatticesConfig{Views: p.Views, Kinds: p.Kinds, Ran: p.checker.Ran})
	p.ledger = p.stores.Ledger(lattices.LedgerConfig(nil))
	p.ledger.WatchWrites(p.checker.NoteWrites)

	return nil
}

func (p *replayer) close() error {
	if p.number > 0 {
		return nil
	}

	return errors.Join(p.deltas.Flush(), p.file.Close())
}

// Restore implements consensus.Replayer.
func (p *replayer) Restore(state io.Reader, files string) error {
	if err := p.restore(state, files); err != nil {
		return err
	}

	return p.afterChange()
}

func (p *replayer) restore(state io.Reader, files string) error {
	if state == nil {
		return nil
	}
	if files == "" {
		return p.ledger.Restore(state)
	}

	store, err := p.stores.Open(disk.OS, files)
	if err != nil {
		return err
	}

	return p.ledger.RestoreWith(state, store)
}

// Apply implements consensus.Replayer.
func (p *replayer) Apply(position uint64, entry []byte) error {
	if p.recordsBranches {
		p.applyAndRecord(position, entry)
	} else {
		p.ledger.Apply(position, entry)
	}
	p.logProgress("recovery: replaying a ledger", "ledger", p.number, "position", position, "of", p.end)

	return p.afterChange()
}

// afterChange runs after each change of the ledger.
func (p *replayer) afterChange() error {
	if err := p.ledger.Halted(); err != nil {
		return fmt.Errorf("%w. Start the silo with the build that the survivors last ran", err)
	}

	if p.number == 0 {
		// ByLedger checks this build against the schemas that the ledger has recorded so far.
		if err := p.checker.ByLedger(p.ledger); err != nil {
			return err
		}
		p.ledger.Drain(p.saveDelta)
	}

	if p.stop != nil && p.stop(p.ledger) {
		return errStop
	}

	return nil
}

// saveDelta appends a delta to the file of deltas. It ignores a delta without bytes, which announces a deletion, because the
// ledger remembers deletions.
func (p *replayer) saveDelta(d commit.Delta) {
	if len(d.Bytes) > 0 {
		_, _ = p.deltas.Write(backup.AppendRecord(nil, d.Variable, d.Bytes)) // Flush returns the error
	}
}
