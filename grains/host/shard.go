package host

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

const shards = 64

// shard is a part of the table of activations. It finds them by a hash of their names: a number takes less room
// than a name, and the table grows without a look at the grains. Its map has no pointers, so the garbage collector
// meets the grains in the order of the row, which is about that of their addresses.
type shard struct {
	mu    sync.Mutex
	byTag map[uint32]uint32 // the place of the first of those with that tag
	list  []*activation     // all, each at its place, so that a few can be looked at, and a few more later
	// crews are those of stateless workers, nil while there are none.
	pools map[wire.ID]*workerPool

	// A call writes to nothing that calls of other shards write to: processors wait for each other there.
	turns atomic.Uint64 // so many had numbers
	room  atomic.Int64  // for calls: counted as Stats.Calls and not in use
	// visits are those of blocks' attempts, which have numbers too.
	visits  atomic.Uint64
	counter callCounter
	_       [128]byte
}

// number returns a number that no other turn or activation here has.
func (h *Host) number(at uint8) commit.CallID {
	return h.first + commit.CallID(h.shards[at].turns.Add(1)*shards) + commit.CallID(at)
}

// tagOf is the part of a hash that a shard keeps.
func tagOf(hash uint64) uint32 { return uint32(hash >> 32) }

// first returns the first activation with a tag, nil for none; mu is held.
func (s *shard) first(tag uint32) *activation {
	if place, ok := s.byTag[tag]; ok {
		return s.list[place]
	}
	return nil
}

// find returns the activation of a grain, nil for none; mu is held.
func (s *shard) find(hash uint64, id wire.ID) *activation {
	a := s.first(tagOf(hash))
	for a != nil && a.id() != id {
		a = a.next
	}
	return a
}

// put adds an activation; mu is held.
func (s *shard) put(hash uint64, a *activation) {
	a.tag, a.index = tagOf(hash), uint32(len(s.list))
	if len(s.list) == cap(s.list) { // append grows by a quarter
		s.list = slices.Grow(s.list, len(s.list))
	}
	s.list = append(s.list, a)
	a.next = s.first(a.tag)
	s.byTag[a.tag] = a.index
}

// remove takes one out that is there; mu is held.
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
	if cap(s.list) > 1024 && len(s.list) < cap(s.list)/4 { // as the map, it need not stay as large as it was
		s.list = append(make([]*activation, 0, cap(s.list)/2), s.list...)
	}
}
