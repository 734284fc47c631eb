package wire

import (
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt"
)

// ChangeNames assigns numeric ids to the operations of a transaction on one variable, so that an operation can refer to the
// earlier operations that it has observed. The operation's index within the transaction would not work as an id: grains that the
// transaction calls concurrently see different operations, and none of them knows their order in the ledger's log. So an id is a
// hash of the operation's bytes and of the number of equal operations before it. The zero value is ready for use.
type ChangeNames struct{ countByHash map[uint64]uint64 }

// Next returns the id of the transaction's next operation, which is a nonzero multiple of [crdt.BlockDots].
func (n *ChangeNames) Next(op []byte) uint64 {
	if n.countByHash == nil {
		n.countByHash = map[uint64]uint64{}
	}

	hash := xxh3.Hash(op)
	occurrences := n.countByHash[hash]
	n.countByHash[hash]++
	const idCount = 1<<62/crdt.BlockDots - 1

	return (xxh3.HashSeed(op, occurrences)%idCount + 1) * crdt.BlockDots
}
