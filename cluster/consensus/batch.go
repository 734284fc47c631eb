package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// An entry of the raft log is a batch: one byte of format version, then each entry as its length (uvarint) and its bytes. An
// empty batch is valid, and is used to establish or confirm leadership.
const batchVersion = 1

// typicalBatchLen is the number of entries that a batch can be split into without a heap allocation.
const typicalBatchLen = 128

var errTruncatedBatch = errors.New("batch ends inside an entry")

// encodedEntrySize bounds the encoded size of an entry inside a batch.
func encodedEntrySize(entry []byte) int { return binary.MaxVarintLen32 + len(entry) }

func appendEntry(batch, entry []byte) []byte {
	batch = binary.AppendUvarint(batch, uint64(len(entry)))
	return append(batch, entry...)
}

// splitBatch returns the entries of a batch, in order. They alias the batch.
// The whole batch is checked before any entry is returned: a batch is applied
// as a whole or not at all.
func splitBatch(batch []byte) ([][]byte, error) { return appendSplit(nil, batch) }

// appendSplit is like splitBatch, but appends the result to entries.
func appendSplit(entries [][]byte, batch []byte) ([][]byte, error) {
	if len(batch) == 0 {
		return nil, errors.New("batch without a version")
	}
	if batch[0] != batchVersion {
		return nil, fmt.Errorf("batch of version %d, this silo reads version %d", batch[0], batchVersion)
	}

	for rest := batch[1:]; len(rest) > 0; {
		size, n := binary.Uvarint(rest)
		if n <= 0 || size > uint64(len(rest)-n) {
			return nil, errTruncatedBatch
		}

		rest = rest[n:]
		entries = append(entries, rest[:size:size])
		rest = rest[size:]
	}

	return entries, nil
}
