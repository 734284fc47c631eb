package replica

import (
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/zeebo/xxh3"
)

// This file holds the machine's variables. Each has an entry, which is found by its key, or by its id hash: a hash of its
// kind and key. An index sorts entries into buckets by id hash, so that an anti-entropy pass (pass.go) can compare the same range
// on two nodes. Each kind has an index, and the machine has one of all kinds.
//
// A novelty is the part of a delta that was new to a state. The replica peers of a variable are the neighbouring nodes that hold
// it too. A variable is unloaded while only its key and hash are in memory (unload.go), and counted while its hash is in the
// per-neighbour sums of its kind (kinds.go).

// entry is one variable.
type entry struct {
	key                 wire.ID
	kind                *kind
	idHash              uint64 // the hash of its kind and key, which orders passes
	object              Object
	evicted             bool  // it was evicted, or is unloaded
	queuedAnnouncements int32 // how many of its novelties wait in Machine.announcements
	unlogged            int   // how many of its novelties wait for Logged

	replicaPeers []*peer // sorted by id
	generation   uint64  // the kind's generation for which replicaPeers was computed; see kind.generation

	redundantHash uint64 // the hash of its last novelty with Local.Spare, so that a neighbour's copy of it is not joined; 0: none
	hash          uint64 // the object's hash when it was last computed
	hashed        bool   // hash is up to date
	counted       bool   // hash is in the sums of its kind, if generation is the kind's
	inChangedList bool   // it is in kind.changed
	busyUntil     uint32 // the retryPeriod until which its broadcasts count as in flight; see shouldPostpone
}

// Key implements keymap.Keyed.
func (e *entry) Key() wire.ID { return e.key }

// idHash hashes the kind and key of a variable, which determines its order in a pass. It is the same on every node.
func idHash(key wire.ID) uint64 {
	return xxh3.HashStringSeed(key.Key(), xxh3.HashString(key.Kind()))
}

// bucketSize is the maximum for the average number of variables in a range of a pass.
const bucketSize = 16

// index holds variables by id hash.
type index struct {
	buckets      []bucket // by the topmost bits of the id hash
	bits         uint8
	len          int
	unloadedKind *kind // the kind of its unloaded variables; nil if it holds none
}

// bucket holds the variables in one range of id hashes.
type bucket struct {
	entries   []*entry
	unloaded  unloadedList // see unload.go
	counted   uint64       // the unloaded variables are in the kind's sums if this is the kind's generation
	undivided bool         // it also holds the variables of the next bucket, until index.at divides it
}

func (b bucket) len() int { return len(b.entries) + b.unloaded.len() }

func newIndex() index { return index{buckets: make([]bucket, 1)} }

func (x *index) shift() uint8 { return 64 - x.bits }

func (x *index) bucket(idHash uint64) *bucket { return x.at(idHash >> x.shift()) }

// at returns bucket i. After the index has grown, it divides each bucket at its first use, so that no call pays for all
// buckets.
func (x *index) at(i uint64) *bucket {
	if lower := &x.buckets[i&^1]; lower.undivided {
		higher := &x.buckets[i|1]
		half := uint64(1) << x.shift()
		lower.undivided = false
		higher.counted = lower.counted
		lower.entries, higher.entries = split(lower.entries, func(e *entry) bool { return e.idHash&half == 0 })
		higher.unloaded = lower.unloaded.where(nil, func(r unloaded) bool { return r.idHash&half != 0 })
		lower.unloaded = lower.unloaded.where(lower.unloaded[:0], func(r unloaded) bool { return r.idHash&half == 0 })
	}

	return &x.buckets[i]
}

func (x *index) add(e *entry) {
	x.len++
	if x.len > bucketSize*len(x.buckets) {
		x.grow()
	}

	b := x.bucket(e.idHash)
	b.entries = append(b.entries, e)
}

// grow doubles the buckets. All writers wait for it, so it leaves the dividing to index.at. It only finishes dividing the few
// buckets that nobody has used since it last grew.
func (x *index) grow() {
	for i := 0; i < len(x.buckets); i += 2 {
		x.at(uint64(i))
	}

	old := x.buckets
	x.bits++
	x.buckets = make([]bucket, 2*len(old))
	for i, b := range old {
		b.undivided = true
		x.buckets[2*i] = b
	}
}

// split partitions a slice in place.
func split[E any](items []E, isFirst func(E) bool) (matching, others []E) {
	n := 0
	for i, e := range items {
		if isFirst(e) {
			items[n], items[i] = e, items[n]
			n++
		}
	}

	return items[:n:n], items[n:]
}

func (x *index) remove(e *entry) {
	b := x.bucket(e.idHash)
	if i := slices.Index(b.entries, e); i >= 0 {
		b.entries = slices.Concat(b.entries[:i], b.entries[i+1:])
		x.len--
	}
}

// count is the number of buckets that [lo, last] touches.
func (x *index) count(lo, last uint64) uint64 { return last>>x.shift() - lo>>x.shift() + 1 }

// walk calls f for each bucket that the id hashes [lo, last] touch, in order. f gets the bucket's last id hash within that
// range, and its variables within the range. f returns false to stop.
func (x *index) walk(lo, last uint64, f func(last uint64, inside bucket) bool) {
	end := last >> x.shift()
	for i := lo >> x.shift(); ; i++ {
		b := x.at(i)
		inside := *b
		bucketLast := i<<x.shift() | (1<<x.shift() - 1)
		if i<<x.shift() < lo || bucketLast > last {
			inside = bucket{}
			for _, e := range b.entries {
				if e.idHash >= lo && e.idHash <= last {
					inside.entries = append(inside.entries, e)
				}
			}

			inside.unloaded = b.unloaded.where(nil, func(r unloaded) bool { return r.idHash >= lo && r.idHash <= last })
		}

		if !f(min(bucketLast, last), inside) || i == end {
			return
		}
	}
}

// mix computes one summand of a range's sum from a variable's id hash and its state's hash.
func mix(idHash, hash uint64) uint64 {
	z := idHash*0x9e3779b97f4a7c15 ^ hash
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// entry returns a variable, and opens it if necessary. If Config.Open refuses it, entry reports a failure for the node
// onBehalfOf, and returns nil.
func (m *Machine) entry(key wire.ID, onBehalfOf machine.NodeID) *entry {
	if e := m.byKey.Get(key); e != nil {
		return e
	}

	object, err := m.cfg.Open(key)
	if err != nil {
		m.reportFailure(key, onBehalfOf, &ObjectError{Key: key, Peer: onBehalfOf, Op: "open", Err: err})
		return nil
	}

	return m.add(key, object)
}

// sharedEntry is like Machine.entry for a variable that is shared with p. For any other variable it returns nil, without opening
// it.
func (m *Machine) sharedEntry(key wire.ID, p *peer) *entry {
	e := m.byKey.Get(key)
	if e == nil && m.cfg.Shares(key, p.id) {
		e = m.entry(key, p.id)
	}

	if e == nil || !m.shares(e, p) {
		return nil
	}

	return e
}

// add creates the entry of a variable, and replaces its record if it is unloaded. The entry starts out uncounted.
func (m *Machine) add(key wire.ID, object Object) *entry {
	k := m.kinds[key.Kind()]
	if k == nil {
		k = newKind(key.Kind())
		m.kinds[key.Kind()] = k
	}

	m.dropUnloaded(k, key)
	e := &entry{key: key, kind: k, idHash: idHash(key), object: object}
	m.byKey.Put(e)
	m.index.add(e)
	k.index.add(e)
	k.uncounted++
	k.noteChanged(e)

	return e
}

// evict drops an entry, and takes it out of the sums. It first makes the entry uncounted, so kind.uncounted falls by one in
// either case.
func (m *Machine) evict(e *entry) {
	m.uncount(e)
	e.evicted = true
	e.object = nil
	e.kind.uncounted--
	e.kind.noteEvicted(e)
	m.byKey.Delete(e.key)
	m.index.remove(e)
	e.kind.index.remove(e)
}
