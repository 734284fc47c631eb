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

// This file has the part of a Branch that lets a transaction read its own changes to variables, which no replica has before the
// commit. Package cluster/engine calls Changed for each write. For a read, it applies Changes to a replica's state, and then
// calls Read.
//
// Each operation gets a number, its Order. The Router sends the known operations along with each call (changesToSend), and the
// receiver adds them to its branch (Learn). If they are too large for that, the receiver fetches the operations on the variables
// that it reads: see branch_changes_fetch.go. Operations made at the receiver come back in the records of the reply. Concurrent calls of
// one grain learn of each other's operations at that grain (Inherit). An operation's At is the ledger position that the replica
// which prepared it had applied.

// changes holds an attempt's changes to variables, as far as one node knows them: those made before the call that the node
// serves, those that the node made itself, and those that came back from the calls that it made. So a transaction sees its own
// changes, in order.
type changes struct {
	mu        sync.Mutex
	ops       []commit.Operation  // sorted by Order
	firstOp   [1]commit.Operation // avoids an allocation for the first operation
	lastOrder uint64              // the highest Order
	readAt    map[wire.ID]uint64  // for each variable, the ledger position of the state that the attempt has read last
	// checks has the positions of [Branch.Check].
	checks          map[wire.ID]uint64
	needsValidation bool           // see [Branch.Settled]
	refused         bool           // see [Branch.Refuse]
	validated       atomic.Bool    // see [Branch.Calls]
	firstReads      commit.Firsts  // see [Branch.Admit]
	latest          atomic.Uint64  // see [Branch.Latest]
	caller          *callerChanges // nil unless the caller has operations that it did not send; set before the branch is used
}

// maxInlineBytes limits the size of the changes that a transaction sends along with each of its calls.
const maxInlineBytes = 64 << 10

// maxOrderStep bounds the random step between two Orders away from the coordinator. Concurrent calls start from the same Order,
// and may make equal operations, such as two increments. With equal Orders, Learn would mistake them for a single operation.
const maxOrderStep = 1 << 40

// Changed records the attempt's latest operation, and returns it with its Order set.
func (b *Branch) Changed(o commit.Operation) commit.Operation {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	if at, ok := c.readAt[o.Variable]; ok {
		o.At = min(o.At, at) // the operation may be based on what was read
	}

	c.lastOrder++
	if b.tx == nil {
		c.lastOrder += rand.Uint64N(maxOrderStep)
	}
	o.Order = c.lastOrder

	if c.ops == nil {
		c.ops = c.firstOp[:0]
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

// Read records that the attempt has read a variable at a replica that had applied the ledger up to at.
func (b *Branch) Read(variable wire.ID, at uint64) {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.readAt == nil {
		c.readAt = map[wire.ID]uint64{}
	}

	c.readAt[variable] = at
}

// ChangedKeys returns the sorted keys of the variables of a family that the attempt has changed. Away from the coordinator,
// call [Branch.FetchFamily] first.
func (b *Branch) ChangedKeys(family string) []string {
	keys := map[string]bool{}
	ops, _ := b.knownOps()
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
	ops, _ := b.knownOps()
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

// knownOps returns the operations that this node knows, which must not be changed, and the highest Order.
func (b *Branch) knownOps() (ops []commit.Operation, last uint64) {
	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.ops), c.lastOrder
}

// outgoingChanges is what a call carries about the operations of its attempt. See the fields of [CallRequest].
type outgoingChanges struct {
	ops       []commit.Operation
	lastOrder uint64
	// partial reports whether the attempt may have more operations than ops. The callee fetches them from addr, with ticket.
	partial bool
	addr    string
	ticket  uint64
}

// changesToSend returns the operations to send along with a call, or none if they exceed maxInlineBytes.
func (b *Branch) changesToSend() outgoingChanges {
	ops, last := b.knownOps()

	size := 0
	for _, o := range ops {
		size += len(o.Op) + len(o.Variable.Key())
		if size > maxInlineBytes {
			return outgoingChanges{lastOrder: last, partial: true}
		}
	}

	return outgoingChanges{ops: ops, lastOrder: last, partial: b.changes.caller != nil}
}

// Inherit adds the operations that another branch of the same attempt knows.
func (b *Branch) Inherit(other *Branch) { b.Learn(other.knownOps()) }

// Learn adds the operations that the attempt has made elsewhere, unless they are already known. last is the highest Order on the
// other node, including operations that were not sent, or 0.
func (b *Branch) Learn(ops []commit.Operation, last uint64) {
	if len(ops) == 0 && last == 0 {
		return
	}

	c := &b.changes
	c.mu.Lock()
	defer c.mu.Unlock()

	var newOps []commit.Operation
	for _, o := range ops {
		if !c.has(o) {
			newOps = append(newOps, o)
		}
		c.lastOrder = max(c.lastOrder, o.Order)
	}

	if len(newOps) > 0 {
		c.ops = slices.Concat(c.ops, newOps) // a new slice: callers of knownOps may still read the old one
		slices.SortStableFunc(c.ops, byOrder)
	}

	c.lastOrder = max(c.lastOrder, last)
}

func byOrder(x, y commit.Operation) int { return cmp.Compare(x.Order, y.Order) }

func (c *changes) has(o commit.Operation) bool {
	i, _ := slices.BinarySearchFunc(c.ops, o, byOrder)
	for ; i < len(c.ops) && c.ops[i].Order == o.Order; i++ {
		if existing := c.ops[i]; existing.Variable == o.Variable && bytes.Equal(existing.Op, o.Op) {
			return true
		}
	}

	return false
}
