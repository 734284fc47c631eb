package actor

import "sync"

// A sharded map for requests in flight, which each request enters and leaves once. callTable (request.go) and servedTable
// (served.go) are built on it. A slot here is a cell of a shard's array, and has nothing to do with the slots of grains.

const (
	// shards spreads the tables' locks; a power of two.
	shards = 64
	// shardSlots is how many ids in a row belong to one shard.
	shardSlots = 8
)

// table holds requests by a key that has their id. Ids come one after the other, so most requests find the slot of
// their id free, in memory that the one before has just used. The others are in a map.
type table[K comparable, V any] struct {
	shard [shards]shard[K, V]
}

// shard is a part of a table. Who calls its methods holds its lock.
type shard[K comparable, V any] struct {
	sync.Mutex
	others map[K]*V
	slots  [shardSlots]struct {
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
	return s.others[key]
}

// put adds what is not there.
func (s *shard[K, V]) put(id uint64, key K, v *V) {
	if slot := &s.slots[id%shardSlots]; slot.value == nil {
		slot.key = key
		slot.value = v
		return
	}

	if s.others == nil {
		s.others = map[K]*V{}
	}

	s.others[key] = v
}

func (s *shard[K, V]) delete(id uint64, key K) {
	if slot := &s.slots[id%shardSlots]; slot.value != nil && slot.key == key {
		var none K
		slot.key = none
		slot.value = nil
		return
	}

	delete(s.others, key)
}

// deleteIf calls which with everything in the table, under the lock of its shard.
func (t *table[K, V]) deleteIf(which func(K, *V) bool) {
	for i := range t.shard {
		s := &t.shard[i]
		s.Lock()
		for j := range s.slots {
			if slot := s.slots[j]; slot.value != nil && which(slot.key, slot.value) {
				s.delete(uint64(j), slot.key)
			}
		}
		for key, v := range s.others {
			if which(key, v) {
				delete(s.others, key)
			}
		}
		s.Unlock()
	}
}

// shrink drops empty maps. A map keeps the memory of its fullest moment.
func (t *table[K, V]) shrink() {
	for i := range t.shard {
		s := &t.shard[i]
		s.Lock()
		if len(s.others) == 0 {
			s.others = nil
		}
		s.Unlock()
	}
}
