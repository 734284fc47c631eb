package variable

import (
	"iter"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// During an upgrade, builds may know different fields of an element's struct. The engines of sets and maps use this file to find
// out which stored elements a caller of another build means.
//
// A build shows elements as one if they differ only in fields that it lacks. Its Remove and Contains must mean all of them, also
// at a replica of another build. So they carry the caller's mask, which lists the fields that its build knows. The element's
// bytes alone would not tell. A Remove of {tax} by a build that lacks the second field must remove {tax 31}. The same bytes from
// a build that has the field must not.
//
// A mask is a message with the numbers of those fields. A nested struct has its own mask as the value. Any other field has a
// number that grows with the width of its integers. The field maskField says that the struct keeps its other fields too.

const (
	maskField = protowire.MaxValidNumber
	// maskGap is after how many unused numbers the search for fields ends, and maskDepth how deep it goes.
	maskGap, maskDepth = 128, 8
	// maxMask bounds the mask of a question, in bytes. That is thousands of fields.
	maxMask = 16 << 10
)

// probeMask returns this build's mask for the struct at a path of field numbers, or nil if no struct is there. The codec has
// no list of its fields. So probeMask decodes a small message for each field number: if the result is the zero value, the
// field is unknown.
func probeMask(decode func([]byte) (any, error), path []protowire.Number) (mask []byte) {
	// try decodes an element that has only this field, at path. ignored says that the result is the zero value.
	try := func(field []byte) (decodes, ignored bool) {
		for _, n := range slices.Backward(path) {
			field = wire.AppendBytes(nil, n, field)
		}
		e, err := decode(field)
		return err == nil, err == nil && (e == nil || reflect.ValueOf(e).IsZero())
	}

	// No struct has the field other. drops is false for a struct that keeps unknown fields, in a grains.Unknown.
	other := wire.AppendUint(nil, maskField, uint64(1))
	decodes, drops := try(other)
	if !decodes {
		return nil
	}

	for n, last := protowire.Number(1), protowire.Number(0); n <= last+maskGap; n++ {
		if _, unknown := try(wire.AppendUint(nil, n, uint64(1))); unknown {
			continue
		}

		// width is 1, and one more for each of 8, 16, 32 and 64 bits that the field takes.
		width := uint64(1)
		for bits := 8; bits <= 64; bits *= 2 {
			if fits, _ := try(wire.AppendUint(nil, n, ^uint64(0)>>(64-bits))); fits {
				width++
			}
		}

		// A known field that takes a message with an unknown field, and stays zero, is a nested struct.
		if _, nested := try(wire.AppendBytes(nil, n, other)); nested && len(path) < maskDepth {
			mask = wire.AppendText(protowire.AppendTag(mask, n, protowire.BytesType), probeMask(decode, append(path, n)))
			last = n
		} else if drops || width < 5 { // a struct that keeps unknown fields takes 64 bits under any number
			mask = wire.AppendUint(mask, n, width)
			last = n
		}
	}

	if !drops {
		mask = append(mask, other...)
	}

	return mask
}

// fieldMask is a decoded mask. It maps each known field to the mask of its struct, or to nil if the field is no struct.
type fieldMask map[protowire.Number]fieldMask

func decodeMask(mask []byte, depth int) fieldMask {
	known := fieldMask{}
	_ = wire.EachField(mask, func(f wire.Field) error { // a broken mask ends early
		known[f.Number] = nil
		if inner, err := f.Bytes(); err == nil && depth < maskDepth {
			known[f.Number] = decodeMask(inner, depth+1)
		}
		return nil
	})

	return known
}

// project returns the fields of an encoding that the mask has, by their numbers. Bytes that are no message stay as they are.
func (known fieldMask) project(encoded []byte) []byte {
	out := make([]byte, 0, len(encoded))
	last := protowire.Number(0)
	ordered := true
	for rest := encoded; len(rest) > 0; {
		number, typ, size := protowire.ConsumeField(rest)
		if size < 0 {
			return encoded
		}

		b := rest[:size]
		rest = rest[size:]

		switch {
		case known[number] != nil && typ == protowire.BytesType:
			_, _, tag := protowire.ConsumeTag(b)
			value, _ := protowire.ConsumeBytes(b[tag:])
			out = wire.AppendBytes(out, number, known[number].project(value))
		case has(known, number) || has(known, maskField):
			out = append(out, b...)
		default:
			continue
		}

		last, ordered = number, ordered && number >= last
	}

	if ordered {
		return out
	}

	return sortedFields(out)
}

// sortedFields returns a message with its fields in the order of their numbers.
func sortedFields(b []byte) []byte {
	sortKeys := make([]uint64, 0, len(b)/2) // the number of each, and its offset
	for at := 0; at < len(b); {
		number, _, size := protowire.ConsumeField(b[at:])
		sortKeys = append(sortKeys, uint64(number)<<32|uint64(at))
		at = at + size
	}

	slices.Sort(sortKeys)
	out := make([]byte, 0, len(b))
	for _, sortKey := range sortKeys {
		field := b[uint32(sortKey):]
		_, _, size := protowire.ConsumeField(field)
		out = append(out, field[:size]...)
	}

	return out
}

// differs says whether the caller with that mask knows other fields or widths than this build. Earlier releases send no
// mask, and count as not differing.
func (s *elementType) differs(mask string) bool { return !s.scalar && mask != "" && mask != s.mask() }

// among returns the arguments for a state's method Encoded, so that its result has all that a caller means by some
// encodings. If the caller's mask differs, that is nil, which selects the whole state.
func (s *elementType) among(mask string, encodings []string) []string {
	if s.differs(mask) {
		return nil
	}
	return encodings
}

// meant returns a function that maps each of the caller's encodings in wanted to the held encodings that the caller cannot
// tell from it.
func (s *elementType) meant(mask string, held iter.Seq[string], wanted []string) func(string) []string {
	var theirs fieldMask
	if s.differs(mask) {
		theirs = decodeMask([]byte(mask), 0)
	}

	// name is equal for elements that the caller cannot tell apart.
	name := func(encoded string) string {
		if theirs != nil {
			return string(theirs.project([]byte(encoded)))
		}
		if e, err := s.codec.Decode([]byte(encoded)); err == nil {
			return string(e)
		}

		return encoded
	}

	found := make(map[string][]string, len(wanted))
	for _, b := range wanted {
		found[name(b)] = nil
	}

	for b := range held {
		if n := name(b); has(found, n) {
			found[n] = append(found[n], b)
		}
	}

	return func(b string) []string { return found[name(b)] }
}

// eachOnce wraps a function that meant has returned, so that it returns each set of encodings only once. That bounds the
// work: a caller may repeat an element many times, and mean the whole state by it.
func eachOnce(meant func(string) []string) func(string) []string {
	told := map[string]bool{}
	return func(b string) []string {
		all := meant(b)
		if len(all) == 0 || told[all[0]] {
			return nil
		}

		told[all[0]] = true
		return all
	}
}

// widened returns the encodings to remove, and after them all others that the caller means by them.
func (s *elementType) widened(mask string, held iter.Seq[string], removes []string) []string {
	if len(removes) == 0 || allAmong(held, removes) { // as a rule there are no others
		return removes
	}

	all := slices.Clone(removes)
	meant := eachOnce(s.meant(mask, held, removes))
	for _, b := range removes {
		for _, other := range meant(b) {
			if other != b {
				all = append(all, other)
			}
		}
	}

	return all
}

// allAmong says whether a list has all that is held.
func allAmong(held iter.Seq[string], list []string) bool {
	var index map[string]bool // nil for a short list
	if len(list) > 8 {
		index = make(map[string]bool, len(list))
		for _, b := range list {
			index[b] = true
		}
	}

	for b := range held {
		if !index[b] && (index != nil || !slices.Contains(list, b)) {
			return false
		}
	}

	return true
}

// An operation has no field for the mask, because earlier releases refuse unknown fields of operations. It repeats its first
// removed element at the end instead, with the mask as field 536870911 (maskField) of the element. Earlier releases skip
// that field.

// mark returns the element that carries this build's mask; false if none is needed.
func (s *elementType) mark(first string) (string, bool) {
	if s.scalar || s.mask() == "" {
		return "", false
	}
	return string(wire.AppendString([]byte(first), maskField, s.mask())), true
}

// Mark is mark for package cluster/internal/front, which encodes operations itself.
func (l *setLattice) Mark(first string) (string, bool)   { return l.elemType.mark(first) }
func (l *rwSetLattice) Mark(first string) (string, bool) { return l.elemType.mark(first) }
func (l *mapLattice) Mark(first string) (string, bool)   { return l.elemType.mark(first) }

// marked returns the list of removals for an operation: the elements, followed by the one that carries the mask if that is
// needed.
func (s *elementType) marked(removes []encoding) []string {
	all := asWritten(removes)
	if len(all) > 0 {
		if mark, ok := s.mark(all[0]); ok {
			all = append(all, mark)
		}
	}

	return all
}

// asWritten returns the bytes that this build writes for some elements.
func asWritten(elements []encoding) []string {
	all := make([]string, len(elements), len(elements)+1)
	for i, e := range elements {
		all[i] = string(e)
	}
	return all
}

// unmarked reverses marked.
func unmarked(removes []string) (rest []string, mask string) {
	if len(removes) < 2 {
		return removes, ""
	}

	last := len(removes) - 1
	field, ok := strings.CutPrefix(removes[last], removes[0]+string(protowire.AppendTag(nil, maskField, protowire.BytesType)))
	if value, n := protowire.ConsumeBytes([]byte(field)); ok && n == len(field) {
		return removes[:last], string(value)
	}

	return removes, ""
}
