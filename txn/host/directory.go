package host

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Directory keeps the chosen slots of grains in the ledger. A record is written once, so any replica that has it is right.
type Directory struct {
	Blocks *Coordinator
	Ledger *commit.Ledger // this silo's replica
	// Applied returns when the replica has applied the log up to a position.
	Applied func(ctx context.Context, pos uint64) error
}

var _ host.Directory = Directory{}

// Find implements host.Directory.
func (d Directory) Find(id wire.ID) (slot int, ok bool) {
	_, value, ok := d.Ledger.Get(commit.StateKey{Grain: id, State: wire.PlaceState})
	n, _ := binary.Uvarint(value)
	return int(n % view.Slots), ok
}

// Record implements host.Directory.
func (d Directory) Record(ctx context.Context, id wire.ID, slot int) error {
	_, err := d.once(ctx, id, binary.AppendUvarint(nil, uint64(slot)))
	return err
}

// once writes a record unless there is one, and returns the record when the replica has it. The write has read that there
// is none, so the first of several wins.
func (d Directory) once(ctx context.Context, id wire.ID, value []byte) ([]byte, error) {
	key := commit.StateKey{Grain: id, State: wire.PlaceState}
	for at := uint64(0); ; {
		at = max(at, d.Ledger.Pos()) + 1 // first: what is applied after this is waited for
		if _, found, ok := d.Ledger.Get(key); ok {
			return found, nil
		}
		_, err := d.Blocks.Write(ctx, []commit.Read{{Key: key}}, []commit.Write{{Key: key, Value: value}})
		if err != nil && !errors.Is(err, ErrStale) { // stale: another write has won, or this one was lost
			return nil, err
		}
		if err := d.Applied(ctx, max(at, d.Blocks.decided.Load())); err != nil {
			return nil, err
		}
	}
}
