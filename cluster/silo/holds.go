package silo

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/history"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// formatOfDevices is the format from which the ledger takes changes of devices.
const formatOfDevices = 4

var errOldSilos = errors.New("the ledger takes changes of devices when all silos have been upgraded")

// verdicts are what devices are told of each relation.
var verdicts = map[history.Relation]device.Verdict{
	history.Same: device.Same, history.WentBack: device.WentBack, history.Restored: device.Restored, history.Stranger: device.Stranger,
}

// holds returns what sends devices their variables, and hands their changes in.
func (s *run) holds(clients *gateway.Clients) *gateway.Holds {
	return gateway.NewHolds(gateway.HoldsConfig{
		Kinds: s.kinds, Variables: s.variables, MaxMessage: s.config.MaxMessage,
		Presence: s.presence, Counted: s.ledger.Counted, Became: s.ledger.Became,
		MayApply: s.mayApply,
		MayHandIn: func(kind string) error {
			if s.membership.Format() < formatOfDevices {
				return errOldSilos
			}
			return s.mayChange(kind)
		},
		Tombstone: func(ctx context.Context, owner commit.Owner, device, pos uint64) (commit.Tombstone, error) {
			err := s.group.WaitApplied(ctx, pos)
			return s.ledger.Tombstone(owner, device), err
		},
		Mark: s.markForDevices, Judge: s.judgePast,
		Committed: func(variable wire.ID, pos uint64) {
			s.variables.Committed(variable, pos)
			clients.Committed(variable, pos)
		},
		Propose: func(ctx context.Context, entry []byte) ([]byte, error) {
			reply, err := s.blocks.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: entry})
			if err != nil {
				return nil, err
			}
			s.hearOfEra(reply)
			return reply.Result, nil
		},
	})
}
