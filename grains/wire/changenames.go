package wire

import (
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt"
)

// ChangeNames gives names to the operations of an atomic block on one variable, so that an operation can say which earlier
// ones it has observed. A position would not do as a name: grains that the block calls concurrently see different
// operations, and none of them knows the order in the log. So a name is a hash of the operation's bytes and of how many
// equal operations came before it. The zero value is ready for use.
type ChangeNames struct{ equal map[uint64]uint64 }

// Next returns the name of the block's next operation, a multiple of [crdt.BlockDots] and not 0.
func (n *ChangeNames) Next(op []byte) uint64 {
	if n.equal == nil {
		n.equal = map[uint64]uint64{}
	}

	hash := xxh3.Hash(op)
	before := n.equal[hash]
	n.equal[hash]++
	const names = 1<<62/crdt.BlockDots - 1

	return (xxh3.HashSeed(op, before)%names + 1) * crdt.BlockDots
}
