package link

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the modes of an attempt, and the part of a Branch that validates reads of variables. Variables have no locks. So
// a checked read records the variable with the ledger position that its replica had applied (commit.Check). The check holds as
// long as no later entry has changed the variable. Package cluster/engine adds checks as the transaction reads, and replies carry
// the checks from other silos. The coordinator (txn/host) asks the ledger to verify them.
//
// After a failed check, a read-only transaction continues with Copies:
//
//  1. An attempt keeps a copy of each variable that the coordinator reads (Keep).
//  2. The coordinator sends their Positions with its checks. If a check fails, the ledger answers with the deltas that the
//     copies lack (commit.Since), and Advance joins those. All copies are then at one position.
//  3. The next attempt reads the copies (ReadCopy). If it reads nothing else, it needs no validation (Settled).
//
// The state is in Branch.changes (branch_changes.go), under changes.mu.

// Mode is a set of flags for how an attempt runs. It travels with the attempt's calls. Coordinators before format 5 send none.
type Mode uint8

const (
	// ModeChecks: the coordinator and all silos support checks of variables and patches (writes that are sent as differences) of
	// states.
	ModeChecks Mode = 1 << iota
	// ModeReadOnly: the attempt may change nothing, and all its reads of variables are checked.
	ModeReadOnly
	// ModeLight: a grain that the attempt has only read is unlocked when the call returns.
	ModeLight
	// ModeValidated: all the attempt's reads of variables are checked.
	ModeValidated
	// ModePass: the attempt may release a grain's lock early, when a call that has changed the grain returns.
	ModePass
	// ModePlanned: the attempt has reserved positions in the queues of grains; see commit.Lines.
	ModePlanned
	// ModeCut: a snapshot read. The attempt takes no lock, and reads the values that the leaders keep for its transaction; see
	// commit.Cut. ModeLight is set too, for older silos that do not know ModeCut.
	ModeCut
	// ModeDeletes: the coordinator and all silos support deletions of states. An older silo would mistake them for empty values.
	ModeDeletes
)

// Calls notes whether a call that the attempt makes has txn.Validate in its ctx. After a call under txn.Validate, all the
// attempt's reads are checked. The flag is on the branch because grains in this process share the branch, and their turns do not
// see the caller's context.
func (b *Branch) Calls(ctx context.Context) {
	if wire.ConsistencyOf(ctx).Validated {
		b.changes.validated.Store(true)
	}
}

// Validates reports whether all reads of variables are checked.
func (b *Branch) Validates() bool {
	return b.Mode&(ModeReadOnly|ModeValidated) != 0 || b.changes.validated.Load()
}

// modeToSend returns the mode to send along with a call under ctx.
func (b *Branch) modeToSend(ctx context.Context) Mode {
	b.Calls(ctx)
	if b.Validates() {
		return b.Mode | ModeValidated
	}
	return b.Mode
}

// Refuse records that an attempt of ModeCut has tried to change a state.
func (b *Branch) Refuse() {
	b.changes.mu.Lock()
	defer b.changes.mu.Unlock()
	b.changes.refused = true
}

// Refused reports whether Refuse was called, here or in a call that has returned.
func (b *Branch) Refused() bool {
	if b.Mode&ModeCut == 0 {
		return false
	}

	b.changes.mu.Lock()
	defer b.changes.mu.Unlock()

	return b.changes.refused
}

// Admit reports whether an attempt that takes no locks may see the loaded value of a state. It may if that value certainly
// existed at the same time as the first value that the calls of this branch have read from the same grain. See
// [commit.Firsts.Admit].
func (b *Branch) Admit(key commit.StateKey, v commit.Loaded) bool {
	b.changes.mu.Lock()
	defer b.changes.mu.Unlock()
	return b.changes.firstReads.Admit(key, v)
}

// MayWrite returns ErrReadsOnly if the transaction is read-only.
func (b *Branch) MayWrite() error {
	if b.Mode&ModeReadOnly != 0 {
		return ErrReadsOnly
	}

	return nil
}

// ErrReadsOnly is the error of a change in a transaction with ModeReadOnly.
var ErrReadsOnly error = readOnlyError{}

type readOnlyError struct{}

func (readOnlyError) Error() string {
	return "the transaction is read-only, because txn.ReadAtomic or a method with //grain:readonly began it. Use txn.Atomic in a method without that directive"
}
func (readOnlyError) Is(target error) bool { return target == wire.ErrReadOnly }

// Check records reads of variables that must still be valid when the attempt commits. The earliest read of each variable counts.
func (b *Branch) Check(checks ...commit.Check) {
	if len(checks) > 0 {
		b.check(false, checks...)
	}
}

func (b *Branch) check(isExact bool, checks ...commit.Check) {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()

	c.needsValidation = c.needsValidation || !isExact
	if c.checks == nil {
		c.checks = map[wire.ID]uint64{}
	}

	for _, check := range checks {
		if at, found := c.checks[check.Variable]; !found || check.At < at {
			c.checks[check.Variable] = check.At
		}
	}
}

// Settled reports whether all checks are of copies that the ledger has brought to one position (see [Copies]).
func (b *Branch) Settled() bool {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.needsValidation
}

// Checks returns the attempt's checks, sorted by variable.
func (b *Branch) Checks() (all []commit.Check) {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()

	for variable, at := range c.checks {
		all = append(all, commit.Check{Variable: variable, At: at})
	}

	slices.SortFunc(all, func(x, y commit.Check) int {
		return cmp.Or(cmp.Compare(x.Variable.Kind(), y.Variable.Kind()), cmp.Compare(x.Variable.Key(), y.Variable.Key()))
	})

	return all
}

// Copies are the variables that a transaction with ModeReadOnly has read at its coordinator. A variable that transactions change
// all the time would fail every check. So the ledger's deltas bring all copies to one position, and the next attempt reads the
// copies (the repair of RAMP; Bailis et al., SIGMOD 2014). The zero value has no copies. It is safe for concurrent use.
type Copies struct {
	mu         sync.Mutex
	byVariable map[wire.ID]*variableCopy
}

type variableCopy struct {
	state wire.Object
	at    uint64
	// isExact reports whether the state includes no transaction after the position at. A state that comes directly from a replica
	// may include later ones, because replicas also learn from each other.
	isExact bool
}

// ReadCopy calls use with the copy of a variable, and records the check. It returns false if there is no copy.
func (b *Branch) ReadCopy(variable wire.ID, use func(wire.Object)) bool {
	c := b.Copies
	c.mu.Lock()
	defer c.mu.Unlock()

	entry := c.byVariable[variable]
	if entry == nil {
		return false
	}

	use(entry.state)
	b.check(entry.isExact, commit.Check{Variable: variable, At: entry.at})
	return true
}

// Keep stores a state as the variable's copy, unless it already has one. The state must include all changes of the ledger up to
// the position at.
func (c *Copies) Keep(variable wire.ID, state wire.Object, at uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.byVariable == nil {
		c.byVariable = map[wire.ID]*variableCopy{}
	}
	if c.byVariable[variable] == nil {
		c.byVariable[variable] = &variableCopy{state: state, at: at}
	}
}

// Positions returns the ledger position of each copy.
func (c *Copies) Positions() (all []commit.Check) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for variable, entry := range c.byVariable {
		all = append(all, commit.Check{Variable: variable, At: entry.at})
	}

	return all
}

// Advance brings the copies to one position. asked is what Positions returned, and s the ledger's answer with the missing
// deltas.
func (c *Copies) Advance(asked []commit.Check, s commit.Since) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, d := range s.Deltas {
		if entry := c.byVariable[d.Variable]; entry != nil {
			if _, err := entry.state.Join(d.Bytes); err != nil {
				return fmt.Errorf("variable %v: %w", d.Variable, err)
			}
		}
	}

	for _, check := range asked {
		entry := c.byVariable[check.Variable]
		entry.at = s.Pos
		entry.isExact = true
	}

	return nil
}
