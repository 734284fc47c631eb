package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file authorizes the calls that a guest makes inside an atomic block. A guest sees the results, and can then abort. So
// to authorize only at the commit would be too late: the hook is asked about all that a call has
// changed before the guest gets the result. A refusal ends the attempt.
//
// A call that changes nothing needs no right to write, and nobody knows before it runs whether it will write. But a refusal
// leaks information too. Think of a safe that counts wrong codes: only a wrong guess writes, so the guest learns from each
// refusal, and the count is never committed. So once a principal was denied a write by a method, the hook is asked
// about the grain before each such call.
//
// The coordinator keeps a commit.Record for each grain that the attempt has called. It has all that the grain has done so far:
// Writes of its state, and Ops on variables. Records only grow, so attempt.allowed notes how much of each the hook has allowed.
// link.Branch is the attempt as its context carries it.

// deniedWrite names a method by which a principal's block has tried a change that it could not commit.
type deniedWrite struct {
	principal, kind string
	method          uint32
}

// maxDeniedWrites bounds the entries of deniedWrites.
const maxDeniedWrites = 1 << 16

// deniedWrites is the set that all sessions of a silo share. The zero value is empty.
type deniedWrites struct {
	mu  sync.Mutex
	all map[deniedWrite]struct{}
}

func (t *deniedWrites) has(one deniedWrite) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, has := t.all[one]
	return has
}

// add adds an entry. If the set is full, it first drops an arbitrary one.
func (t *deniedWrites) add(one deniedWrite) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.all == nil {
		t.all = map[deniedWrite]struct{}{}
	}

	if len(t.all) >= maxDeniedWrites {
		for other := range t.all {
			delete(t.all, other)
			break
		}
	}

	t.all[one] = struct{}{}
}

// allowance is what the hook has allowed so far of the changes that one grain has made in an attempt.
type allowance struct {
	state bool // it may write its state
	ops   int  // so many of its operations on variables
}

// callInBlock makes a call inside an attempt. It returns the result only if the hook allows all that the block has recorded.
func (c *client) callInBlock(ctx context.Context, r *protocol.Request) protocol.Reply {
	c.mu.Lock()
	a := c.attempts[r.Block]
	c.mu.Unlock()

	if a == nil {
		return protocol.Reply{Error: errAttemptOver}
	}

	method := deniedWrite{c.guest.Principal, r.To.Kind(), r.Method.Number}

	// This asks the hook about a made-up write of the grain's state, whether or not the call would write.
	checkIfDeniedBefore := func() error {
		if !c.deniedWrites.has(method) {
			return nil
		}

		return c.mayChange(ctx, a, nil, commit.Record{
			Participant: commit.Participant{Grain: r.To},
			Writes:      []commit.Write{{Key: commit.StateKey{Grain: r.To}}},
		})
	}

	refuse := func(err error) protocol.Reply { // The guest learns of it at once, so add to deniedWrites first.
		a.end(&abortCause{err})
		return protocol.Reply{Error: fmt.Errorf("%w: %w", wire.ErrAborted, err)}
	}

	if err := checkIfDeniedBefore(); err != nil {
		return refuse(err)
	}

	reply := c.callWithReservation(ctx, r)
	var records []commit.Record
	var ops []commit.Operation
	whole := false // false if the block has dropped what the call has recorded
	branch := link.BranchOf(wire.BlockOf(ctx))
	branch.With(func(b *commit.Block) {
		whole = b.Attempt() == branch.Holder.Attempt && b.Phase() == commit.Running && !errors.Is(b.Err(), commit.ErrContradiction)
		records, ops = slices.Clone(b.Records()), b.Operations()
	})

	if !whole {
		return protocol.Reply{Error: errAttemptOver}
	}
	if err := checkIfDeniedBefore(); err != nil { // another block may have been denied meanwhile
		return refuse(err)
	}

	if err := c.mayChange(ctx, a, ops, records...); err != nil {
		// Blame the method only if the called grain has itself changed something.
		if slices.ContainsFunc(records, func(o commit.Record) bool { return o.Participant.Grain == r.To && len(o.Writes)+len(o.Ops) > 0 }) {
			c.deniedWrites.add(method)
		}
		return refuse(err)
	}

	if branch.Refused() || reply.Status == protocol.MethodError && errors.Is(wire.DecodeError(reply.Body, nil), wire.ErrReadOnly) {
		c.deniedWrites.add(method) // it has tried to write in a read-only block
	}

	return reply
}

// mayChange asks the hook about each change in records that a.allowed does not cover yet. Ops are all operations of the
// attempt.
func (c *client) mayChange(ctx context.Context, a *attempt, ops []commit.Operation, records ...commit.Record) (err error) {
	a.asking.Lock()
	defer a.asking.Unlock()

	ctx = wire.WithBlock(ctx, nil) // The calls that the hook makes are no part of the block.
	for _, r := range records {
		grain := r.Participant.Grain
		had := a.allowed[grain]
		for ; had.ops < len(r.Ops) && err == nil; had.ops++ {
			err = c.mayOperate(ctx, r.Ops[had.ops], ops)
		}

		if err == nil && !had.state && len(r.Writes) > 0 {
			had.state = true
			err = c.mayDecide(ctx, commit.Decision{Writes: r.Writes})
		}

		if err != nil {
			return err
		}

		a.allowed[grain] = had
	}

	return nil
}

// mayOperate asks the hook about one operation on a variable. The hook's reads show the attempt's earlier operations, as
// they will at the commit: Before returns those that come before o in all. Judged leaves the rules out, so only the hook is
// asked.
func (c *client) mayOperate(ctx context.Context, o commit.Operation, all []commit.Operation) error {
	asked := &wire.Asked{Judged: true, Op: o.Op, Before: func(id wire.ID) (ops [][]byte) {
		for _, other := range all {
			if other.Order == o.Order && other.Variable == o.Variable && bytes.Equal(other.Op, o.Op) {
				break
			}

			if other.Variable == id {
				ops = append(ops, other.Op)
			}
		}

		return ops
	}}

	ctx = c.guest.asking(wire.Asking(ctx, asked), o.Variable)
	asked.InBlock = true
	access := wire.Access{Principal: c.guest.Principal, Variable: o.Variable}

	return wire.Denied(access, c.guest.Authorize(ctx, access))
}
