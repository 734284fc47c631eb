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

// Record implements host.Directory. The write has read that there is no record, so the first of several wins.
func (d Directory) Record(ctx context.Context, id wire.ID, slot int) error {
	key := commit.StateKey{Grain: id, State: wire.PlaceState}
	_, err := d.Blocks.Write(ctx, []commit.Read{{Key: key}}, []commit.Write{{Key: key, Value: binary.AppendUvarint(nil, uint64(slot))}})
	if err != nil && !errors.Is(err, ErrStale) {
		return err
	}
	for at := uint64(0); ; {
		at = max(at, d.Ledger.Pos()) + 1 // first: what is applied after this is waited for
		if _, ok := d.Find(id); ok {
			return nil
		}
		if err := d.Applied(ctx, at); err != nil {
			return err
		}
	}
}
