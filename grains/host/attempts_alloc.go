package host

import (
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// recordSlabs is a slab allocator for the entries of attempts' records: their reads, writes and operations. Most records have one
// read and one write, and one operation at most. So the entries of several attempts share an allocation, a slab.
type recordSlabs struct {
	reads  []commit.Read
	writes []commit.Write
	ops    []commit.Operation
}

const (
	entriesPerSlab = 16
	// maxSlabEntryBytes bounds the bytes of an entry in a slab, because its neighbours keep it in memory.
	maxSlabEntryBytes = 512
)

// appendFromSlab returns a copy of entries with entry appended, because records that were already handed out must not change. It
// takes the memory for a first entry from slab.
func appendFromSlab[T commit.Read | commit.Write | commit.Operation](slab *[]T, entries []T, entry T) []T {
	if len(entries) > 0 {
		return append(slices.Clip(entries), entry)
	}

	if len(*slab) == 0 {
		*slab = make([]T, entriesPerSlab)
	}

	entries = (*slab)[:1:1]
	*slab = (*slab)[1:]
	entries[0] = entry

	return entries
}
