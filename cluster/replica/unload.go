package replica

import (
	"encoding/binary"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A variable that nobody uses need not take much memory. The host unloads its object and calls Machine.Rest. The machine drops the
// entry, and keeps a small record in the variable's bucket: its key and the hash of its state. So comparisons count it as before,
// and neighbours notice no difference. When the object is needed, the machine gets it from Config.Open. Machine.add then creates
// an entry, and calls dropUnloaded.
//
// Each function here must maintain three invariants for a kind k:
//
//   - k.index.len counts its entries and its unloaded variables.
//   - The unloaded variables of a bucket b are counted all together or not at all. They are in k.sums if and only if b.counted is
//     k.generation. So a new generation uncounts all buckets at once, without visiting them.
//   - k.uncounted includes each unloaded variable of the other buckets. An anti-entropy pass lowers it by countUnloaded.
//
// A record keeps no list of replica peers, so addUnloaded asks Config.Shares again. Within one generation that gives the
// neighbours that replicaPeersOf returned to Rest.
//
// A variable's id hash is the hash of its kind and key, and a bucket holds one range of id hashes. The replica peers of a
// variable are the neighbouring nodes that hold it too. k.sums has a sum of state hashes for each neighbour, and k.generation
// changes when the placement of the variables does (kinds.go).

// unloaded is the record of a variable whose object is unloaded.
type unloaded struct {
	idHash uint64
	hash   uint64
	key    []byte // valid until its bucket changes
}

// unloadedList packs the records of a bucket's unloaded variables into one slice: idHash, hash, the length of the key, and the
// key. A million keys that were allocated one by one would pin the pages of the heap that their variables have freed.
type unloadedList []byte

// unloadedHeaderSize is the size of a record without its key.
const unloadedHeaderSize = 8 + 8 + 4

func (r unloaded) append(b unloadedList) unloadedList {
	if b == nil { // growing would leave holes in the heap
		b = make(unloadedList, 0, (bucketSize+2)*(unloadedHeaderSize+min(len(r.key), 64)))
	}
	b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, r.idHash), r.hash)
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(r.key))), r.key...)
}

func (s unloadedList) first() unloaded {
	return unloaded{binary.LittleEndian.Uint64(s), binary.LittleEndian.Uint64(s[8:]), s[unloadedHeaderSize:][:binary.LittleEndian.Uint32(s[16:])]}
}

func (s unloadedList) all(yield func(unloaded) bool) {
	for len(s) > 0 {
		r := s.first()
		s = s[unloadedHeaderSize+len(r.key):]
		if !yield(r) {
			return
		}
	}
}

func (s unloadedList) len() (n int) {
	for range s.all {
		n++
	}
	return n
}

// where appends the variables for which keep is true to b, which may be s[:0].
func (s unloadedList) where(b unloadedList, keep func(unloaded) bool) unloadedList {
	for r := range s.all {
		if keep(r) {
			b = r.append(b)
		}
	}

	return b
}

func (s unloadedList) find(key string) (unloaded, bool) {
	for r := range s.all {
		if string(r.key) == key {
			return r, true
		}
	}

	return unloaded{}, false
}

// Rest marks a variable as unloaded: the machine forgets its object, which the host has unloaded, or will unload before the next
// Step. The machine calls Config.Open for it when a neighbour has a different state. A host that loads and changes it calls Add.
// Rest returns false, and forgets nothing, while the variable is being logged, announced, compared or repaired.
func (m *Machine) Rest(key wire.ID) bool {
	e := m.byKey.Get(key)
	if e == nil {
		return true
	}
	if !m.isQuiescent(e) && !m.hooks.unloadEarly.On() {
		return false
	}

	if m.hash(e) == 0 { // it counts as absent
		m.evict(e)
		return true
	}

	r := unloaded{e.idHash, e.hash, []byte(key.Key())}
	k, replicaPeers := e.kind, m.replicaPeersOf(e)

	// evict takes the entry out of k.sums, k.uncounted and k.index.len. The record then goes in as counted, so the rest of its
	// bucket must be counted first.
	m.evict(e)
	b := k.index.bucket(r.idHash)
	m.countUnloaded(k, b)

	for _, p := range replicaPeers {
		k.sums[p] += summand(r.idHash, r.hash)
	}

	b.unloaded = r.append(b.unloaded)
	k.index.len++
	return true
}

// isQuiescent reports whether nothing is in progress for a variable: no delta waits to be logged or announced to neighbours, and no
// neighbour has an open repair or transfer of it.
func (m *Machine) isQuiescent(e *entry) bool {
	if e.unlogged > 0 || e.queuedAnnouncements > 0 {
		return false
	}

	for _, p := range m.sortedPeers {
		openRequests := func(q *digestRequest) bool { return slices.Contains(q.variables, e) }
		if p.dirty.has(e) || p.unrepaired[e.key] || p.transferring[e.key] || slices.ContainsFunc(p.openRequests, openRequests) {
			return false
		}
	}

	return true
}

func (m *Machine) isUnloaded(key wire.ID) (found bool) {
	if k := m.kinds[key.Kind()]; k != nil {
		_, found = k.index.bucket(idHash(key)).unloaded.find(key.Key())
	}
	return found
}

// existingEntry returns a variable that this node has, or nil if there is none. An unloaded variable is opened. If that fails, the
// Failed effect names the node onBehalfOf.
func (m *Machine) existingEntry(key wire.ID, onBehalfOf machine.NodeID) *entry {
	if e := m.byKey.Get(key); e != nil || !m.isUnloaded(key) {
		return e
	}
	return m.entry(key, onBehalfOf)
}

// dropUnloaded removes the record of an unloaded variable, if there is one.
func (m *Machine) dropUnloaded(k *kind, key wire.ID) {
	b := k.index.bucket(idHash(key))
	r, found := b.unloaded.find(key.Key())
	if !found {
		return
	}

	if b.counted == k.generation {
		m.addUnloaded(k, r, -summand(r.idHash, r.hash))
	} else {
		k.uncounted--
	}

	b.unloaded = b.unloaded.where(b.unloaded[:0], func(other unloaded) bool { return string(other.key) != key.Key() })
	k.index.len--
}

// countUnloaded adds the unloaded variables of a bucket to the sums of their kind, unless they are in them.
func (m *Machine) countUnloaded(k *kind, b *bucket) {
	if b.counted == k.generation {
		return
	}

	b.counted = k.generation
	for r := range b.unloaded.all {
		k.uncounted--
		m.addUnloaded(k, r, summand(r.idHash, r.hash))
	}
}

// addUnloaded adds n to the kind's sum for each neighbour that shares an unloaded variable.
func (m *Machine) addUnloaded(k *kind, r unloaded, n uint64) {
	for _, p := range m.sortedPeers {
		if m.cfg.Shares(k.id(r), p.id) {
			k.sums[p] += n
		}
	}
}
