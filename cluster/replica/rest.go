package replica

import (
	"encoding/binary"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A variable that nobody uses need not take much memory. The host unloads its object and calls Machine.Rest. The machine drops
// the entry, and keeps a small record in the variable's bucket: its key and the hash of its state. The variable is then resting.
// So comparisons count it as before, and neighbours notice no difference. When the object is needed, the machine gets it from
// Config.Open. Machine.add then creates an entry, and calls dropResting.
//
// Each function here must maintain three invariants for a kind k:
//
//   - k.index.len counts its entries and its resting variables.
//   - The resting variables of a bucket b are counted all together or not at all. They are in k.sums if and only if b.counted is
//     k.generation. So a new generation uncounts all buckets at once, without visiting them.
//   - k.uncounted includes each resting variable of the other buckets. A pass lowers it by countResting.
//
// A record keeps no list of sharers, so addResting asks Config.Shares again. Within one generation that gives the neighbours that
// sharersOf returned to Rest.

// resting is the record of a variable whose object is unloaded.
type resting struct {
	position uint64
	hash     uint64
	key      []byte // valid until its bucket changes
}

// restingList packs the records of a bucket's resting variables into one slice: position, hash, the length of the key, and the
// key. A million keys that were allocated one by one would pin the pages of the heap that their variables have freed.
type restingList []byte

// restingHead is the size of a record without its key.
const restingHead = 8 + 8 + 4

func (r resting) append(b restingList) restingList {
	if b == nil { // growing would leave holes in the heap
		b = make(restingList, 0, (bucketSize+2)*(restingHead+min(len(r.key), 64)))
	}
	b = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, r.position), r.hash)
	return append(binary.LittleEndian.AppendUint32(b, uint32(len(r.key))), r.key...)
}

func (s restingList) first() resting {
	return resting{binary.LittleEndian.Uint64(s), binary.LittleEndian.Uint64(s[8:]), s[restingHead:][:binary.LittleEndian.Uint32(s[16:])]}
}

func (s restingList) all(yield func(resting) bool) {
	for len(s) > 0 {
		r := s.first()
		s = s[restingHead+len(r.key):]
		if !yield(r) {
			return
		}
	}
}

func (s restingList) len() (n int) {
	for range s.all {
		n++
	}
	return n
}

// where appends the variables for which keep is true to b, which may be s[:0].
func (s restingList) where(b restingList, keep func(resting) bool) restingList {
	for r := range s.all {
		if keep(r) {
			b = r.append(b)
		}
	}

	return b
}

func (s restingList) find(key string) (resting, bool) {
	for r := range s.all {
		if string(r.key) == key {
			return r, true
		}
	}

	return resting{}, false
}

// Rest forgets the object of a variable that the host has unloaded, or will unload before the next Step. The machine calls
// Config.Open for it when a neighbour has a different state. A host that loads and changes it calls Add. Rest returns false, and
// forgets nothing, while the variable is being logged, announced, compared or repaired.
func (m *Machine) Rest(key wire.ID) bool {
	e := m.byKey.Get(key)
	if e == nil {
		return true
	}
	if !m.isQuiet(e) && !m.hooks.restEarly.On() {
		return false
	}

	if m.hash(e) == 0 { // it counts as absent
		m.evict(e)
		return true
	}

	r := resting{e.position, e.hash, []byte(key.Key())}
	k, sharers := e.kind, m.sharersOf(e)

	// evict takes the entry out of k.sums, k.uncounted and k.index.len. The record then goes in as counted, so the rest of its
	// bucket must be counted first.
	m.evict(e)
	b := k.index.bucket(r.position)
	m.countResting(k, b)

	for _, p := range sharers {
		k.sums[p] += summand(r.position, r.hash)
	}

	b.resting = r.append(b.resting)
	k.index.len++
	return true
}

// isQuiet reports whether nothing is in progress for a variable: no novelty waits for the log or for its announcement, and no
// neighbour has an open repair or transfer of it.
func (m *Machine) isQuiet(e *entry) bool {
	if e.unlogged > 0 || e.queuedAnnouncements > 0 {
		return false
	}

	for _, p := range m.sortedPeers {
		openRequests := func(q *digestRequest) bool { return slices.Contains(q.variables, e) }
		if p.dirty.has(e) || p.stuck[e.key] || p.transferring[e.key] || slices.ContainsFunc(p.openRequests, openRequests) {
			return false
		}
	}

	return true
}

func (m *Machine) isResting(key wire.ID) (found bool) {
	if k := m.kinds[key.Kind()]; k != nil {
		_, found = k.index.bucket(position(key)).resting.find(key.Key())
	}
	return found
}

// existingEntry returns a variable that this node has, or nil if there is none. A resting variable is opened. If that fails, the
// Failed effect names the node onBehalfOf.
func (m *Machine) existingEntry(key wire.ID, onBehalfOf machine.NodeID) *entry {
	if e := m.byKey.Get(key); e != nil || !m.isResting(key) {
		return e
	}
	return m.entry(key, onBehalfOf)
}

// dropResting removes the resting record of a variable, if it has one.
func (m *Machine) dropResting(k *kind, key wire.ID) {
	b := k.index.bucket(position(key))
	r, found := b.resting.find(key.Key())
	if !found {
		return
	}

	if b.counted == k.generation {
		m.addResting(k, r, -summand(r.position, r.hash))
	} else {
		k.uncounted--
	}

	b.resting = b.resting.where(b.resting[:0], func(other resting) bool { return string(other.key) != key.Key() })
	k.index.len--
}

// countResting adds the resting variables of a bucket to the sums of their kind, unless they are in them.
func (m *Machine) countResting(k *kind, b *bucket) {
	if b.counted == k.generation {
		return
	}

	b.counted = k.generation
	for r := range b.resting.all {
		k.uncounted--
		m.addResting(k, r, summand(r.position, r.hash))
	}
}

// addResting adds n to the kind's sum for each neighbour that shares a resting variable.
func (m *Machine) addResting(k *kind, r resting, n uint64) {
	for _, p := range m.sortedPeers {
		if m.cfg.Shares(k.id(r), p.id) {
			k.sums[p] += n
		}
	}
}
