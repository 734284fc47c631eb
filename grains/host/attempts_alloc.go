package host

import (
	"slices"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// recordParts is preallocated memory for the records of attempts. Most records have one read and one write, and one operation at
// most. Each of those is called a part here. The parts of several attempts share an allocation.
type recordParts struct {
	reads  []commit.Read
	writes []commit.Write
	ops    []commit.Operation
}

const (
	partsPerAllocation = 16
	// maxSharedPart bounds the bytes of a part that shares an allocation, because its neighbours keep it in memory.
	maxSharedPart = 512
)

// addPart returns a copy of parts with part appended, because records that were already handed out must not change. It takes the
// memory for a first part from free.
func addPart[T commit.Read | commit.Write | commit.Operation](free *[]T, parts []T, part T) []T {
	if len(parts) > 0 {
		return append(slices.Clip(parts), part)
	}

	if len(*free) == 0 {
		*free = make([]T, partsPerAllocation)
	}

	parts = (*free)[:1:1]
	*free = (*free)[1:]
	parts[0] = part

	return parts
}
