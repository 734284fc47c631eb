package crdt

import (
	"cmp"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/zeebo/xxh3"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
)

// Another build may give a struct a field that this build lacks. This build cannot join the deltas of that field. So it stores
// each delta as an opaque part, and forwards the parts. A build that has the field joins them when it decodes them.
//
// Without repair, the parts would accumulate, and the two builds would never have the same hash. Repair (Layout.Since) solves
// both problems:
//
//   - The build that lacks the field puts its parts into its digest.
//   - The build that has the field joins them with its own state of the field, and answers with the result: a snapshot.
//   - The first build drops the parts that the snapshot covers. The snapshot also carries the field's hash. So while it is the
//     field's only part, both builds have the same hash.
//
// Silos list the fields of such structs in the membership, and the ledger accepts a change to a field only when all silos have
// that field.

const (
	// opaqueField is the field number under which states and digests encode their opaque parts.
	opaqueField = protowire.MaxValidNumber
	// maxSnapshotBytes is the maximum size of a snapshot in bytes. A digest has up to twice as many bytes of parts.
	maxSnapshotBytes = 1 << 20
)

// opaque is an encoded delta of a field that this build lacks. It is immutable.
type opaque struct {
	field      protowire.Number
	state      []byte
	isSnapshot bool
	hash       uint64   // only in a snapshot: the Hash of its state
	covers     []uint64 // only in a snapshot: the sorted ids of the other parts that its state contains
}

func (p *opaque) id() uint64 { return xxh3.HashSeed(p.state, uint64(p.field)) }

// opaqueParts is a set of parts, keyed by their ids.
type opaqueParts map[uint64]*opaque

// lacks reports whether adding the part p would change anything. If the set has a part with the same bytes, this is the case if p
// turns it into a snapshot, or covers parts that are still present. Otherwise it is the case unless a snapshot covers p.
func (parts opaqueParts) lacks(id uint64, p *opaque) bool {
	if existing := parts[id]; existing != nil {
		return p.isSnapshot && !existing.isSnapshot || slices.ContainsFunc(p.covers, func(id uint64) bool { return parts[id] != nil })
	}

	for _, existing := range parts {
		if _, covered := slices.BinarySearch(existing.covers, id); covered {
			return false
		}
	}

	return true
}

// missingFrom returns the parts that other lacks, or nil.
func (parts opaqueParts) missingFrom(other opaqueParts) (missing opaqueParts) {
	for id, p := range parts {
		if other.lacks(id, p) {
			missing = missing.with(id, p)
		}
	}

	return missing
}

// with adds a part, removes the parts that it covers, and returns the set, which it allocates if it is nil.
func (parts opaqueParts) with(id uint64, p *opaque) opaqueParts {
	if parts == nil {
		parts = opaqueParts{}
	}

	for _, covered := range p.covers {
		delete(parts, covered)
	}

	parts[id] = p
	return parts
}

// ofField returns the parts of one field.
func (parts opaqueParts) ofField(field protowire.Number) opaqueParts {
	result := maps.Clone(parts)
	maps.DeleteFunc(result, func(_ uint64, p *opaque) bool { return p.field != field })
	return result
}

// counts returns how many parts each field has.
func (parts opaqueParts) counts() map[protowire.Number]int {
	counts := map[protowire.Number]int{}
	for _, p := range parts {
		counts[p.field]++
	}
	return counts
}

// split divides the parts for encoding. sole has each part that is the only one of its field and is not a snapshot, sorted by
// field. Such a part is encoded under the field's own number, as its writer encoded it. rest has the other parts.
func (parts opaqueParts) split() (sole []*opaque, rest opaqueParts) {
	if len(parts) == 0 {
		return nil, nil
	}

	counts := parts.counts()
	rest = opaqueParts{}
	for id, p := range parts {
		if !p.isSnapshot && counts[p.field] == 1 {
			sole = append(sole, p)
		} else {
			rest[id] = p
		}
	}

	order.By(sole, func(a, b *opaque) int { return cmp.Compare(a.field, b.field) })
	return sole, rest
}

// hash returns the contribution of the parts to the hash of their struct. A snapshot that is its field's only part contributes
// what the field contributes in a build that has the field. Any other part contributes its id.
func (parts opaqueParts) hash() (sum uint64) {
	counts := parts.counts()
	for id, p := range parts {
		if p.isSnapshot && counts[p.field] == 1 {
			id = mixHash(int(p.field), p.hash)
		}
		sum += id
	}

	return sum
}

// append appends the parts, largest first, each as a message OpaquePart of crdt.proto. If budget is not negative, it omits the
// parts that are too large for a snapshot, or that do not fit into budget bytes.
func (parts opaqueParts) append(b []byte, budget int) []byte {
	if len(parts) == 0 {
		return b
	}

	ids := slices.Collect(maps.Keys(parts))
	order.By(ids, func(x, y uint64) int {
		return cmp.Or(cmp.Compare(len(parts[y].state), len(parts[x].state)), cmp.Compare(x, y))
	})

	for _, id := range ids {
		p := parts[id]
		if size := len(p.state) + 8*len(p.covers) + 32; budget >= 0 {
			if size > budget || len(p.state) > maxSnapshotBytes {
				continue
			}
			budget -= size
		}

		b = appendNested(b, opaqueField, func(b []byte) []byte {
			b = appendBytes(appendUint(b, 1, uint64(p.field)), 2, p.state)
			if p.isSnapshot {
				b = appendFixed64(b, 3, p.hash)
			}
			if len(p.covers) > 0 {
				b = appendWords(b, 4, p.covers)
			}

			return b
		})
	}

	return b
}

// opaque reads one part. Its state aliases the input.
func (r *reader) opaque() *opaque {
	p := &opaque{}
	in := reader{message: "OpaquePart", b: r.bytes()}
	for in.next() {
		switch in.num {
		case 1:
			p.field = protowire.Number(min(in.uint(), uint64(opaqueField)))
		case 2:
			p.state = in.bytes()
		case 3:
			p.isSnapshot, p.hash = true, in.fixed64()
		case 4:
			p.covers = in.words()
		}
	}

	if p.field < 2 || p.field == opaqueField || len(p.state) == 0 || !slices.IsSorted(p.covers) || slices.Contains(p.covers, p.id()) {
		in.fail("it is no part of a field")
	}

	r.inner(&in)
	return p
}

// makeSnapshot runs in a build that has the field, whose state is localState. remoteParts has the opaque parts of that field in a
// build that lacks it. makeSnapshot joins them all into one snapshot, which replaces remoteParts. It returns nil if localState is
// empty, the other build has that snapshot already, or it would exceed maxSnapshotBytes.
func makeSnapshot[L Lattice[L]](field protowire.Number, localState L, codec Codec[L], remoteParts opaqueParts) *opaque {
	if localState.IsEmpty() {
		return nil
	}

	for _, p := range remoteParts {
		if len(remoteParts) == 1 && p.isSnapshot && p.hash == localState.Hash() {
			return nil
		}
	}

	joined := localState.Clone()
	p := &opaque{field: field, isSnapshot: true}
	for id, part := range remoteParts {
		if delta, err := codec.Decode(part.state); err == nil {
			joined.Join(delta)
			p.covers = append(p.covers, id)
		}
	}

	p.state, p.hash = codec.Append(nil, joined), joined.Hash()
	id := p.id()
	p.covers = slices.DeleteFunc(p.covers, func(other uint64) bool { return other == id })
	slices.Sort(p.covers)

	if len(p.state) > maxSnapshotBytes || !remoteParts.lacks(id, p) {
		return nil
	}

	return p
}

// sideTable holds the opaque parts of structs of type S, because an application's struct has no field for them. It finds
// them by the struct's address. An entry is removed after its struct has been garbage collected.
type sideTable[S any] struct {
	used    atomic.Bool // set when the first entry is added; until then, lookups skip the map
	entries sync.Map    // *sideEntry[S] by the struct's address
}

// sideEntry has the parts of one struct. The weak pointer distinguishes that struct from a later one at the same address.
type sideEntry[S any] struct {
	owner weak.Pointer[S]
	parts opaqueParts
}

func (a *sideTable[S]) entry(s *S) *sideEntry[S] {
	if s == nil || !a.used.Load() {
		return nil
	}
	if e, ok := a.entries.Load(reflect.ValueOf(s).Pointer()); ok && e.(*sideEntry[S]).owner.Value() == s {
		return e.(*sideEntry[S])
	}

	return nil
}

// get returns the parts of a struct, which may be nil.
func (a *sideTable[S]) get(s *S) opaqueParts {
	if e := a.entry(s); e != nil {
		return e.parts
	}
	return nil
}

// add gives a struct more parts.
func (a *sideTable[S]) add(s *S, parts opaqueParts) {
	if len(parts) == 0 {
		return
	}

	e := a.entry(s)
	if e == nil {
		e = &sideEntry[S]{owner: weak.Make(s)}
		address := reflect.ValueOf(s).Pointer()
		a.used.Store(true)
		a.entries.Store(address, e)
		runtime.AddCleanup(s, func(address uintptr) { a.entries.CompareAndDelete(address, e) }, address)
	}

	for id, p := range parts {
		if e.parts.lacks(id, p) {
			e.parts = e.parts.with(id, p)
		}
	}
}
