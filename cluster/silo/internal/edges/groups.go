package edges

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// A group of changes must reach other devices atomically. For that, each silo must know which kinds of variables groups change.
// Ledger 0 lists these kinds in one record. This file lets package gateway follow that record, and add to it.

// groupedRecord is where the ledger keeps the device.Kinds that groups change. A cluster without groups has none.
var groupedRecord = commit.StateKey{Grain: wire.NewID(ledgers.PeerKeyRecord.Grain.Kind(), "grouped"), State: wire.PlaceState}

// snapshotsConfig returns what package gateway needs to send groups atomically, which it does in consistent snapshots (cuts, in
// its API). The function in the field Feed notifies the gateway of the record, and of the entries that the ledger applies.
func (s *Edges) snapshotsConfig() gateway.CutsConfig {
	return gateway.CutsConfig{
		Feed:    func(notify func(commit.Fed)) func() { return s.Ledger.Feed(groupedRecord, notify) },
		CatchUp: s.catchUp, Applied: s.LedgerLog.WaitApplied, Announce: s.announceGrouped,
	}
}

// catchUp waits until this silo's replica of the ledger has everything that is committed now. It appends nothing.
func (s *Edges) catchUp(ctx context.Context) error {
	pos, err := s.Hosts.Blocks.Position(ctx, 0)
	if err != nil {
		return err
	}
	return s.LedgerLog.WaitApplied(ctx, pos)
}

// announceGrouped adds a kind to the record, and waits until all live silos have applied that. OrderAll sends them the command to
// catch up.
func (s *Edges) announceGrouped(ctx context.Context, kind string) error {
	err := s.changeRecord(ctx, groupedRecord, func(kinds []byte) ([]byte, error) { return []byte(device.Kinds(kinds).With(kind)), nil })
	if err != nil {
		return err
	}
	return s.OrderAll(ctx, commandCatchUp, wire.ID{})
}

// changeRecord replaces a record of the ledger. It calls change again if another silo has changed the record first.
func (s *Edges) changeRecord(ctx context.Context, key commit.StateKey, change func([]byte) ([]byte, error)) error {
	for {
		version, value, err := s.Hosts.Blocks.Load(ctx, key)
		if err == nil {
			value, err = change(value)
		}

		if err != nil {
			return err
		}

		_, err = s.Hosts.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: value}})
		if !errors.Is(err, txnhost.ErrStale) {
			return err
		}
	}
}
