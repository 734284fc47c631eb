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

// This file authorizes the calls that a node (a client with a session) makes inside a transaction. A node sees the results and can
// then abort, so authorizing only at the commit would be too late. Instead, the hook Authorize is asked about everything that a
// call has changed before the node gets the result. A refusal ends the attempt.
//
// A call that changes nothing needs no write permission, and it is not known in advance whether a call will write. But a refusal
// leaks information too. Consider a safe that counts wrong codes: only a wrong guess writes, so the node learns from each
// refusal, and the count is never committed. So once a principal has been denied a write through a method, the hook is asked
// about the grain before each further call of that method.
//
// The coordinator keeps a commit.Record for each grain that the attempt has called. It contains everything that the grain has
// done so far: Writes of its state, and Ops on variables. Records only grow, so attempt.allowed tracks how much of each record
// the hook has allowed. A link.Branch is the representation of the attempt in a context.

// deniedWrite identifies a method through which a principal's transaction attempted a change that it was not allowed to commit.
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

func (t *deniedWrites) has(key deniedWrite) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, has := t.all[key]
	return has
}

// add adds an entry. If the set is full, it first drops an arbitrary one.
func (t *deniedWrites) add(key deniedWrite) {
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

	t.all[key] = struct{}{}
}

// allowedChanges records which of one grain's changes in an attempt the hook has allowed so far.
type allowedChanges struct {
	state bool // the grain may write its state
	ops   int  // the number of its operations on variables that are allowed
}

// callInTransaction makes a call inside an attempt. It returns the result only if the hook allows everything that the transaction
// has recorded.
func (c *client) callInTransaction(ctx context.Context, r *protocol.Request) protocol.Reply {
	c.mu.Lock()
	a := c.attempts[r.Block]
	c.mu.Unlock()

	if a == nil {
		return protocol.Reply{Error: errAttemptOver}
	}

	method := deniedWrite{c.node.Principal, r.To.Kind(), r.Method.Number}

	// This asks the hook about a hypothetical write of the grain's state, whether or not the call would write.
	checkIfDeniedBefore := func() error {
		if !c.deniedWrites.has(method) {
			return nil
		}

		return c.mayChange(ctx, a, nil, commit.Record{
			Participant: commit.Participant{Grain: r.To},
			Writes:      []commit.Write{{Key: commit.StateKey{Grain: r.To}}},
		})
	}

	refuse := func(err error) protocol.Reply { // The node learns of the refusal at once, so add to deniedWrites first.
		a.abort(&abortCause{err})
		return protocol.Reply{Error: fmt.Errorf("%w: %w", wire.ErrAborted, err)}
	}

	if err := checkIfDeniedBefore(); err != nil {
		return refuse(err)
	}

	reply := c.callWithReservation(ctx, r)
	var records []commit.Record
	var ops []commit.Operation
	intact := false // false if the transaction has discarded what the call recorded
	branch := link.BranchOf(wire.BlockOf(ctx))
	branch.With(func(b *commit.Block) {
		intact = b.Attempt() == branch.Holder.Attempt && b.Phase() == commit.Running && !errors.Is(b.Err(), commit.ErrContradiction)
		records, ops = slices.Clone(b.Records()), b.Operations()
	})

	if !intact {
		return protocol.Reply{Error: errAttemptOver}
	}
	if err := checkIfDeniedBefore(); err != nil { // another transaction may have been denied meanwhile
		return refuse(err)
	}

	if err := c.mayChange(ctx, a, ops, records...); err != nil {
		// Add the method to deniedWrites only if the called grain has itself changed something.
		if slices.ContainsFunc(records, func(o commit.Record) bool { return o.Participant.Grain == r.To && len(o.Writes)+len(o.Ops) > 0 }) {
			c.deniedWrites.add(method)
		}
		return refuse(err)
	}

	if branch.Refused() || reply.Status == protocol.MethodError && errors.Is(wire.DecodeError(reply.Body, nil), wire.ErrReadOnly) {
		c.deniedWrites.add(method) // it tried to write in a read-only transaction
	}

	return reply
}

// mayChange asks the hook about each change in records that a.allowed does not cover yet. The parameter ops holds all operations
// of the attempt.
func (c *client) mayChange(ctx context.Context, a *attempt, ops []commit.Operation, records ...commit.Record) (err error) {
	a.hookMu.Lock()
	defer a.hookMu.Unlock()

	ctx = wire.WithBlock(ctx, nil) // The hook's own calls are not part of the transaction.
	for _, r := range records {
		grain := r.Participant.Grain
		allowed := a.allowed[grain]
		for ; allowed.ops < len(r.Ops) && err == nil; allowed.ops++ {
			err = c.mayOperate(ctx, r.Ops[allowed.ops], ops)
		}

		if err == nil && !allowed.state && len(r.Writes) > 0 {
			allowed.state = true
			err = c.mayDecide(ctx, commit.Decision{Writes: r.Writes})
		}

		if err != nil {
			return err
		}

		a.allowed[grain] = allowed
	}

	return nil
}

// mayOperate asks the hook about one operation on a variable. The hook's reads show the attempt's earlier operations, as they
// will at the commit: Asked.Before returns the operations that precede o in attemptOps. Asked.Judged skips the rules, so only the
// hook is asked.
func (c *client) mayOperate(ctx context.Context, o commit.Operation, attemptOps []commit.Operation) error {
	asked := &wire.Asked{Judged: true, Op: o.Op, Before: func(id wire.ID) (ops [][]byte) {
		for _, other := range attemptOps {
			if other.Order == o.Order && other.Variable == o.Variable && bytes.Equal(other.Op, o.Op) {
				break
			}

			if other.Variable == id {
				ops = append(ops, other.Op)
			}
		}

		return ops
	}}

	ctx = c.node.hookContext(wire.Asking(ctx, asked), o.Variable)
	asked.InBlock = true
	access := wire.Access{Principal: c.node.Principal, Variable: o.Variable}

	return wire.Denied(access, c.node.Authorize(ctx, access))
}
