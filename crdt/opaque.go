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

// Another build may give a struct a field that this build lacks. This build cannot join the deltas of that field. So it
// keeps each as an opaque part, and passes them on. A build that has the field joins them when it decodes them.
//
// Parts would pile up, and the two builds would never have the same hash. Repair (Layout.Since) ends both:
//
//  - The build that lacks the field puts its parts into its digest.
//  - The build that has the field joins them with its own state of the field, and answers with the result: a summary.
//  - The first build drops the parts that the summary covers. The summary also brings the field's hash. So while it is
//    the field's only part, both builds have the same hash.
//
// Silos list the fields of such structs in the membership, and the ledger takes a change of one only when all silos have it.

const (
	// opaqueField is the number under which states and digests have their opaque parts.
	opaqueField = protowire.MaxValidNumber
	// maxSummary is the size of the largest summary. A digest has up to twice as many bytes of parts.
	maxSummary = 1 << 20
)

// opaque is a delta of a field. It is never changed.
type opaque struct {
	field   protowire.Number
	state   []byte
	summary bool
	hash    uint64   // of a summary: the Hash of its state
	covers  []uint64 // of a summary: the ids of other parts that its state contains, sorted
}

func (p *opaque) id() uint64 { return xxh3.HashSeed(p.state, uint64(p.field)) }

// opaques is parts by their ids.
type opaques map[uint64]*opaque

// lacks says whether adding a part would change anything. If all has the same bytes, that is so if p makes them a summary,
// or covers parts that are still there. Otherwise it is so unless a summary covers p.
func (all opaques) lacks(id uint64, p *opaque) bool {
	if held := all[id]; held != nil {
		return p.summary && !held.summary || slices.ContainsFunc(p.covers, func(id uint64) bool { return all[id] != nil })
	}

	for _, held := range all {
		if _, covered := slices.BinarySearch(held.covers, id); covered {
			return false
		}
	}

	return true
}

// beyond returns the parts that another replica lacks, or nil.
func (all opaques) beyond(theirs opaques) (more opaques) {
	for id, p := range all {
		if theirs.lacks(id, p) {
			more = more.with(id, p)
		}
	}

	return more
}

// with puts a part in place of those that it covers.
func (all opaques) with(id uint64, p *opaque) opaques {
	if all == nil {
		all = opaques{}
	}

	for _, covered := range p.covers {
		delete(all, covered)
	}

	all[id] = p
	return all
}

// of returns the parts of one field.
func (all opaques) of(field protowire.Number) opaques {
	some := maps.Clone(all)
	maps.DeleteFunc(some, func(_ uint64, p *opaque) bool { return p.field != field })
	return some
}

// counts returns how many parts each field has.
func (all opaques) counts() map[protowire.Number]int {
	parts := map[protowire.Number]int{}
	for _, p := range all {
		parts[p.field]++
	}
	return parts
}

// split divides the parts for encoding. alone has each part that is the only one of its field and no summary, sorted by
// field. Such a part is encoded under the field's own number, as its writer did. rest has the others.
func (all opaques) split() (alone []*opaque, rest opaques) {
	if len(all) == 0 {
		return nil, nil
	}

	parts := all.counts()
	rest = opaques{}
	for id, p := range all {
		if !p.summary && parts[p.field] == 1 {
			alone = append(alone, p)
		} else {
			rest[id] = p
		}
	}

	order.By(alone, func(a, b *opaque) int { return cmp.Compare(a.field, b.field) })
	return alone, rest
}

// hash is what the parts add to the hash of their struct. A summary that is alone adds what its field adds in a build that
// has the field. Any other part adds its id.
func (all opaques) hash() (sum uint64) {
	parts := all.counts()
	for id, p := range all {
		if p.summary && parts[p.field] == 1 {
			id = mixHash(int(p.field), p.hash)
		}
		sum += id
	}

	return sum
}

// append appends the parts, message OpaquePart of crdt.proto, the largest first. If room is not negative, it leaves out what
// is too large for a summary or for that many bytes.
func (all opaques) append(b []byte, room int) []byte {
	if len(all) == 0 {
		return b
	}

	ids := slices.Collect(maps.Keys(all))
	order.By(ids, func(x, y uint64) int {
		return cmp.Or(cmp.Compare(len(all[y].state), len(all[x].state)), cmp.Compare(x, y))
	})

	for _, id := range ids {
		p := all[id]
		if size := len(p.state) + 8*len(p.covers) + 32; room >= 0 {
			if size > room || len(p.state) > maxSummary {
				continue
			}
			room -= size
		}

		b = appendNested(b, opaqueField, func(b []byte) []byte {
			b = appendBytes(appendUint(b, 1, uint64(p.field)), 2, p.state)
			if p.summary {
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
			p.summary, p.hash = true, in.fixed64()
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

// summarise runs in a build that has the field, whose state is mine. theirs is the opaque parts of that field in a build
// that lacks it. summarise joins them all into one summary, which replaces theirs. It returns nil if mine is empty, the
// other build has that summary already, or it would exceed maxSummary.
func summarise[L Lattice[L]](field protowire.Number, mine L, codec Codec[L], theirs opaques) *opaque {
	if mine.IsEmpty() {
		return nil
	}

	for _, p := range theirs {
		if len(theirs) == 1 && p.summary && p.hash == mine.Hash() {
			return nil
		}
	}

	sum := mine.Clone()
	p := &opaque{field: field, summary: true}
	for id, part := range theirs {
		if delta, err := codec.Decode(part.state); err == nil {
			sum.Join(delta)
			p.covers = append(p.covers, id)
		}
	}

	p.state, p.hash = codec.Append(nil, sum), sum.Hash()
	id := p.id()
	p.covers = slices.DeleteFunc(p.covers, func(other uint64) bool { return other == id })
	slices.Sort(p.covers)

	if len(p.state) > maxSummary || !theirs.lacks(id, p) {
		return nil
	}

	return p
}

// sideTable holds the opaque parts of structs of type S, because an application's struct has no field for them. It finds
// them by the struct's address. An entry is removed after its struct has been garbage collected.
type sideTable[S any] struct {
	used    atomic.Bool // until then a lookup costs nothing
	entries sync.Map    // *sideEntry[S] by the struct's address
}

// sideEntry has the parts of one struct. The weak pointer tells that struct from a later one at the same address.
type sideEntry[S any] struct {
	of    weak.Pointer[S]
	parts opaques
}

func (a *sideTable[S]) entry(s *S) *sideEntry[S] {
	if s == nil || !a.used.Load() {
		return nil
	}
	if e, ok := a.entries.Load(reflect.ValueOf(s).Pointer()); ok && e.(*sideEntry[S]).of.Value() == s {
		return e.(*sideEntry[S])
	}

	return nil
}

// get returns the parts of a struct, which may be nil.
func (a *sideTable[S]) get(s *S) opaques {
	if e := a.entry(s); e != nil {
		return e.parts
	}
	return nil
}

// add gives a struct more parts.
func (a *sideTable[S]) add(s *S, parts opaques) {
	if len(parts) == 0 {
		return
	}

	e := a.entry(s)
	if e == nil {
		e = &sideEntry[S]{of: weak.Make(s)}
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
