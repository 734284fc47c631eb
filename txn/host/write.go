package host

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has compare-and-swap writes of ledger records, for the silo's own use: claims, saves, and the records of
// Directory. Each is a block that calls no grain and takes no lock. The ledger commits it only if the versions that were
// read are still current.

// ErrStale says that the ledger has something else than was read.
var ErrStale = errors.New("the ledger has refused what was read")

// Write has the ledger write records if those that were read are still current. It serves what the silo itself keeps
// there, which no grain's turn protects. Version is that of the records then. After an *wire.InDoubt they may be written
// or not, and after any other error they are not.
func (c *Coordinator) Write(ctx context.Context, reads []commit.Read, writes []commit.Write) (version commit.Attempt, err error) {
	// The transaction or the call that ctx is inside of has nothing to do with it.
	err = runTransaction(wire.WithBlock(ctx, nil), c, wire.Closure{
		Run: func(ctx context.Context) error {
			branch := link.BranchOf(wire.BlockOf(ctx))

			// Another attempt would read the same versions, so the caller has to read again.
			if !version.IsZero() { // a second attempt
				return ErrStale
			}

			version = branch.Holder.Attempt

			// No grain is called. So the reads and writes enter the attempt as the first report of a made-up participant.
			branch.Merge(commit.Record{
				Participant: commit.Participant{Node: c.Addr, Grain: writes[0].Key.Grain, Activation: 1}, Revision: 1,
				Reads: reads, Writes: writes,
			})

			return nil
		},
		Encode:  func(any) ([]byte, bool) { return nil, false },
		Restore: func(any, []byte) error { return nil },
	}, nil, host.Root{})

	return version, err
}

// Confirm is Write without writes. It returns ErrStale unless all records that were read are current.
func (c *Coordinator) Confirm(ctx context.Context, reads []commit.Read) error {
	reply, err := c.do(ctx, &link.LeaderRequest{Op: link.OpValidate, Reads: reads})
	if err == nil && len(reply.Stale) > 0 {
		return ErrStale
	}
	return err
}

// Swap loads a record, and replaces it by what change returns. It starts over if the record has changed meanwhile. It
// implements host.Coordinator.
func (c *Coordinator) Swap(ctx context.Context, key commit.StateKey, change func(stored []byte) ([]byte, error)) error {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	for tries := 0; ; tries++ {
		pause(ctx, tries)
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

// Deletes says whether all silos know deletions of states. It implements host.Coordinator.
func (c *Coordinator) Deletes() bool { return c.Format() >= commit.DeleteFormat }

// Replacing returns the write of a record that means nothing when it is empty. It deletes such a record, if all silos can,
// unless it is one of the silos' own records.
func (c *Coordinator) Replacing(key commit.StateKey, value []byte) commit.Write {
	return commit.Write{Key: key, Value: value, Delete: len(value) == 0 && commit.OfApplication(key.State) && c.Deletes()}
}

// writeOnce is Write for many records. It makes one attempt, until the coordinator stops, and leaves it to the ledger to
// check the records. The error is ErrStale whenever the ledger has refused them.
func (c *Coordinator) writeOnce(reads []commit.Read, writes []commit.Write) (none commit.Attempt, err error) {
	ctx, cancel := context.WithTimeout(c.life, c.Settle)
	defer cancel()

	x, err := c.begin(ctx, wire.Closure{}, nil, host.Root{})
	if err != nil {
		return none, err
	}

	d, err := x.block.Submit(nil, false)
	if err != nil {
		return none, err
	}

	d.Reads = reads
	d.Writes = writes
	s := submission{execution: x, branch: link.RootBranch(x.block, c.Addr, &x.blockMu), decision: d}
	v := s.decide(ctx)
	if v.Action == commit.InDoubt {
		c.noteInDoubt(x.id)
		return none, &wire.InDoubt{ID: wire.BlockID(x.id)}
	}

	c.Answer(wire.BlockID(x.id))
	switch {
	case v.Committed:
		return d.Attempt, nil
	case errors.Is(v.Err, wire.ErrNotExecuted):
		return none, fmt.Errorf("%w: %w", wire.ErrAborted, v.Err)
	}

	return none, ErrStale
}

// Operate has the ledger apply one prepared operation as a replica would: it observes nothing more. Records are written with it, as
// by Write. After ErrStale nothing has happened, and the operation is to be prepared again. After a wire.ErrUnknown it may be
// applied or not, and after any other error it is not.
func (c *Coordinator) Operate(ctx context.Context, op commit.Operation, reads []commit.Read, writes []commit.Write) error {
	x, err := c.begin(ctx, wire.Closure{}, nil, host.Root{})
	if err != nil {
		return fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}

	d, err := x.block.Submit(nil, false)
	if err != nil {
		return err
	}

	d.Ops = []commit.Operation{op}
	d.Reads = reads
	d.Writes = writes
	s := submission{execution: x, branch: link.RootBranch(x.block, c.Addr, &x.blockMu), decision: d}
	if !x.routes() {
		s.send(new(link.Proposal))
	}

	v := s.pursue(ctx)
	if v.Action == commit.InDoubt {
		c.noteInDoubt(x.id)
		return fmt.Errorf("the ledger has not answered in time: %w", wire.ErrUnknown)
	}

	// A failure that only the id has caused is worth another try too. renew then drops a client number that the ledger has
	// ended.
	again := v.Action == commit.Again || v.Action == commit.Fail && x.renew(ctx, v.Err)
	c.Answer(wire.BlockID(x.id))
	if again {
		return ErrStale
	}

	return v.Err
}
