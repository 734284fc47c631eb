package backfill

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file has the source for txn.State: it lists and converts the records of an assignment, which is a set of slots. It needs no
// turn of a grain. It scans a replica for old values, converts them, and writes many in one entry, on the condition that their
// versions have not changed. After a conflict it catches up, and retries each half.

// transactionalSource is the source for the records of a txn.State. It takes the slot of a record from the hash of its key, or
// from its tenant (//grain:group), in the same way as its ledger is chosen.
type transactionalSource struct {
	*Service
	kind    string
	store   wire.Store
	version uint32
}

const (
	// entryBytes bounds the records that share an entry. It fits a message between silos whatever their MaxMessage is.
	entryBytes = 48 << 10
	// recordOverhead is the most that a record adds to an entry besides its names and its value.
	recordOverhead = 64
	// maxSingleAttempts is the number of attempts to write a record on its own. A transaction that changes the record also
	// converts it, so only a transaction that is prepared (in two-phase commit) keeps the write failing.
	maxSingleAttempts = 3
)

// assignments assigns each of several ledgers to its leader, or to its other replicas if the leader does not host the kind.
func (t *transactionalSource) assignments() (all []assignment) {
	if t.Ledgers.Count == 0 {
		return []assignment{t.ownAssignment(t.kind)}
	}

	table := t.States.Host.Standing().Table() // the current membership
	for number := 1; number <= t.Ledgers.Count; number++ {
		r, ok := t.Replica(number)
		if leader, known := table.Member(r.Leader); ok && known && (leader.ID == t.States.Self.ID || !leader.Hosts(t.kind)) {
			all = append(all, assignment{ledger: number, slots: view.SlotsWhere(func(slot int) bool { return t.Ledgers.OfSlot(slot) == number })})
		}
	}

	return all
}

// replica returns the ledger replica that stores the records of an assignment.
func (t *transactionalSource) replica(assigned assignment) (Replica, error) {
	if assigned.ledger == 0 {
		return Replica{Ledger: t.States.Ledger, Applied: t.States.Applied}, nil
	}

	r, ok := t.Replica(assigned.ledger)
	if !ok {
		return r, fmt.Errorf("the replica of ledger %d has left this silo: %w", assigned.ledger, wire.ErrFenced)
	}

	return r, nil
}

// prepare waits until the replica has applied everything that its ledger has committed.
func (t *transactionalSource) prepare(ctx context.Context, assigned assignment) error {
	r, err := t.replica(assigned)
	if err != nil {
		return err
	}

	pos, err := t.States.Blocks.Position(ctx, assigned.ledger)
	if err != nil {
		return err
	}

	return r.Applied(ctx, pos)
}

func (t *transactionalSource) list(ctx context.Context, assigned assignment, each func(int, state.Entry)) error {
	r, err := t.replica(assigned)
	if err != nil {
		return err
	}

	grouping := t.States.Host.Kinds[t.kind].Grouping()
	return scan(ctx, r.Ledger, t.kind, t.store.Has, func(e state.Entry, record []byte) {
		if slot := view.SlotIn(e.Grain, grouping); assigned.slots.Has(slot) && t.store.Older(record, t.version) {
			each(slot, e)
		}
	})
}

// scan calls each with those records of a kind for which matches returns true, from one consistent snapshot. It holds no
// lock, and uses half of a CPU.
func scan(ctx context.Context, ledger *commit.Ledger, kind string, matches func(record uint32) bool, each func(state.Entry, []byte)) error {
	const recordsPerPause = 4096
	scanned := 0
	since := time.Now()
	err := ledger.Scan(commit.OfKind(kind), func(w commit.Write) bool {
		if matches(w.Key.State) {
			each(state.Entry{Grain: w.Key.Grain, Field: w.Key.State}, w.Value)
		}

		scanned++
		if scanned%recordsPerPause == 0 {
			time.Sleep(min(time.Since(since), time.Millisecond))
			since = time.Now()
		}

		return ctx.Err() == nil
	})

	return errors.Join(err, ctx.Err())
}

func (t *transactionalSource) isCheapToList() bool { return true }

func (t *transactionalSource) batchSize() int { return 256 }

// converted is a record that is ready to be written.
type converted struct {
	read    commit.Read
	value   []byte
	outcome *outcome
}

func (t *transactionalSource) process(ctx context.Context, assigned assignment, records []state.Entry) []outcome {
	outcomes := make([]outcome, len(records))
	r, err := t.replica(assigned)
	var entry []converted
	bytes := 0
	for i, e := range records {
		outcomes[i].err = err
		if err != nil {
			continue
		}

		c := converted{read: commit.Read{Key: commit.StateKey{Grain: e.Grain, State: e.Field}}, outcome: &outcomes[i]}
		if !t.convert(ctx, r, &c) {
			continue
		}

		size := recordOverhead + 2*len(t.kind) + 2*len(e.Grain.Key()) + len(c.value)
		bytes += size
		if bytes > entryBytes {
			t.write(ctx, assigned, r, entry, maxSingleAttempts)
			entry = nil
			bytes = size
		}

		entry = append(entry, c)
	}

	t.write(ctx, assigned, r, entry, maxSingleAttempts)
	return outcomes
}

// convert brings c up to date with the replica, and reports whether there is anything to write.
func (t *transactionalSource) convert(ctx context.Context, r Replica, c *converted) bool {
	version, record, err := r.Ledger.Load(c.read.Key)
	if err != nil {
		c.outcome.err = err
		return false
	}

	// After a conflict of another record, the converted value of this one is still good.
	if c.value != nil && version == c.read.Version {
		return true
	}
	if version.IsZero() || !t.store.Older(record, t.version) { // it may have been deleted since it was listed
		return false
	}

	c.read.Version = version
	c.value, c.outcome.err = t.migrate(ctx, c.read.Key, func() ([]byte, error) { return t.store.Convert(record, t.version) })
	return c.outcome.err == nil
}

// write writes records in one entry, on the condition that none has changed since convert. If one has (ErrStale), the ledger does
// not say which. So write catches up, converts the changed records again, and retries each half. Only the attempts for a single
// record count against the parameter attempts.
func (t *transactionalSource) write(ctx context.Context, assigned assignment, r Replica, entry []converted, attempts int) {
	if len(entry) == 0 {
		return
	}

	reads := make([]commit.Read, len(entry))
	writes := make([]commit.Write, len(entry))
	for i, c := range entry {
		reads[i] = c.read
		writes[i] = commit.Write{Key: c.read.Key, Value: c.value}
	}

	bounded, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	_, err := t.States.Blocks.Write(bounded, reads, writes)
	if len(entry) == 1 {
		attempts--
	}

	if errors.Is(err, txnhost.ErrStale) && attempts > 0 {
		err = t.prepare(bounded, assigned)
		if err == nil {
			var remaining []converted
			for _, c := range entry {
				if t.convert(ctx, r, &c) {
					remaining = append(remaining, c)
				}
			}

			t.write(ctx, assigned, r, remaining[:len(remaining)/2], attempts)
			t.write(ctx, assigned, r, remaining[len(remaining)/2:], attempts)
			return
		}
	}

	for _, c := range entry {
		*c.outcome = outcome{changed: err == nil, err: err}
	}
}
