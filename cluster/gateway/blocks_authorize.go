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

// A guest decides whether its block commits after it has seen the results. So the hook is asked about all that a call has
// changed before the guest gets the result. A refusal ends the attempt.
//
// A call that changes nothing is allowed as a call, and nobody knows that before it runs. But a refusal tells the guest something
// too: a safe changes only at a wrong code. So once a principal has tried to change a grain by a method, the hook is asked
// about the grain before each such call.

// tried is a method by which a principal's block has tried a change that it could not commit.
type tried struct {
	principal, kind string
	method          uint32
}

// maxTries bounds what a silo remembers of them.
const maxTries = 1 << 16

// tries is a set of them. The zero value is empty.
type tries struct {
	mu  sync.Mutex
	all map[tried]struct{}
}

func (t *tries) has(one tried) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, has := t.all[one]
	return has
}

// add makes room by forgetting any other.
func (t *tries) add(one tried) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.all == nil {
		t.all = map[tried]struct{}{}
	}
	if len(t.all) >= maxTries {
		for other := range t.all {
			delete(t.all, other)
			break
		}
	}
	t.all[one] = struct{}{}
}

// allowance is what the hook has allowed an attempt of one grain.
type allowance struct {
	state bool
	ops   int // so many of its operations on variables
}

// callInBlock is call inside an attempt.
func (c *client) callInBlock(ctx context.Context, r *protocol.Request) protocol.Reply {
	c.mu.Lock()
	a := c.attempts[r.Block]
	c.mu.Unlock()
	if a == nil {
		return protocol.Reply{Error: errAttemptOver}
	}
	method := tried{c.guest.Principal, r.To.Kind(), r.Method.Number}
	ifTried := func() error {
		if !c.tries.has(method) {
			return nil
		}
		return c.mayChange(ctx, a, nil, commit.Record{Participant: commit.Participant{Grain: r.To}, Writes: []commit.Write{{Key: commit.StateKey{Grain: r.To}}}})
	}
	refuse := func(err error) protocol.Reply { // The guest learns of it at once, so what is to be remembered comes first.
		a.end(&cutShort{err})
		return protocol.Reply{Error: fmt.Errorf("%w: %w", wire.ErrAborted, err)}
	}
	if err := ifTried(); err != nil {
		return refuse(err)
	}
	reply := c.callInRoom(ctx, r)
	var records []commit.Record
	var ops []commit.Operation
	whole := false // or else the block has dropped what the call has recorded
	branch := link.BranchOf(wire.BlockOf(ctx))
	branch.With(func(b *commit.Block) {
		whole = b.Attempt() == branch.Holder.Attempt && b.Phase() == commit.Running && !errors.Is(b.Err(), commit.ErrContradiction)
		records, ops = slices.Clone(b.Records()), b.Operations()
	})
	if !whole {
		return protocol.Reply{Error: errAttemptOver}
	}
	if err := ifTried(); err != nil { // in another block, meanwhile
		return refuse(err)
	}
	if err := c.mayChange(ctx, a, ops, records...); err != nil {
		if slices.ContainsFunc(records, func(o commit.Record) bool { return o.Participant.Grain == r.To && len(o.Writes)+len(o.Ops) > 0 }) {
			c.tries.add(method)
		}
		return refuse(err)
	}
	if branch.Refused() || reply.Status == protocol.MethodError && errors.Is(wire.DecodeError(reply.Body, nil), wire.ErrReadOnly) {
		c.tries.add(method) // in a block that only reads
	}
	return reply
}

// mayChange asks about those changes of some records that the attempt has not been allowed yet. Ops are all its operations.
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
			had.state, err = true, c.mayDecide(ctx, commit.Decision{Writes: r.Writes})
		}
		if err != nil {
			return err
		}
		a.allowed[grain] = had
	}
	return nil
}

// mayOperate asks about one of all operations of an attempt. The hook reads the earlier ones, as it will at the commit.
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
