package consensus

import (
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// Seed is a state with which a new cluster begins, such as that of a restored backup. See Config.Seed.
type Seed struct {
	// Position is the position of the last entry that the state covers. The new cluster's first entry gets the next position.
	Position uint64
	// State writes the input for FSM.Restore. It is called once, or not at all if the log is not empty.
	State func(io.Writer) error
}

// seed bootstraps an empty log with a state. It writes the state as a snapshot at index 1, whose configuration lists the only
// initial member. The snapshot is stored atomically, so a restart after a crash completes the bootstrap. The log begins after the
// snapshot, so stores that join are sent the snapshot.
func (s *storage) seed(initialMembers []Server, seed *Seed) error {
	if len(initialMembers) != 1 {
		return fmt.Errorf("consensus: bootstrapping with the state of another cluster: %w", errors.New("only one silo can bootstrap with it, the others join"))
	}
	if err := s.stable.SetUint64([]byte("CurrentTerm"), 1); err != nil {
		return fmt.Errorf("consensus: bootstrapping the log: %w", err)
	}

	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(initialMembers[0].ID), Address: raft.ServerAddress(initialMembers[0].Addr)}}}
	sink, err := s.snapshots.Create(raft.SnapshotVersionMax, 1, 1, members, 1, stubTransport{})
	if err != nil {
		return fmt.Errorf("consensus: bootstrapping the log: %w", err)
	}

	// A capture (fsm.go) is a snapshot that has yet to be written. Persist writes it to the sink.
	return (&capture{
		point:    logPoint{position: seed.Position, index: 1, term: 1},
		state:    seedCapture(seed.State),
		schedule: newSnapshotSchedule(0),
	}).Persist(sink)
}

// stubTransport is a stub transport for SnapshotStore.Create, which may encode the members for old versions of raft.
type stubTransport struct{ raft.Transport }

func (stubTransport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte { return []byte(addr) }

// seedCapture adapts Seed.State to the Capture interface.
type seedCapture func(io.Writer) error

func (s seedCapture) Write(w io.Writer) error { return s(w) }

func (s seedCapture) Release() {}
