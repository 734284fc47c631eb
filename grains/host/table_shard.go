package host

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains/wire"
)

const shards = 64

// shard is a part of the table of activations: a hash table that is built for a million entries. Its map is keyed by a tag, which
// is 32 bits of the hash of a grain's id. A tag takes less memory than an id, and the map can grow without reading the
// activations. Activations with the same tag are linked by their field next. The map holds indexes into list, not pointers. So
// the garbage collector visits the activations in the order of list, which is roughly the order of their addresses.
type shard struct {
	mu    sync.Mutex
	byTag map[uint32]uint32       // the index of the first activation with that tag
	list  []*activation           // all activations, each at its index, so that a walk can stop and resume later
	pools map[wire.ID]*workerPool // the pools of stateless workers; nil while there are none

	// Each call writes to these fields. They are per shard, so that calls of different shards never write to the same cache line.
	turns         atomic.Uint64 // how many numbers table.number has given out
	reservedCalls atomic.Int64  // capacity for calls that is reserved from limits.calls, and not in use
	nonCalls      atomic.Uint64 // how many of the numbers in turns were for hooks and participant states (attempts.go), and not for calls
	counter       callCounter
	_             [128]byte
}

// tagOf is the part of a hash that a shard keeps.
func tagOf(hash uint64) uint32 { return uint32(hash >> 32) }

// first returns the first activation with a tag, or nil; mu is held.
func (s *shard) first(tag uint32) *activation {
	if index, ok := s.byTag[tag]; ok {
		return s.list[index]
	}
	return nil
}

// find returns the activation of a grain, or nil; mu is held.
func (s *shard) find(hash uint64, id wire.ID) *activation {
	a := s.first(tagOf(hash))
	for a != nil && a.id() != id {
		a = a.next
	}
	return a
}

// put adds an activation; mu is held.
func (s *shard) put(hash uint64, a *activation) {
	a.tag = tagOf(hash)
	a.index = uint32(len(s.list))
	if len(s.list) == cap(s.list) { // double the capacity, because append would grow it by only a quarter
		s.list = slices.Grow(s.list, len(s.list))
	}

	s.list = append(s.list, a)
	a.next = s.first(a.tag)
	s.byTag[a.tag] = a.index
}

// remove takes out an activation that is in the shard, and moves the last of list to its index; mu is held.
func (s *shard) remove(a *activation) {
	switch first := s.first(a.tag); {
	case first == a && a.next == nil:
		delete(s.byTag, a.tag)
	case first == a:
		s.byTag[a.tag] = a.next.index
	default:
		for first.next != a {
			first = first.next
		}
		first.next = a.next
	}

	a.next = nil
	last := len(s.list) - 1
	if moved := s.list[last]; s.first(moved.tag) == moved {
		s.byTag[moved.tag] = a.index
	}

	s.list[a.index] = s.list[last]
	s.list[a.index].index = a.index
	s.list[last] = nil
	s.list = s.list[:last]
	if cap(s.list) > 1024 && len(s.list) < cap(s.list)/4 { // give memory back
		s.list = append(make([]*activation, 0, cap(s.list)/2), s.list...)
	}
}
