package host

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file implements compare-and-swap writes of ledger records, for the silo's own use: claims of slots, saves of grains' durable
// state, and the records of Directory. Each is a transaction that calls no grain and takes no lock. The ledger commits it only if
// the versions that were read are still current.

// ErrStale means that a record has changed since it was read.
var ErrStale = errors.New("the ledger has refused what was read")

// Write writes records to the ledger if the records that were read are still current. It is for the silo's own records, which no
// grain's turn protects. It returns the new version of the records. After a *wire.InDoubt they may or may not have been written.
// After any other error they have not been written.
func (c *Coordinator) Write(ctx context.Context, reads []commit.Read, writes []commit.Write) (version commit.Attempt, err error) {
	// The write is independent of any transaction or call that ctx belongs to.
	err = runTransaction(wire.WithBlock(ctx, nil), c, wire.Closure{
		Run: func(ctx context.Context) error {
			branch := link.BranchOf(wire.BlockOf(ctx))

			// Another attempt would read the same versions, so the caller has to read again.
			if !version.IsZero() { // a second attempt
				return ErrStale
			}

			version = branch.Holder.Attempt

			// No grain is called. So the reads and writes enter the attempt as the first report of a synthetic participant.
			branch.Merge(commit.Record{
				Participant: commit.Participant{Node: c.Addr, Grain: writes[0].Key.Grain, Activation: 1}, Revision: 1,
				Reads: reads, Writes: writes,
			})

			return nil
		},
		Encode:  func(any) ([]byte, bool) { return nil, false },
		Restore: func(any, []byte) error { return nil },
	}, nil, grainhost.Root{})

	return version, err
}

// Confirm is Write without writes. It returns ErrStale unless all records that were read are current.
func (c *Coordinator) Confirm(ctx context.Context, reads []commit.Read) error {
	reply, err := c.doRouted(ctx, &link.LeaderRequest{Op: link.OpValidate, Reads: reads})
	if err == nil && len(reply.Stale) > 0 {
		return ErrStale
	}
	return err
}

// Swap loads a record, and replaces it by what change returns. It starts over if the record has changed meanwhile. It implements
// grainhost.Coordinator.
func (c *Coordinator) Swap(ctx context.Context, key commit.StateKey, change func(stored []byte) ([]byte, error)) error {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	for attempt := 0; ; attempt++ {
		sleepBeforeRetry(ctx, attempt)
		version, value, err := c.Load(ctx, key)
		if err == nil {
			value, err = change(value)
		}
		if err == nil {
			_, err = c.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{c.Replacing(key, value)})
		}

		if !errors.Is(err, ErrStale) || ctx.Err() != nil {
			return err
		}
	}
}

// Deletes reports whether all silos support the deletion of states. It implements grainhost.Coordinator.
func (c *Coordinator) Deletes() bool { return c.Format() >= commit.DeleteFormat }

// Replacing returns the write for a record whose empty value is equivalent to its absence. The write deletes an empty record if
// all silos support that, unless it is one of the silos' own records.
func (c *Coordinator) Replacing(key commit.StateKey, value []byte) commit.Write {
	return commit.Write{Key: key, Value: value, Delete: len(value) == 0 && commit.OfApplication(key.State) && c.Deletes()}
}

// writeOnce is Write for many records. It makes one attempt, which ends if the coordinator stops, and leaves it to the ledger to
// check the records. The error is ErrStale whenever the ledger has refused them.
func (c *Coordinator) writeOnce(reads []commit.Read, writes []commit.Write) (zero commit.Attempt, err error) {
	ctx, cancel := context.WithTimeout(c.lifetimeCtx, c.Settle)
	defer cancel()

	x, err := c.begin(ctx, wire.Closure{}, nil, grainhost.Root{})
	if err != nil {
		return zero, err
	}

	d, err := x.txn.Submit(nil, false)
	if err != nil {
		return zero, err
	}

	d.Reads = reads
	d.Writes = writes
	s := submission{execution: x, branch: link.RootBranch(x.txn, c.Addr, &x.txnMu), decision: d}
	v := s.decide(ctx)
	if v.Action == commit.InDoubt {
		c.recordInDoubt(x.id)
		return zero, &wire.InDoubt{ID: wire.BlockID(x.id)}
	}

	c.Answer(wire.BlockID(x.id)) // acknowledges the outcome, so that the ledger may forget it
	switch {
	case v.Committed:
		return d.Attempt, nil
	case errors.Is(v.Err, wire.ErrNotExecuted):
		return zero, fmt.Errorf("%w: %w", wire.ErrAborted, v.Err)
	}

	return zero, ErrStale
}

// Operate makes the ledger apply one prepared operation as a replica would, without observing any further changes. Records are
// written with it, as by Write. After ErrStale nothing has happened, and the operation must be prepared again. After a
// wire.ErrUnknown it may or may not have been applied. After any other error it has not been applied.
func (c *Coordinator) Operate(ctx context.Context, op commit.Operation, reads []commit.Read, writes []commit.Write) error {
	x, err := c.begin(ctx, wire.Closure{}, nil, grainhost.Root{})
	if err != nil {
		// WithoutFate strips the outcome that the cause reports, because this error states its own.
		return fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}

	d, err := x.txn.Submit(nil, false)
	if err != nil {
		return err
	}

	d.Ops = []commit.Operation{op}
	d.Reads = reads
	d.Writes = writes
	s := submission{execution: x, branch: link.RootBranch(x.txn, c.Addr, &x.txnMu), decision: d}
	if !x.usesRouter() {
		s.send(new(link.Proposal))
	}

	v := s.decideInBackground(ctx)
	if v.Action == commit.InDoubt {
		c.recordInDoubt(x.id)
		return fmt.Errorf("the ledger has not answered in time: %w", wire.ErrUnknown)
	}

	// A failure that only the id has caused is worth another attempt too. renewID then drops a client number that the ledger has
	// ended.
	shouldRetry := v.Action == commit.Again || v.Action == commit.Fail && x.renewID(ctx, v.Err)
	c.Answer(wire.BlockID(x.id))
	if shouldRetry {
		return ErrStale
	}

	return v.Err
}
