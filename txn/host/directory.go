package host

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Directory reads and writes the silos' own records in ledger 0. It reads at the local replica, and writes by
// compare-and-swap ([Coordinator.Write]), so a stale read only costs a retry. One such record is the slot that a grain has
// chosen. That is written once, so any replica that has it is right.
type Directory struct {
	Blocks *Coordinator
	Ledger *commit.Ledger // this silo's replica
	// Applied returns when the replica has applied the log up to a position.
	Applied func(ctx context.Context, pos uint64) error

	// A state.Move requires the following.
	Self view.Run
	Host *host.Host
}

var _ host.Directory = Directory{}

// Find returns the slot that a grain has chosen, if the replica has that. The record of an erased grain is under a hash of
// its name (commit.HiddenPlace). It implements host.Directory.
func (d Directory) Find(id wire.ID) (slot int, ok bool) {
	_, value, ok := d.Ledger.Get(commit.StateKey{Grain: id, State: wire.PlaceState})
	if !ok { // an erasure moves the record there and never back, so this order cannot miss it
		_, value, ok = d.Ledger.Get(commit.HiddenPlace(id))
	}

	n, _ := binary.Uvarint(value)
	return int(n % view.Slots), ok
}

// Record stores slot as the choice of a grain, and returns when the replica has some choice for it. The write has read that
// there is no record, so the first of several wins. It implements host.Directory.
func (d Directory) Record(ctx context.Context, id wire.ID, slot int) error {
	key := commit.StateKey{Grain: id, State: wire.PlaceState}
	value := binary.AppendUvarint(nil, uint64(slot))
	for at := uint64(0); ; {
		at = max(at, d.Ledger.Pos()) + 1 // before the read, so that the wait below misses no entry
		if _, ok := d.Find(id); ok {
			return nil
		}

		_, err := d.Blocks.Write(ctx, []commit.Read{{Key: key}, {Key: commit.HiddenPlace(id)}}, []commit.Write{{Key: key, Value: value}})
		if err != nil && !errors.Is(err, ErrStale) { // stale: another write has won, or this one was lost
			return err
		}
		if err := d.Applied(ctx, max(at, d.Blocks.decided.Load())); err != nil {
			return err
		}
	}
}

// Change replaces records together, and returns when the replica has that. It calls f with their values at the replica, and
// again if those were old. F replaces values, and does not change their bytes. If it replaces none, the ledger is not asked.
func (d Directory) Change(ctx context.Context, keys []commit.StateKey, f func(values [][]byte) error) error {
	for {
		before := make([]link.Stored, len(keys))
		for i, key := range keys {
			before[i].Version, before[i].Value, _ = d.Ledger.Get(key)
		}

		reads, writes, err := changed(keys, before, f)
		if len(writes) == 0 {
			return err
		}

		_, err = d.Blocks.Write(ctx, reads, writes)
		switch {
		case err == nil:
			return d.Applied(ctx, d.Blocks.decided.Load())
		case !errors.Is(err, ErrStale):
			return err
		}

		if err := d.CatchUp(ctx); err != nil {
			return err
		}
	}
}

// changed returns the block that does to some records what f does to their values.
func changed(keys []commit.StateKey, before []link.Stored, f func(values [][]byte) error) (reads []commit.Read, writes []commit.Write, _ error) {
	after := make([][]byte, len(keys))
	for i, key := range keys {
		reads = append(reads, commit.Read{Key: key, Version: before[i].Version})
		after[i] = before[i].Value
	}

	if err := f(after); err != nil {
		return nil, nil, err
	}

	for i, key := range keys {
		if !bytes.Equal(before[i].Value, after[i]) {
			writes = append(writes, commit.Write{Key: key, Value: after[i]})
		}
	}

	return reads, writes, nil
}

// CatchUp returns when the replica has all that was committed before the call.
func (d Directory) CatchUp(ctx context.Context) error {
	pos, err := d.Blocks.Position(ctx, 0)
	if err != nil {
		return err
	}
	return d.Applied(ctx, max(pos, d.Blocks.decided.Load())) // a leader of the first release tells no position
}

// Position returns a position of a ledger that is not before anything that was committed there before the call.
func (c *Coordinator) Position(ctx context.Context, ledger int) (uint64, error) {
	return c.positionAfter(ctx, ledger)
}

// positionAfter is Position. It also waits for the prepares that write the states of reads. It asks the leader for a
// validation, because the answer to a check has the position. The check is of a position in the future, so it always holds.
func (c *Coordinator) positionAfter(ctx context.Context, ledger int, reads ...commit.Read) (uint64, error) {
	always := commit.Check{Variable: wire.NewID(locationsKind, ""), At: math.MaxInt64} // the answer to a check has the position
	reply, err := c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpValidate, Ledger: ledger, Reads: reads, Checks: []commit.Check{always}})
	if err != nil {
		return 0, err
	}
	if reply.Since.Missed {
		return 0, fmt.Errorf("the leader of ledger %d has halted: %w", ledger, wire.ErrNotExecuted)
	}

	raise(&c.reached[ledger], reply.Since.Pos)
	return reply.Since.Pos, nil
}
