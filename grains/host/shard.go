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
	mu  sync.Mutex
	all map[uint32]uint32 // the place of the first of those with that tag
	row []*activation     // all, each at its place, so that a few can be looked at, and a few more later
	// crews are those of stateless workers, nil while there are none.
	crews map[wire.ID]*crew

	// A call writes to nothing that calls of other shards write to: processors wait for each other there.
	turns atomic.Uint64 // so many had numbers
	room  atomic.Int64  // for calls: counted as Stats.Calls and not in use
	// visits are those of blocks' attempts, which have numbers too.
	visits atomic.Uint64
	tally  tally
	_      [128]byte
}

// number returns a number that no other turn or activation here has.
func (h *Host) number(at uint8) commit.CallID {
	return h.first + commit.CallID(h.shards[at].turns.Add(1)*shards) + commit.CallID(at)
}

// tagOf is the part of a hash that a shard keeps.
func tagOf(hash uint64) uint32 { return uint32(hash >> 32) }

// first returns the first activation with a tag, nil for none; mu is held.
func (s *shard) first(tag uint32) *activation {
	if place, ok := s.all[tag]; ok {
		return s.row[place]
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
	a.tag, a.place = tagOf(hash), uint32(len(s.row))
	if len(s.row) == cap(s.row) { // append grows by a quarter
		s.row = slices.Grow(s.row, len(s.row))
	}
	s.row = append(s.row, a)
	a.next = s.first(a.tag)
	s.all[a.tag] = a.place
}

// remove takes one out that is there; mu is held.
func (s *shard) remove(a *activation) {
	switch first := s.first(a.tag); {
	case first == a && a.next == nil:
		delete(s.all, a.tag)
	case first == a:
		s.all[a.tag] = a.next.place
	default:
		for first.next != a {
			first = first.next
		}
		first.next = a.next
	}
	a.next = nil
	last := len(s.row) - 1
	if moved := s.row[last]; s.first(moved.tag) == moved {
		s.all[moved.tag] = a.place
	}
	s.row[a.place] = s.row[last]
	s.row[a.place].place = a.place
	s.row[last] = nil
	s.row = s.row[:last]
	if cap(s.row) > 1024 && len(s.row) < cap(s.row)/4 { // as the map, it need not stay as large as it was
		s.row = append(make([]*activation, 0, cap(s.row)/2), s.row...)
	}
}
