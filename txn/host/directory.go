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
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Directory reads and writes the silos' own records in ledger 0. It reads at the local replica, and writes by compare-and-swap
// ([Coordinator.Write]), so a stale read only costs a retry. One such record is the slot of a grain whose first call, rather than
// a hash of its name, has chosen its slot. That record is written only once, so any replica that has it is up to date.
type Directory struct {
	Blocks *Coordinator   // this silo's transaction coordinator
	Ledger *commit.Ledger // this silo's replica
	// Applied returns when the replica has applied the log up to a position.
	Applied func(ctx context.Context, pos uint64) error

	// A state.Move requires the following fields.
	Self view.Run
	Host *grainhost.Host
}

var _ grainhost.Directory = Directory{}

// Find returns the slot that a grain has chosen, if the replica has that record. The record of an erased grain is under a hash of
// its name (commit.HiddenPlace). It implements grainhost.Directory.
func (d Directory) Find(id wire.ID) (slot int, ok bool) {
	_, value, ok := d.Ledger.Get(commit.StateKey{Grain: id, State: wire.PlaceState})
	if !ok { // an erasure moves the record to the hashed key and never back, so this order of lookups cannot miss it
		_, value, ok = d.Ledger.Get(commit.HiddenPlace(id))
	}

	n, _ := binary.Uvarint(value)
	return int(n % view.Slots), ok
}

// Record stores slot as the choice of a grain, and returns when the replica has some choice for it. The write is conditional on
// the absence of a record, so the first of several concurrent writes wins. It implements grainhost.Directory.
func (d Directory) Record(ctx context.Context, id wire.ID, slot int) error {
	key := commit.StateKey{Grain: id, State: wire.PlaceState}
	value := binary.AppendUvarint(nil, uint64(slot))
	for nextPos := uint64(0); ; {
		nextPos = max(nextPos, d.Ledger.Pos()) + 1 // before the read, so that the wait below misses no entry
		if _, ok := d.Find(id); ok {
			return nil
		}

		_, err := d.Blocks.Write(ctx, []commit.Read{{Key: key}, {Key: commit.HiddenPlace(id)}}, []commit.Write{{Key: key, Value: value}})
		if err != nil && !errors.Is(err, ErrStale) { // stale: another write has won, or this one was lost
			return err
		}
		if err := d.Applied(ctx, max(nextPos, d.Blocks.decidedPos.Load())); err != nil {
			return err
		}
	}
}

// Change replaces several records atomically, and returns when the replica has applied the change. It calls f with their values
// at the replica, and calls it again if those values were stale. f must replace values, and not modify their bytes. If it
// replaces none, the ledger is not contacted.
func (d Directory) Change(ctx context.Context, keys []commit.StateKey, f func(values [][]byte) error) error {
	for {
		before := make([]link.Stored, len(keys))
		for i, key := range keys {
			before[i].Version, before[i].Value, _ = d.Ledger.Get(key)
		}

		reads, writes, err := diffRecords(keys, before, f)
		if len(writes) == 0 {
			return err
		}

		_, err = d.Blocks.Write(ctx, reads, writes)
		switch {
		case err == nil:
			return d.Applied(ctx, d.Blocks.decidedPos.Load())
		case !errors.Is(err, ErrStale):
			return err
		}

		if err := d.CatchUp(ctx); err != nil {
			return err
		}
	}
}

// diffRecords calls f with the values of some records, and returns the reads and writes of a transaction that applies its
// changes.
func diffRecords(keys []commit.StateKey, before []link.Stored, f func(values [][]byte) error) (reads []commit.Read, writes []commit.Write, _ error) {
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

// CatchUp returns when the replica has applied everything that was committed before the call.
func (d Directory) CatchUp(ctx context.Context) error {
	pos, err := d.Blocks.Position(ctx, 0)
	if err != nil {
		return err
	}
	return d.Applied(ctx, max(pos, d.Blocks.decidedPos.Load())) // a leader of release 0.1 reports no position
}

// Position returns a position of a ledger that covers everything that was committed there before the call.
func (c *Coordinator) Position(ctx context.Context, ledger int) (uint64, error) {
	return c.positionAfter(ctx, ledger)
}

// positionAfter is like Position, but also waits for the prepared transactions that write the states in reads. It asks the leader for a
// validation, because the answer to a check (a test that a variable is unchanged since some position) contains the position. The
// check refers to a position in the future, so it always holds.
func (c *Coordinator) positionAfter(ctx context.Context, ledger int, reads ...commit.Read) (uint64, error) {
	alwaysTrue := commit.Check{Variable: wire.NewID(locationsKind, ""), At: math.MaxInt64} // the answer to a check has the position
	reply, err := c.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpValidate, Ledger: ledger, Reads: reads, Checks: []commit.Check{alwaysTrue}})
	if err != nil {
		return 0, err
	}
	if reply.Since.Missed {
		return 0, fmt.Errorf("the leader of ledger %d has halted: %w", ledger, wire.ErrNotExecuted)
	}

	storeMax(&c.seenPositions[ledger], reply.Since.Pos)
	return reply.Since.Pos, nil
}
