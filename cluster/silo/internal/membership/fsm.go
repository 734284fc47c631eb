package membership

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// FSM returns the state machine to which the membership log applies its entries.
func (m *Membership) FSM() consensus.FSM { return viewFSM{m} }

// viewFSM is the state machine of the membership log: which silos are members, which slots they hold, and which of them have a
// lease.
type viewFSM struct{ membership *Membership }

// Apply implements consensus.FSM.
func (f viewFSM) Apply(_ uint64, entry []byte) []byte {
	faults.Pause("membership/entry-applied")
	result, err := f.membership.apply(entry)
	if err != nil {
		return []byte(err.Error())
	}

	return result
}

// Snapshot implements consensus.FSM.
func (f viewFSM) Snapshot() (consensus.Capture, error) {
	return consensus.Bytes(WithHash(f.membership.snapshot())), nil
}

// Restore implements consensus.FSM.
func (f viewFSM) Restore(r io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(r, maxSnapshotBytes))
	if err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}

	end := len(b) - 8
	if end < 0 || binary.BigEndian.Uint64(b[end:]) != xxh3.Hash(b[:end]) {
		return fmt.Errorf("snapshot of the membership: its %d bytes are not what was written, or more than %d", len(b), maxSnapshotBytes)
	}

	faults.Pause("membership/snapshot-restored")
	if err := f.membership.restore(bytes.NewReader(b[:end])); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}

	return nil
}

// WithHash appends a hash to a snapshot of the membership, as it is stored. Without the hash, a truncated snapshot might look
// like a complete one.
func WithHash(b []byte) []byte { return binary.BigEndian.AppendUint64(b, xxh3.Hash(b)) }

// maxSnapshotBytes bounds the size of a snapshot of the membership.
const maxSnapshotBytes = 64 << 20
