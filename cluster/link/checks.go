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

// The modes of an attempt, and the part of a Branch that validates reads of variables. Variables have no locks. So a checked
// read notes the variable with the ledger position that its replica had applied (commit.Check). The check holds while no
// later entry has changed the variable. Package engine adds checks as the block reads, and replies bring those of other
// silos. The coordinator (txn/host) has the ledger verify them.
//
// After a failed check, a read-only block goes on with Copies:
//
//  1. An attempt keeps a copy of each variable that the coordinator reads (Keep).
//  2. The coordinator sends their Positions with its checks. If a check fails, the ledger answers with the deltas that the
//     copies lack (commit.Since), and Advance joins those. All copies are then at one position: they are settled.
//  3. The next attempt reads the copies (ReadCopy). If it reads nothing else, it needs no validation (Settled).
//
// The state is in Branch.changes (changes.go), under changes.mu.

// Mode says how an attempt runs. It travels with its calls; coordinators before format 5 send none.
type Mode uint8

const (
	// ModeChecks: the coordinator and all silos know checks of variables and patches of states.
	ModeChecks Mode = 1 << iota
	// ModeReadOnly: the attempt may change nothing, and all its reads of variables are checked.
	ModeReadOnly
	// ModeLight: a grain that the attempt has only read is unlocked when the call returns.
	ModeLight
	// ModeValidated: all the attempt's reads of variables are checked.
	ModeValidated
	// ModePass: the attempt may release a grain's lock early, when a call that has changed the grain returns.
	ModePass
	// ModePlanned: the attempt has places in the lines of grains; see commit.Lines.
	ModePlanned
	// ModeCut: a snapshot read. The attempt takes no lock, and reads the values that the leaders keep for its block; see
	// commit.Cut. ModeLight is set too, for older silos that do not know ModeCut.
	ModeCut
	// ModeDeletes: the coordinator and all silos know deletions of states. An older one would take them for empty values.
	ModeDeletes
)

// Calls notes a call that the attempt makes under ctx. After one under txn.Validate, all its reads are checked: grains in
// this process share the branch, and their turns do not show the caller's context.
func (b *Branch) Calls(ctx context.Context) {
	if wire.ConsistencyOf(ctx).Validated {
		b.changes.validated.Store(true)
	}
}

// Validates says whether all reads of variables are checked.
func (b *Branch) Validates() bool {
	return b.Mode&(ModeReadOnly|ModeValidated) != 0 || b.changes.validated.Load()
}

// passedMode is the mode that goes along with a call under ctx.
func (b *Branch) passedMode(ctx context.Context) Mode {
	b.Calls(ctx)
	if b.Validates() {
		return b.Mode | ModeValidated
	}
	return b.Mode
}

// Refuse notes that an attempt of ModeCut has tried to change a state.
func (b *Branch) Refuse() {
	b.changes.mu.Lock()
	defer b.changes.mu.Unlock()
	b.changes.refused = true
}

// Refused says whether Refuse was called, here or in a call that has returned.
func (b *Branch) Refused() bool {
	if b.Mode&ModeCut == 0 {
		return false
	}

	b.changes.mu.Lock()
	defer b.changes.mu.Unlock()

	return b.changes.refused
}

// Admit says whether an attempt that takes no locks may see the loaded value of a state. It may if that value surely existed
// together with the first one that the calls of this branch have read of the same grain. See [commit.Firsts.Admit].
func (b *Branch) Admit(key commit.StateKey, v commit.Loaded) bool {
	b.changes.mu.Lock()
	defer b.changes.mu.Unlock()
	return b.changes.firsts.Admit(key, v)
}

// MayWrite returns ErrReadsOnly if the transaction is read-only.
func (b *Branch) MayWrite() error {
	if b.Mode&ModeReadOnly != 0 {
		return ErrReadsOnly
	}

	return nil
}

// ErrReadsOnly is the error of a change in a block of ModeReadOnly.
var ErrReadsOnly error = readsOnly{}

type readsOnly struct{}

func (readsOnly) Error() string {
	return "the transaction is read-only, because txn.ReadAtomic or a method with //grain:readonly began it. Use txn.Atomic in a method without that directive"
}
func (readsOnly) Is(target error) bool { return target == wire.ErrReadOnly }

// Check notes reads of variables that must hold when the attempt commits. The earliest read of each counts.
func (b *Branch) Check(checks ...commit.Check) {
	if len(checks) > 0 {
		b.check(false, checks...)
	}
}

func (b *Branch) check(settled bool, checks ...commit.Check) {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()

	c.unsettled = c.unsettled || !settled
	if c.checks == nil {
		c.checks = map[wire.ID]uint64{}
	}

	for _, one := range checks {
		if at, had := c.checks[one.Variable]; !had || one.At < at {
			c.checks[one.Variable] = one.At
		}
	}
}

// Settled says that all checks are of copies that the ledger has brought to one position.
func (b *Branch) Settled() bool {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.unsettled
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

// Copies are the variables that a block of ModeReadOnly has read at its coordinator. A variable that blocks change all the
// time would fail every check. So the ledger's deltas bring all copies to one position, and the next attempt reads those
// (the repair of RAMP; Bailis et al., SIGMOD 2014). The zero value has none. It is safe for concurrent use.
type Copies struct {
	mu  sync.Mutex
	all map[wire.ID]*copied
}

type copied struct {
	state wire.Object
	at    uint64
	// settled says that the state has nothing of blocks after at. A state fresh from a replica may have: replicas learn from
	// each other too.
	settled bool
}

// ReadCopy calls use with the copy of a variable, and notes the check. It returns false if there is no copy.
func (b *Branch) ReadCopy(variable wire.ID, use func(wire.Object)) bool {
	c := b.Copies
	c.mu.Lock()
	defer c.mu.Unlock()

	one := c.all[variable]
	if one == nil {
		return false
	}

	use(one.state)
	b.check(one.settled, commit.Check{Variable: variable, At: one.at})
	return true
}

// Keep takes a state that has all that the ledger did up to a position, unless the variable has a copy.
func (c *Copies) Keep(variable wire.ID, state wire.Object, at uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.all == nil {
		c.all = map[wire.ID]*copied{}
	}
	if c.all[variable] == nil {
		c.all[variable] = &copied{state: state, at: at}
	}
}

// Positions returns the ledger position of each copy.
func (c *Copies) Positions() (all []commit.Check) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for variable, one := range c.all {
		all = append(all, commit.Check{Variable: variable, At: one.at})
	}

	return all
}

// Advance brings the copies to one position. asked is what Positions returned, and s the ledger's answer with the missing
// deltas.
func (c *Copies) Advance(asked []commit.Check, s commit.Since) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, d := range s.Deltas {
		if one := c.all[d.Variable]; one != nil {
			if _, err := one.state.Join(d.Bytes); err != nil {
				return fmt.Errorf("variable %v: %w", d.Variable, err)
			}
		}
	}

	for _, check := range asked {
		one := c.all[check.Variable]
		one.at = s.Pos
		one.settled = true
	}

	return nil
}
