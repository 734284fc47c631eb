package check

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"go/types"
	"slices"
	"strings"
)

// This file computes the fingerprint of a grain interface: a hash of its key, of its methods, and of how their arguments and
// results are encoded. Model.Number calls it once all methods and fields have their numbers from the lock file. The first
// fingerprint of an interface is kept in the lock file as its lineage, and builds with different lineages reject each other's
// calls.

// hashRounds is the number of nesting levels of a type that a fingerprint covers. A deeper type is assumed to be recursive, so
// that its further levels repeat.
const hashRounds = 128

// shapeHashes hashes types by how they are encoded: by their Class (such as Int or Slice) and, in structs, by the numbers of
// fields. The names of Go types and fields are not part of it, since they are not encoded. Each round of hashShapes looks one
// level deeper, so that recursive types need no other treatment.
type shapeHashes struct {
	types []*Type
	index map[*Type]int
	hash  []uint64
}

// hashShapes hashes the root types and all types that they contain.
func (ts *Types) hashShapes(roots []*Type) *shapeHashes {
	s := &shapeHashes{index: map[*Type]int{}}
	for _, t := range roots {
		s.add(t)
	}

	s.hash = make([]uint64, len(s.types))
	next := make([]uint64, len(s.types))
	for range hashRounds {
		for n, t := range s.types {
			next[n] = s.nextHash(t)
		}
		s.hash, next = next, s.hash
	}

	return s
}

func (s *shapeHashes) add(t *Type) {
	if _, known := s.index[t]; known {
		return
	}

	s.index[t] = len(s.types)
	s.types = append(s.types, t)

	for _, part := range parts(t) {
		s.add(part)
	}
}

// hashOf returns the hash of t after the rounds that have run so far.
func (s *shapeHashes) hashOf(t *Type) uint64 { return s.hash[s.index[t]] }

// nextHash returns the hash of t for the next round, from the current hashes of its parts.
func (s *shapeHashes) nextHash(t *Type) uint64 {
	var b []byte
	b = binary.AppendUvarint(b, uint64(t.Class))
	b = binary.AppendVarint(b, t.Len)
	switch t.Class {
	case Proto:
		b = append(b, types.TypeString(t.Go, nil)...)
	case Ref:
		b = append(b, keyShape(t.Ref)...)
	}

	for _, part := range []*Type{t.Key, t.Elem} {
		if part != nil {
			b = binary.BigEndian.AppendUint64(b, s.hashOf(part))
		}
	}

	fields := slices.Clone(t.Fields)
	slices.SortFunc(fields, func(a, b *Field) int { return int(a.Number) - int(b.Number) })

	for _, f := range fields {
		b = binary.AppendUvarint(b, uint64(f.Number))
		b = binary.BigEndian.AppendUint64(b, s.hashOf(f.Type))
	}

	return hash64(b)
}

func hash64(b []byte) uint64 {
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}

// fingerprint hashes an interface whose methods and types have their numbers: the methods by number, with their names, their
// traits (such as ReadOnly) and the encodings of their parameters and results, and the text form of the key.
func (m *Model) fingerprint(i *Interface) uint64 {
	var roots []*Type
	for _, method := range i.Methods {
		roots = append(roots, method.types()...)
	}

	s := m.Types.hashShapes(roots)
	methods := slices.Clone(i.Methods)
	slices.SortFunc(methods, func(a, b *Method) int { return int(a.Number) - int(b.Number) })
	var b strings.Builder
	fmt.Fprintf(&b, "key %s\n", keyShape(i.Key))

	for _, method := range methods {
		fmt.Fprintf(&b, "%d %s %v", method.Number, method.Name, method.Traits.Names())
		if method.Ordered {
			b.WriteString(" ordered")
		}

		for _, p := range method.Params {
			fmt.Fprintf(&b, " %016x", s.hashOf(p.Type))
		}

		if method.Result != nil {
			fmt.Fprintf(&b, " returns %016x", s.hashOf(method.Result))
		}

		b.WriteByte('\n')
	}

	return hash64([]byte(b.String()))
}

// types returns the types of a method's arguments and result.
func (m *Method) types() []*Type {
	var all []*Type
	for _, p := range m.Params {
		all = append(all, p.Type)
	}

	if m.Result != nil {
		all = append(all, m.Result)
	}

	return all
}

// keyShape describes the text form of a key, whatever its Go type is called: "string", "int64", "bytes", or "(string int64)"
// for a struct.
func keyShape(t types.Type) string {
	switch u := t.Underlying().(type) {
	case *types.Array:
		return "bytes"
	case *types.Struct:
		var all []string
		for f := range u.Fields() {
			all = append(all, keyShape(f.Type()))
		}
		return "(" + strings.Join(all, " ") + ")"
	}

	return t.Underlying().String()
}
