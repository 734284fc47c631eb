package link

import (
	"bytes"
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The part of a Branch that lets an atomic block read its own changes of variables, which no replica has before the commit.
// Package engine calls Changed for each write. For a read, it applies Changes to what a replica has, and then calls Read.
//
// Each operation gets a number, its Order. The Router sends the known operations along with each call (passed), and the
// receiver adds them to its branch (Learn). If they are too large for that, the receiver fetches those that it reads: see
// changes_fetch.go. Operations made there come back in the records of the reply. Concurrent calls of one grain learn of each
// other's operations at that grain (Inherit). An operation's At is the ledger position that the replica which prepared it had
// applied.

// changes is what an attempt did to variables, as far as a node knows: what was done before the call that it serves,
// what it did itself, and what came back from the calls that it made. So a block sees its own changes, in their order.
type changes struct {
	mu   sync.Mutex
	ops  []commit.Operation  // by Order
	room [1]commit.Operation // memory for the first of them
	last uint64              // the highest Order
	read map[wire.ID]uint64  // for each variable, the ledger position of the state that the attempt has read last
	// checks has the positions of [Branch.Check].
	checks    map[wire.ID]uint64
	unsettled bool           // see [Branch.Settled]
	refused   bool           // see [Branch.Refuse]
	validated atomic.Bool    // see [Branch.Calls]
	firsts    commit.Firsts  // see [Branch.Admit]
	latest    atomic.Uint64  // see [Branch.Latest]
	caller    *callerChanges // nil unless the caller has operations that it did not send; set before the branch is used
}

// passedBytes bounds how much of its changes a block sends along with each of its calls.
const passedBytes = 64 << 10

// maxOrderStep bounds the random step between two Orders away from the coordinator. Concurrent calls start from the same
// Order, and may make equal operations, such as two increments. With equal Orders, Learn would take them for one.
const maxOrderStep = 1 << 40

// Changed notes an operation that the attempt did last, and numbers it.
func (b *Branch) Changed(o commit.Operation) commit.Operation {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	if at, ok := c.read[o.Variable]; ok {
		o.At = min(o.At, at) // it may have been made of what was read
	}

	c.last++
	if b.block == nil {
		c.last += rand.Uint64N(maxOrderStep)
	}
	o.Order = c.last

	if c.ops == nil {
		c.ops = c.room[:0]
	}
	c.ops = append(c.ops, o)
	return o
}

// Changes returns the attempt's operations on a variable. Away from the coordinator, call [Branch.Fetch] first.
func (b *Branch) Changes(variable wire.ID) (ops [][]byte) {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, o := range c.ops {
		if o.Variable == variable {
			ops = append(ops, o.Op)
		}
	}

	return ops
}

// Read notes that the attempt has read a variable at a replica that had applied the ledger up to at.
func (b *Branch) Read(variable wire.ID, at uint64) {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.read == nil {
		c.read = map[wire.ID]uint64{}
	}

	c.read[variable] = at
}

// ChangedKeys returns the sorted keys of the variables of a family that the attempt has changed. Away from the coordinator,
// call [Branch.FetchFamily] first.
func (b *Branch) ChangedKeys(family string) []string {
	keys := map[string]bool{}
	ops, _ := b.known()
	for _, o := range ops {
		if o.Variable.Kind() == family {
			keys[o.Variable.Key()] = true
		}
	}

	return slices.Sorted(maps.Keys(keys))
}

// FamilyChanges returns the [Branch.Changes] of all variables of a family, by key. Away from the coordinator, call
// [Branch.FetchFamily] first.
func (b *Branch) FamilyChanges(family string) map[string][][]byte {
	changes := map[string][][]byte{}
	ops, _ := b.known()
	for _, o := range ops {
		if o.Variable.Kind() == family {
			key := o.Variable.Key()
			changes[key] = append(changes[key], o.Op)
		}
	}

	return changes
}

// Latest returns a position of the ledger that includes every commit from before the attempt. It calls ask only until that
// has succeeded once.
func (b *Branch) Latest(ask func() (uint64, error)) (uint64, error) {
	if position := b.changes.latest.Load(); position > 0 {
		return position, nil
	}

	b.Waits()
	position, err := ask()
	if err != nil {
		return 0, err
	}

	b.changes.latest.Store(position)
	return position, nil
}

// known returns the operations that this node knows, which must not be changed, and the highest Order.
func (b *Branch) known() (ops []commit.Operation, last uint64) {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.ops), c.last
}

// passedChanges is what a call says about the operations of its attempt. See the fields of [CallRequest].
type passedChanges struct {
	ops  []commit.Operation
	last uint64
	// partial says that the attempt may have more operations than ops. The callee fetches them from addr, with ticket.
	partial bool
	addr    string
	ticket  uint64
}

// passed returns the operations to send along with a call, or none if they exceed passedBytes.
func (b *Branch) passed() passedChanges {
	ops, last := b.known()

	size := 0
	for _, o := range ops {
		size += len(o.Op) + len(o.Variable.Key())
		if size > passedBytes {
			return passedChanges{last: last, partial: true}
		}
	}

	return passedChanges{ops: ops, last: last, partial: b.changes.caller != nil}
}

// Inherit adds the operations that another branch of the same attempt knows.
func (b *Branch) Inherit(other *Branch) { b.Learn(other.known()) }

// Learn adds the operations that the attempt has made elsewhere, unless they are known. last is the highest Order there,
// also of operations that were not sent, or 0.
func (b *Branch) Learn(ops []commit.Operation, last uint64) {
	if len(ops) == 0 && last == 0 {
		return
	}

	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()

	var fresh []commit.Operation
	for _, o := range ops {
		if !c.has(o) {
			fresh = append(fresh, o)
		}
		c.last = max(c.last, o.Order)
	}

	if len(fresh) > 0 {
		c.ops = slices.Concat(c.ops, fresh) // a new slice: callers of known may still read the old one
		slices.SortStableFunc(c.ops, byOrder)
	}

	c.last = max(c.last, last)
}

func byOrder(x, y commit.Operation) int { return cmp.Compare(x.Order, y.Order) }

func (c *changes) has(o commit.Operation) bool {
	i, _ := slices.BinarySearchFunc(c.ops, o, byOrder)
	for ; i < len(c.ops) && c.ops[i].Order == o.Order; i++ {
		if had := c.ops[i]; had.Variable == o.Variable && bytes.Equal(had.Op, o.Op) {
			return true
		}
	}

	return false
}
