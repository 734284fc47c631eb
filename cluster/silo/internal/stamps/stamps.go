package stamps

import (
	"errors"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Amend returns the consensus.Config.Amend of ledger 0: the hook that rewrites entries just before the leader appends them. It is
// nil for a build without global variables.
func Amend(kinds map[string]wire.Kind, ledger *commit.Ledger) func(entries [][]byte, first int) bool {
	global := map[string]wire.Lattice{}
	for name, k := range kinds {
		if v := k.Variable(); v != nil && v.Global {
			global[name] = v.Lattice
		}
	}

	if len(global) == 0 {
		return nil
	}

	// PreviewOf classifies an entry. Late is set for a transaction's operations on global variables, which observe all earlier
	// commits.
	isTransaction := func(entry []byte) bool { return commit.PreviewOf(entry, global).Late }
	return func(entries [][]byte, first int) bool {
		if !slices.ContainsFunc(entries[first:], isTransaction) {
			return false
		}
		b := batch{global: global, ledger: ledger, unapplied: map[wire.ID]*unapplied{}}
		return b.amend(entries, first)
	}
}

// batch visits entries in the order of the log.
type batch struct {
	global    map[string]wire.Lattice // by kind
	ledger    *commit.Ledger
	unapplied map[wire.ID]*unapplied
}

// unapplied is what the entries that were visited so far will do to one variable.
type unapplied struct {
	newest   int64       // an upper bound on the timestamps of the writes in their transactions
	imported [][]byte    // deltas of other regions that are not joined into state yet
	state    wire.Object // nil until a transaction needs it
}

func (b *batch) unappliedFor(variable wire.ID) *unapplied {
	u := b.unapplied[variable]
	if u == nil {
		u = &unapplied{}
		b.unapplied[variable] = u
	}

	return u
}

// amend rewrites the transactions in the entries from index first onwards, and reports whether there was one.
func (b *batch) amend(entries [][]byte, first int) (changed bool) {
	for i, entry := range entries {
		// Skip an entry that has neither writes of other regions (Imports) nor operations on global variables (Operates).
		if p := commit.PreviewOf(entry, b.global); !p.Imports && !p.Operates {
			continue
		}

		commands, _ := commit.DecodeEntry(entry) // the ledger refuses an entry that cannot be decoded
		rewritten := false
		for _, c := range commands {
			if imported, ok := c.(commit.Import); ok {
				b.noteImport(imported)
				continue
			}

			// ShareOf returns the part of a transaction that the command carries. An operation that cannot be read stays as it
			// is. The ledger refuses it, and reports the reason to its sender.
			d := commit.ShareOf(c)
			if stamped, err := b.stamp(d.Ops, i >= first && d.Late); stamped && err == nil {
				rewritten = true
			}
		}

		if rewritten {
			entries[i] = commit.EncodeEntry(commands...)
			changed = true
			entries[i][0] = entry[0] // the format, which commit.Exactly may have raised
		}
	}

	return changed
}

func (b *batch) noteImport(in commit.Import) {
	for _, e := range in.Entries {
		for _, c := range e.Changes {
			if len(c.Delta) > 0 {
				u := b.unappliedFor(c.Variable)
				u.imported = append(u.imported, c.Delta)
			}
		}
	}
}

var errPanicked = errors.New("an operation makes its type panic")

// stamp records which timestamps the operations of one transaction can get. If rewrite is set and the operations contain several
// last-writer-wins writes, it also gives those writes one timestamp, and returns true. After an error, the operations are
// unchanged.
func (b *batch) stamp(ops []commit.Operation, rewrite bool) (done bool, err error) {
	defer func() {
		if recover() != nil { // a panic in an application's type must not crash the leader
			done = false
			err = errPanicked
		}
	}()

	var writes, newest int64
	stamped := map[wire.ID]bool{}
	for _, o := range ops {
		found, err := b.visit(o)
		if err != nil {
			return false, err
		}

		if found.Writes > 0 {
			writes = writes + int64(found.Writes)
			newest = max(newest, found.Newest)
			stamped[o.Variable] = true
		}
	}

	// The ledger raises a write to at most one above the preceding write. So timestamp is greater than that of every write that a
	// later write of this transaction replaces. Only an update of a record that the transaction has created is raised above it.
	if newest >= math.MaxInt64-writes-2 {
		return false, nil // the timestamp would overflow
	}

	timestamp := newest + writes
	for variable := range stamped {
		b.unappliedFor(variable).newest = timestamp + 1
	}

	if !rewrite || writes < 2 {
		return false, nil
	}

	return true, b.restamp(ops, stamped, timestamp)
}

// visit counts the last-writer-wins writes of an operation on a global variable. It also finds an upper bound on their
// timestamps, and on the timestamps of the writes that the ledger will compare them with.
func (b *batch) visit(o commit.Operation) (found crdt.Stamps, err error) {
	lattice := b.global[o.Variable.Kind()]
	if lattice == nil {
		return found, nil
	}
	if _, err := processTimestamps(lattice.New(), o.Op, &found); err != nil || found.Writes == 0 {
		return found, err
	}

	u := b.unappliedFor(o.Variable)
	existing := crdt.Stamps{Newest: u.newest}
	compare := func(state wire.Object) error {
		_, err := processTimestamps(state, o.Op, &existing)
		return err
	}

	if u.joinImported(lattice) {
		err = compare(u.state)
	}

	err = errors.Join(err, b.ledger.Recent(o.Variable, compare))
	found.Newest = max(found.Newest, existing.Newest)
	return found, err
}

// joinImported joins the imported deltas into state, and reports whether there is a state.
func (u *unapplied) joinImported(lattice wire.Lattice) bool {
	for _, delta := range u.imported {
		if u.state == nil {
			u.state = lattice.New()
		}
		_, _ = u.state.Join(delta) // the link from the other region has checked the delta
	}

	u.imported = nil
	return u.state != nil
}

// restamp sets the timestamp of the writes to the given variables to at.
func (b *batch) restamp(ops []commit.Operation, variables map[wire.ID]bool, at int64) error {
	byVariable := make(map[wire.ID][][]byte, len(variables))
	for _, o := range ops {
		if variables[o.Variable] {
			byVariable[o.Variable] = append(byVariable[o.Variable], o.Op)
		}
	}

	for variable, variableOps := range byVariable {
		if err := restamp(b.global[variable.Kind()], variableOps, at); err != nil {
			return err
		}
	}

	for i, o := range ops {
		if rest := byVariable[o.Variable]; len(rest) > 0 {
			ops[i].Op = rest[0]
			byVariable[o.Variable] = rest[1:]
		}
	}

	return nil
}
