package crdt

import (
	"bytes"
	"iter"
	"slices"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"
)

// twoPhaseState is the state of GSet, TwoPhaseSet, TwoPhaseGraph and PartialOrder. Each element goes through the phases unseen,
// added and removed, and a join takes the later phase of each element. Grow-only types never remove. Elements are distinguished
// by their bytes, so one E may have several entries, its variants. The canonical variant is the one that this build writes; see keyMap.
type twoPhaseState[E comparable] struct {
	codec      Codec[E]
	entries    keyMap[E, bool] // the value is true if the element is removed
	numRemoved int             // how many of entries.canonical are removed
}

func (p *twoPhaseState[E]) entryMap() (none keyMap[E, bool]) {
	if p == nil {
		return none
	}
	return p.entries
}

func (p *twoPhaseState[E]) size() int { return p.entryMap().size() }

// len counts the elements that readers see: the canonical ones that are not removed, and those that only another variant keeps
// in the set.
func (p *twoPhaseState[E]) len() int {
	if p == nil {
		return 0
	}

	n := len(p.entries.canonical) - p.numRemoved
	for e := range p.entries.keysWithVariants {
		removed, ok := p.entries.canonical[e]
		n += boolInt((!ok || removed) && p.contains(e))
	}

	return n
}

func (p *twoPhaseState[E]) contains(e E) bool {
	for _, removed := range p.entryMap().variants(e) {
		if !removed {
			return true
		}
	}

	return false
}

func (p *twoPhaseState[E]) isRemoved(e E) bool {
	_, _, seen := p.entryMap().first(e)
	return seen && !p.contains(e)
}

// isVisible reports whether iteration yields the element at this entry. This is the case for the first variant of an element that
// is in the set.
func (p *twoPhaseState[E]) isVisible(e withRaw[E], removed bool) bool {
	return p.entries.isFirstVariant(e) && (!removed || p.contains(e.v))
}

// emptyLike returns an empty state with p's codec.
func (p *twoPhaseState[E]) emptyLike() *twoPhaseState[E] {
	if p == nil {
		return &twoPhaseState[E]{}
	}
	return &twoPhaseState[E]{codec: p.codec}
}

// advance advances e to the given phase, and reports whether that changed anything.
func (p *twoPhaseState[E]) advance(e withRaw[E], removed bool) bool {
	old, ok := p.entries.get(e)
	if ok && (old || !removed) {
		return false
	}

	p.entries.put(e, removed)
	p.numRemoved += boolInt(removed && e.raw == nil)
	return true
}

// addOrRemove adds the elements, or removes them, and returns the delta or nil. A remove applies to all existing variants, and so
// skips an unseen element. An add skips an element of which any variant was seen.
func (p *twoPhaseState[E]) addOrRemove(es []E, removed bool) *twoPhaseState[E] {
	var delta *twoPhaseState[E]
	advance := func(e withRaw[E]) {
		if !p.advance(e, removed) {
			return
		}

		if delta == nil {
			delta = p.emptyLike()
		}

		delta.advance(e, removed)
	}

	for _, e := range es {
		mustEqualItself(e)
		if removed {
			for variant := range p.entries.variants(e) {
				advance(variant)
			}
		} else if _, _, seen := p.entries.first(e); !seen {
			advance(canonical(e))
		}
	}

	return delta
}

func (p *twoPhaseState[E]) join(delta *twoPhaseState[E]) *twoPhaseState[E] {
	if delta == nil || p == delta {
		return nil
	}

	p.codec = codecOr(p.codec, delta.codec)
	var novelty *twoPhaseState[E]
	for e, removed := range delta.entries.all {
		if !p.advance(e, removed) {
			continue
		}

		if novelty == nil {
			novelty = p.emptyLike()
		}

		novelty.advance(e, removed)
	}

	return novelty
}

func (p *twoPhaseState[E]) lessOrEqual(o *twoPhaseState[E]) bool {
	if p.size() > o.size() {
		return false
	}

	for e, removed := range p.entryMap().all {
		if other, ok := o.entryMap().get(e); !ok || removed && !other {
			return false
		}
	}

	return true
}

func (p *twoPhaseState[E]) equal(o *twoPhaseState[E]) bool {
	return p.size() == o.size() && p.lessOrEqual(o) && o.lessOrEqual(p)
}

func (p *twoPhaseState[E]) clone() *twoPhaseState[E] {
	c := p.emptyLike()
	if p.size() > 0 {
		c.numRemoved, c.entries = p.numRemoved, p.entries.clone()
	}
	return c
}

func (p *twoPhaseState[E]) parts() []*twoPhaseState[E] {
	var parts []*twoPhaseState[E]
	if p == nil {
		return nil
	}

	for _, e := range keysByBucket(p.entries, p.codec) {
		removed, _ := p.entries.get(e)
		part := p.emptyLike()
		part.advance(e, removed)
		parts = append(parts, part)
	}

	return parts
}

func (p *twoPhaseState[E]) all() iter.Seq[E] {
	return func(yield func(E) bool) {
		if p == nil {
			return
		}

		for _, x := range p.entries.sorted(p.codec) {
			if p.isVisible(x.key, x.value) && !yield(x.key.v) {
				return
			}
		}
	}
}

// text formats the first elements. Their order is unspecified if the state has no codec.
func (p *twoPhaseState[E]) text() string {
	if p.emptyLike().codec.Append != nil {
		return formatItems(p.all())
	}

	return formatItems(func(yield func(E) bool) {
		for e, removed := range p.entryMap().all {
			if p.isVisible(e, removed) && !yield(e.v) {
				return
			}
		}
	})
}

func (p *twoPhaseState[E]) append(b []byte, codec Codec[E]) []byte {
	b = appendVersion(b)
	all := p.entryMap().sorted(codec)
	for phase := range 2 {
		for _, x := range all {
			if boolInt(x.value) == phase {
				b = appendBytes(b, protowire.Number(2+phase), x.bytes)
			}
		}
	}

	return b
}

// decodeTwoPhaseState reads field 2 as the added elements and, if hasRemoves is set, field 3 as the removed elements. Each list must be
// sorted by the elements' bytes.
func decodeTwoPhaseState[E comparable](b []byte, message string, codec Codec[E], hasRemoves bool) (*twoPhaseState[E], error) {
	p := &twoPhaseState[E]{codec: codec}
	r := reader{message: message, b: b}
	r.version()
	var last []byte
	var lastField protowire.Number
	for r.next(2, 3) {
		if r.num != 2 && (r.num != 3 || !hasRemoves) {
			r.unknown()
			break
		}

		start := r.off
		e := readWithRaw(&r, codec)
		checkKey(&r, e.v)

		if r.err != nil {
			break
		}

		reread := reader{b: b[:r.off], off: start, num: r.num, typ: r.typ} // reads the field again, for its bytes
		raw := reread.bytes()
		if lastField == r.num && bytes.Compare(raw, last) <= 0 {
			r.fail("elements are not in order")
			break
		}

		last = raw
		lastField = r.num
		if _, ok := p.entries.get(e); ok {
			r.fail("an element comes twice")
			break
		}

		p.entries.meterEntry(b, e)
		p.advance(e, r.num == 3)
	}

	return finished(&r, p)
}

// With up to maxListedEntries elements, the digest lists the hashes of all of them. With more, it has buckets
// (digest_buckets.go).

// eachHash calls f with each element and its hash and phase. It encodes all elements.
func (p *twoPhaseState[E]) eachHash(f func(e withRaw[E], h entryHash)) {
	var buf []byte
	for e, removed := range p.entryMap().all {
		mustHaveCodec(p.codec)
		buf = e.append(buf[:0], p.codec)
		f(e, entryHash{xxh3.Hash(buf), uint64(boolInt(removed))})
	}
}

func (p *twoPhaseState[E]) hashes() entryHashes {
	return func(f func(entryHash)) { p.eachHash(func(_ withRaw[E], h entryHash) { f(h) }) }
}

func (p *twoPhaseState[E]) hash() uint64 { return p.hashes().sum() }

// digest implements Digest, or FineDigest if fine is set.
func (p *twoPhaseState[E]) digest(fine bool) []byte {
	b := appendVersion(nil)
	if p.size() > maxListedEntries {
		return p.hashes().append(b, 4, p.size(), fine)
	}

	var lists [2][]uint64
	p.hashes()(func(h entryHash) { lists[h.value] = append(lists[h.value], h.key) })

	for i, list := range lists {
		slices.Sort(list)
		if len(list) > 0 {
			b = appendWords(b, protowire.Number(2+i), list)
		}
	}

	return b
}

// twoPhaseDigest is a decoded digest, message SetHashes of crdt.proto. It has buckets, or else two sorted lists: the hashes of
// the added elements, and of the removed ones. The value of an entryHash is 0 for added and 1 for removed.
type twoPhaseDigest struct {
	buckets
	lists [2][]uint64
}

func decodeTwoPhaseDigest(b []byte) (*twoPhaseDigest, error) {
	d := &twoPhaseDigest{}
	r := reader{message: "SetHashes", b: b}
	r.version()

	for r.next() {
		switch r.num {
		case 2, 3:
			list := r.words()
			if !slices.IsSorted(list) {
				r.fail("hashes are not in order")
			}
			d.lists[r.num-2] = list
		case 4:
			d.readLog2(&r)
		case 5:
			d.readSums(&r)
		case 6:
			d.table = r.bloom()
		}
	}

	return d, d.finish(&r, d.lists[0] != nil || d.lists[1] != nil)
}

// has reports whether the digest's sender has the element in the same phase, or in a later one.
func (d *twoPhaseDigest) has(h entryHash) bool {
	for _, list := range d.lists[h.value:] {
		if _, ok := slices.BinarySearch(list, h.key); ok {
			return true
		}
	}

	return false
}

// since returns the entries that the digest's sender may lack, or nil if there are none.
func (p *twoPhaseState[E]) since(digest []byte) (*twoPhaseState[E], error) {
	d, err := decodeTwoPhaseDigest(digest)
	if err != nil || p.size() == 0 {
		return nil, err
	}

	remoteHas := d.has
	if d.sums != nil {
		differs := d.diff(p.hashes())
		remoteHas = func(h entryHash) bool { return !differs(h) }
	}

	var delta *twoPhaseState[E]
	p.eachHash(func(e withRaw[E], h entryHash) {
		if remoteHas(h) {
			return
		}

		if delta == nil {
			delta = p.emptyLike()
		}

		delta.advance(e, h.value != 0)
	})

	return delta, nil
}
