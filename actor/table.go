package actor

import "sync"

// A sharded map for requests in flight, which each request enters and leaves once. callTable (request.go) and servedTable
// (served.go) are built on it. A slot here is a cell of a shard's array, and has nothing to do with the slots of grains.

const (
	// shards is the number of shards per table, which spreads lock contention. It is a power of two.
	shards = 64
	// shardSlots is how many consecutive ids belong to one shard.
	shardSlots = 8
)

// table holds requests by a key that contains their id. Ids are consecutive, so most requests find the slot for their id free, in
// memory that the previous request has just used. The other requests go into a map.
type table[K comparable, V any] struct {
	shard [shards]shard[K, V]
}

// shard is a part of a table. Callers of its methods must hold its lock.
type shard[K comparable, V any] struct {
	sync.Mutex
	overflow map[K]*V
	slots    [shardSlots]struct {
		key   K
		value *V
	}
}

// lock returns the shard of id, locked.
func (t *table[K, V]) lock(id uint64) *shard[K, V] {
	s := &t.shard[id/shardSlots%shards]
	s.Lock()
	return s
}

func (s *shard[K, V]) get(id uint64, key K) *V {
	if slot := &s.slots[id%shardSlots]; slot.value != nil && slot.key == key {
		return slot.value
	}
	return s.overflow[key]
}

// put adds an entry. key must not be in the shard yet.
func (s *shard[K, V]) put(id uint64, key K, v *V) {
	if slot := &s.slots[id%shardSlots]; slot.value == nil {
		slot.key = key
		slot.value = v
		return
	}

	if s.overflow == nil {
		s.overflow = map[K]*V{}
	}

	s.overflow[key] = v
}

func (s *shard[K, V]) delete(id uint64, key K) {
	if slot := &s.slots[id%shardSlots]; slot.value != nil && slot.key == key {
		var none K
		slot.key = none
		slot.value = nil
		return
	}

	delete(s.overflow, key)
}

// deleteIf calls match for each entry, under the lock of its shard, and deletes the entries for which match returns true.
func (t *table[K, V]) deleteIf(match func(K, *V) bool) {
	for i := range t.shard {
		s := &t.shard[i]
		s.Lock()
		for j := range s.slots {
			if slot := s.slots[j]; slot.value != nil && match(slot.key, slot.value) {
				s.delete(uint64(j), slot.key)
			}
		}
		for key, v := range s.overflow {
			if match(key, v) {
				delete(s.overflow, key)
			}
		}
		s.Unlock()
	}
}

// shrink drops empty maps, because a map keeps the memory of its peak size.
func (t *table[K, V]) shrink() {
	for i := range t.shard {
		s := &t.shard[i]
		s.Lock()
		if len(s.overflow) == 0 {
			s.overflow = nil
		}
		s.Unlock()
	}
}
