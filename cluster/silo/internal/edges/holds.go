package edges

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ErrOldSilos is the reason why a device's change has to wait during an upgrade.
var ErrOldSilos = errors.New("the ledger takes changes of devices when all silos have been upgraded")

// newHolds returns the handler that sends devices the variables that they hold, and commits the changes that they push. The
// ledger's method Counted reports whether it has applied or refused a given change of a device. Its method Became translates a
// device's dots to the ledger's dots.
func (s *Edges) newHolds(clients *gateway.Clients) *gateway.Holds {
	return gateway.NewHolds(gateway.HoldsConfig{
		Kinds: s.Kinds, Variables: s.Variables, MaxMessage: s.MaxMessage,
		Presence: s.variablePresence, Counted: s.Ledger.Counted, Became: s.Ledger.Became,
		MayApply: s.Builds.MayApply,
		MayGroup: func() error {
			if s.Membership.Format() < versions.FormatOfGroups {
				return errors.New("the ledger accepts groups of changes when all silos have been upgraded")
			}
			return nil
		},
		MayHandIn: func(kind string) error {
			if s.Membership.Format() < versions.FormatOfDevices {
				return ErrOldSilos
			}
			return s.Builds.Everywhere(kind) // a change of a global variable is not postponed, but denied when it is admitted
		},
		// Tombstone waits until this silo's replica has applied pos, and then returns what the ledger still knows about the
		// forgotten incarnations of the device.
		Tombstone: func(ctx context.Context, owner commit.Owner, device, pos uint64) (commit.Tombstone, error) {
			if err := s.LedgerLog.WaitApplied(ctx, pos); err != nil {
				return commit.Tombstone{}, err
			}
			return s.Ledger.Tombstone(owner, device), s.Ledger.Halted()
		},
		// Mark returns a marker of the ledger's history for a device to keep. Judge later checks such markers, to detect that the
		// cluster was rolled back.
		Mark: s.Eras.MarkForDevices, Judge: s.Past.Judge, Friends: s.friendsConfig(), Cuts: s.snapshotsConfig(),
		Committed: func(variable wire.ID, pos uint64) {
			s.Variables.Committed(variable, pos)
			clients.Committed(variable, pos)
		},
		Propose: func(ctx context.Context, entry []byte) ([]byte, error) {
			reply, err := s.Hosts.Blocks.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: entry})
			if err != nil {
				return nil, err
			}

			// Keep the history marker from the leader's reply, because this silo's replica may be behind.
			s.Eras.HearOfEra(reply)
			return reply.Result, nil
		},
	})
}
