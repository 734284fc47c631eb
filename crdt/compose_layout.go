package crdt

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// Each method of a Layout applies one method of Lattice to every field, and then to the struct's opaque parts. These are the
// encoded deltas of fields that only another build has (compose_opaque.go). The struct has no field to store them in, so a side table
// holds them by the struct's address. They form a set: a join adds the parts that the receiver lacks.
//
// A build that has the field joins such parts into the field when it decodes them (joinEncoded). If it receives a digest without
// the field, it answers with a snapshot: one opaque part that replaces all parts that the other build has for the field. In an
// encoding, an opaque part that is the only one of its field is written under that field's number. Snapshots, and multiple parts
// of one field, have the number opaqueField.

// Layout turns a struct whose fields are lattices into a lattice. The struct is their product: each field is joined
// independently. The layout lists the fields once and implements every method of Lattice, so each method of the struct is one
// line:
//
//	type Profile struct {
//		Name *crdt.Register[string]
//		Tags *crdt.Set[string]
//	}
//
//	var profile = crdt.NewLayout("Profile",
//		crdt.Field(2, "name", func(p *Profile) **crdt.Register[string] { return &p.Name }, names),
//		crdt.Field(3, "tags", func(p *Profile) **crdt.Set[string] { return &p.Tags }, tags))
//
//	func (p *Profile) Join(d *Profile) *Profile { return profile.Join(p, d) }
//	func (p *Profile) Equal(o *Profile) bool    { return profile.Equal(p, o) }
//	…
//
// Add Effect and Observe, also one line each, and drafts (deltas without a replica id yet) can change the struct. It can then be a
// variable of a cluster: see [Operation]. The tool grainc writes the layout and the methods for a struct marked //crdt:lattice.
//
// A nil field is empty, and so is a nil struct. A mutator changes a field of a state that New or Decode returned. It returns the
// delta of the whole: a struct that is empty except for the field's delta.
//
//	return &Profile{Name: p.Name.Set(now, actor, name)}
//
// If nothing has changed, that struct is empty, which means the same as nil. Use Layout.Delta to return nil instead,
// if callers of the mutator should see at once that nothing has changed.
//
// Another build may have more fields. This build keeps their deltas with the struct, and forwards them, but cannot apply drafts
// that change those fields: see [UnknownField]. Clone copies them, and an assignment of the struct does not.
//
// Fields of the struct that are not in the layout are ignored and not copied. A Layout is safe for concurrent use.
type Layout[S any] struct {
	name      string
	fields    []StructField[S]
	sideTable *sideTable[S] // the opaque parts of each struct
}

// StructField is a field of a Layout. Field creates it. It consists of closures that apply each method of the field's lattice
// type to that field of a struct.
type StructField[S any] struct {
	num          protowire.Number
	name         string
	init         func(s *S)
	join         func(s, delta, novelty *S)
	lessOrEqual  func(s, o *S) bool
	clone        func(s, dest *S)
	isEmpty      func(s *S) bool
	size         func(s *S) int
	hash         func(s *S) uint64
	digest       func(s *S, fine bool) []byte
	since        func(s *S, message string, digest []byte, dest *S) error
	parts        func(s *S, each func() *S)
	text         func(s *S) string
	json         func(s *S) ([]byte, error)
	append       func(b []byte, s *S) []byte
	decode       func(r *reader, dest *S)
	observe      func(s, draft *S, now int64, dest *S)
	effect       func(draft *S, m *Minter, writerState, dest *S) (commit func(), err error) // see Operation for writerState
	admit        func(draft, state *S, a *Admission)
	closeGaps    func(s *S, w *gapWalk, dest *S)
	walkFields   func(s *S, w fieldWalk)
	joinEncoded  func(dest *S, delta []byte) error      // decodes a delta of the field, and joins it
	makeSnapshot func(s *S, theirs opaqueParts) *opaque // answers a build that lacks the field; see compose_opaque.go
}

// Field describes a field of S. num is its number in the encoding: 2 or more, and never used for another field later. name is for
// logs and JSON, addressOf returns the field's address, and codec encodes it.
func Field[S any, L Lattice[L]](num int, name string, addressOf func(*S) *L, codec Codec[L]) StructField[S] {
	n := protowire.Number(num)
	get := func(s *S) (part L) {
		if s == nil {
			return part
		}
		return *addressOf(s)
	}

	return StructField[S]{
		num: n, name: name,
		init:        func(s *S) { *addressOf(s) = emptyPart(codec) },
		join:        func(s, delta, novelty *S) { *addressOf(novelty) = orNil(joinPart(addressOf(s), get(delta))) },
		lessOrEqual: func(s, o *S) bool { return get(s).LessOrEqual(get(o)) },
		clone:       func(s, dest *S) { *addressOf(dest) = get(s).Clone() },
		isEmpty:     func(s *S) bool { return get(s).IsEmpty() },
		size:        func(s *S) int { return get(s).Size() },
		hash:        func(s *S) uint64 { return mixHash(num, get(s).Hash()) },
		digest:      func(s *S, fine bool) []byte { return partDigest(get(s), fine) },
		since: func(s *S, message string, digest []byte, dest *S) error {
			missing, err := partSince(message, num, get(s), digest)
			if err == nil {
				*addressOf(dest) = orNil(missing)
			}
			return err
		},
		parts: func(s *S, newPart func() *S) {
			for _, p := range get(s).Parts() {
				*addressOf(newPart()) = p
			}
		},
		text:   func(s *S) string { return get(s).String() },
		json:   func(s *S) ([]byte, error) { return partJSON(get(s)) },
		append: func(b []byte, s *S) []byte { return appendPart(b, n, get(s), codec) },
		decode: func(r *reader, dest *S) { *addressOf(dest) = decodePart(r, codec) },
		observe: func(s, draft *S, now int64, dest *S) {
			*addressOf(dest) = orNil(Observe(get(s), get(draft), now))
		},
		effect: func(draft *S, m *Minter, writerState, dest *S) (commit func(), err error) {
			stateCopy := *addressOf(writerState)
			*addressOf(dest), err = effectPart(get(draft), m, &stateCopy)
			return func() { *addressOf(writerState) = stateCopy }, err
		},
		admit:      func(draft, state *S, a *Admission) { Admit(get(draft), get(state), a) },
		closeGaps:  func(s *S, w *gapWalk, dest *S) { *addressOf(dest) = closePart(get(s), w) },
		walkFields: func(s *S, w fieldWalk) { walkFields(get(s), w) },
		joinEncoded: func(dest *S, delta []byte) error {
			part, err := codec.Decode(delta)
			if err == nil {
				joinPart(addressOf(dest), part)
			}
			return err
		},
		makeSnapshot: func(s *S, remoteParts opaqueParts) *opaque { return makeSnapshot(n, get(s), codec, remoteParts) },
	}
}

// NewLayout returns the layout of a struct. name is for errors and logs. It panics if the numbers of the fields do
// not ascend from 2 or more, which is a mistake in the program.
func NewLayout[S any](name string, fields ...StructField[S]) *Layout[S] {
	last := protowire.Number(1)
	for _, f := range fields {
		if f.num <= last || f.num >= opaqueField {
			panic(fmt.Sprintf("crdt: layout %s: field %q has number %d after %d: list fields by ascending numbers, from 2 on (1 is the version)",
				name, f.name, f.num, last))
		}
		last = f.num
	}

	return &Layout[S]{name, fields, &sideTable[S]{}}
}

// New returns an empty state whose fields are empty and not nil.
func (l *Layout[S]) New() *S {
	s := new(S)
	for _, f := range l.fields {
		f.init(s)
	}
	return s
}

// Delta returns d, or nil if all its fields are empty.
func (l *Layout[S]) Delta(d *S) *S {
	if l.IsEmpty(d) {
		return nil
	}
	return d
}

// Join implements Lattice.Join: it joins delta into s and returns the novelty, which is what s lacked of the delta.
func (l *Layout[S]) Join(s, delta *S) (novelty *S) {
	if delta == nil || s == delta {
		return nil
	}

	novelty = new(S)
	for _, f := range l.fields {
		f.join(s, delta, novelty)
	}

	newParts := l.sideTable.get(delta).missingFrom(l.sideTable.get(s))
	l.sideTable.add(s, newParts)
	l.sideTable.add(novelty, newParts)

	return l.Delta(novelty)
}

// LessOrEqual implements Lattice.LessOrEqual.
func (l *Layout[S]) LessOrEqual(s, o *S) bool {
	for _, f := range l.fields {
		if !f.lessOrEqual(s, o) {
			return false
		}
	}

	for _, p := range l.sideTable.get(s).missingFrom(l.sideTable.get(o)) {
		// s may be a result of Since, with a snapshot of a field that this build has. Compare the snapshot as a value of that
		// field.
		f := l.field(p.field)
		part := new(S)
		if f == nil || f.joinEncoded(part, p.state) != nil || !f.lessOrEqual(part, o) {
			return false
		}
	}

	return true
}

// field returns the field with the given number, or nil.
func (l *Layout[S]) field(num protowire.Number) *StructField[S] {
	if i := slices.IndexFunc(l.fields, func(f StructField[S]) bool { return f.num == num }); i >= 0 {
		return &l.fields[i]
	}
	return nil
}

// Equal implements Lattice.Equal.
func (l *Layout[S]) Equal(s, o *S) bool { return l.LessOrEqual(s, o) && l.LessOrEqual(o, s) }

// Clone implements Lattice.Clone.
func (l *Layout[S]) Clone(s *S) *S {
	c := new(S)
	for _, f := range l.fields {
		f.clone(s, c)
	}

	l.sideTable.add(c, l.sideTable.get(s))
	return c
}

// IsEmpty implements Lattice.IsEmpty.
func (l *Layout[S]) IsEmpty(s *S) bool {
	for _, f := range l.fields {
		if !f.isEmpty(s) {
			return false
		}
	}

	return len(l.sideTable.get(s)) == 0
}

// Size implements Lattice.Size. It is the sum of the fields' sizes.
func (l *Layout[S]) Size(s *S) (n int) {
	for _, f := range l.fields {
		n += f.size(s)
	}
	return n + len(l.sideTable.get(s))
}

// Hash implements Lattice.Hash.
func (l *Layout[S]) Hash(s *S) (h uint64) {
	for _, f := range l.fields {
		h += f.hash(s)
	}

	if parts := l.sideTable.get(s); parts != nil {
		h += parts.hash()
	}

	return h
}

// Digest implements Lattice.Digest. It contains the digest of each field, under the field's number.
func (l *Layout[S]) Digest(s *S) []byte { return l.digest(s, false) }

// digest implements Digest, or FineDigest if fine is set.
func (l *Layout[S]) digest(s *S, fine bool) []byte {
	b := appendVersion(nil)
	for _, f := range l.fields {
		b = appendBytes(b, f.num, f.digest(s, fine))
	}
	return l.sideTable.get(s).append(b, 2*maxSnapshotBytes) // the digest includes the opaque parts themselves, up to this many bytes
}

// Since implements Lattice.Since. The returned delta is minimal if those of the fields are. Bytes that are not the digest of
// such a struct give a *DecodeError.
func (l *Layout[S]) Since(s *S, digest []byte) (*S, error) {
	message := l.name + "Digest"
	r := reader{message: message, b: digest}
	var remoteParts opaqueParts
	digests := make(map[protowire.Number][]byte, len(l.fields))
	for r.version(); r.next(opaqueField); {
		if r.num != opaqueField {
			digests[r.num] = r.bytes()
		} else if p := r.opaque(); r.err == nil {
			p.state = slices.Clone(p.state)
			remoteParts = remoteParts.with(p.id(), p)
		}
	}

	if len(digests) == 0 && len(l.fields) > 0 {
		r.fail("it has no field")
	}

	if err := r.finish(); err != nil {
		return nil, err
	}

	out := new(S)
	for _, f := range l.fields {
		if d, known := digests[f.num]; known {
			if err := f.since(s, message, d, out); err != nil {
				return nil, err
			}
		} else if p := f.makeSnapshot(s, remoteParts.ofField(f.num)); p != nil { // the digest's build lacks the field
			l.sideTable.add(out, opaqueParts{p.id(): p})
		}
	}

	l.sideTable.add(out, l.sideTable.get(s).missingFrom(remoteParts))
	return l.Delta(out), nil
}

// Parts implements Lattice.Parts. For each result of a field's Parts, it returns a struct in which the other fields are empty.
func (l *Layout[S]) Parts(s *S) []*S {
	var parts []*S
	for _, f := range l.fields {
		f.parts(s, func() *S {
			p := new(S)
			parts = append(parts, p)
			return p
		})
	}

	for id, part := range l.sideTable.get(s) {
		parts = append(parts, new(S))
		l.sideTable.add(parts[len(parts)-1], opaqueParts{id: part})
	}

	return parts
}

// String implements Lattice.String.
func (l *Layout[S]) String(s *S) string {
	texts := make([]string, len(l.fields))
	for i, f := range l.fields {
		texts[i] = f.name + ": " + f.text(s)
	}
	return l.name + "{" + strings.Join(texts, ", ") + "}"
}

// JSON implements MarshalJSON. It writes an object with all fields, under their names in the layout. In generated code, these are
// the names of the Go fields; json tags are ignored. A field whose type has no MarshalJSON is written as its String. The JSON is
// for display only, and cannot be decoded.
func (l *Layout[S]) JSON(s *S) ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')

	for i, f := range l.fields {
		if i > 0 {
			b.WriteByte(',')
		}

		name, err := json.Marshal(f.name)
		if err != nil {
			return nil, err
		}

		value, err := f.json(s)
		if err != nil {
			return nil, fmt.Errorf("crdt: JSON of %s.%s: %w", l.name, f.name, err)
		}

		b.Write(name)
		b.WriteByte(':')
		b.Write(value)
	}

	b.WriteByte('}')
	return b.Bytes(), nil
}

// Append appends the canonical encoding: the version as field 1, and the fields that are not empty.
func (l *Layout[S]) Append(b []byte, s *S) []byte {
	b = appendVersion(b)
	soleParts, rest := l.sideTable.get(s).split()
	for _, f := range l.fields {
		for ; len(soleParts) > 0 && soleParts[0].field < f.num; soleParts = soleParts[1:] {
			b = appendBytes(b, soleParts[0].field, soleParts[0].state)
		}
		b = f.append(b, s)
	}

	for _, p := range soleParts {
		b = appendBytes(b, p.field, p.state)
	}

	return rest.append(b, -1) // -1: no limit
}

// EncodedSize returns the length of the encoding in bytes. It runs the encoder.
func (l *Layout[S]) EncodedSize(s *S) int { return len(l.Append(nil, s)) }

// Decode decodes a state from all of b. Invalid input returns a *DecodeError.
func (l *Layout[S]) Decode(b []byte) (*S, error) {
	meter.Take(b, len(l.fields), valueBytes) // counts the allocations against the memory limit for untrusted input
	s := l.New()
	r := reader{message: l.name, b: b}
	r.version()
	rest := l.fields
	var parts opaqueParts
	for r.next(opaqueField) {
		for len(rest) > 0 && rest[0].num < r.num {
			rest = rest[1:]
		}

		if len(rest) > 0 && rest[0].num == r.num {
			rest[0].decode(&r, s)
		} else if p := l.readOpaque(&r, s); p != nil {
			parts = parts.with(p.id(), p)
		}
	}

	if err := r.finish(); err != nil {
		return nil, err
	}

	l.sideTable.add(s, parts)
	return s, nil
}

// readOpaque reads a field that is not in the layout. It returns the opaque part to store, or nil if it could join the part into
// s.
func (l *Layout[S]) readOpaque(r *reader, s *S) *opaque {
	meter.Take(r.b, 3, valueBytes)
	if r.num != opaqueField {
		p := &opaque{field: r.num, state: slices.Clone(r.bytes())}
		if len(p.state) == 0 || r.num > opaqueField {
			r.fail("field %d is no part of a struct", r.num)
		}
		return p
	}

	p := r.opaque()
	f := l.field(p.field)
	if f == nil || r.err != nil {
		p.state = slices.Clone(p.state)
		return p
	}

	if err := f.joinEncoded(s, p.state); err != nil {
		r.failWith(err, fmt.Sprintf("a part of field %d", p.field))
	}

	return nil
}
