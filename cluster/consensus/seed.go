package consensus

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// Seed is a state with which a new cluster begins, such as that of a restored backup. See Config.Seed.
type Seed struct {
	// Position is that of the last entry which the state stands for; the first of the new cluster has the next.
	Position uint64
	// State writes what FSM.Restore takes. It is called once, or never where the log is not empty.
	State func(io.Writer) error
}

// seed founds an empty log with a state. It writes the state as a snapshot at index 1, whose configuration names the
// founder. The snapshot is stored whole or not at all, so a start after a crash completes the founding. The log begins after
// the snapshot, so stores that join are sent the snapshot.
func (s *storage) seed(founders []Server, seed *Seed) error {
	if len(founders) != 1 {
		return fmt.Errorf("consensus: founding with the state of another cluster: %w", errors.New("only one silo can found with it, the others join"))
	}
	if err := s.stable.SetUint64([]byte("CurrentTerm"), 1); err != nil {
		return fmt.Errorf("consensus: founding the log: %w", err)
	}

	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(founders[0].ID), Address: raft.ServerAddress(founders[0].Addr)}}}
	sink, err := s.snapshots.Create(raft.SnapshotVersionMax, 1, 1, members, 1, peers{})
	if err != nil {
		return fmt.Errorf("consensus: founding the log: %w", err)
	}

	return (&capture{at: logPoint{position: seed.Position, index: 1, term: 1}, state: seeded(seed.State), due: newSnapshotSchedule(0)}).Persist(sink)
}

// peers is a stub transport for SnapshotStore.Create, which may encode the members for old versions of raft.
type peers struct{ raft.Transport }

func (peers) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// seeded is a Seed's state as a capture.
type seeded func(io.Writer) error

func (s seeded) Write(w io.Writer) error { return s(w) }

func (s seeded) Release() {}
