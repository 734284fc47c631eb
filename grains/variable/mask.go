package variable

import (
	"iter"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// During an upgrade, builds may know different fields of an element's struct. The implementations of sets and maps use this file
// to find the stored elements that match an element from a caller with another build.
//
// A build shows elements as one if they differ only in fields that it lacks. Its Remove and Contains must apply to all of them,
// even at a replica of another build. So these calls carry the caller's mask, which lists the fields that its build knows. The
// element's bytes alone would be ambiguous. Suppose that a set stores the two-field element {"tax", 31}. A Remove of {"tax"} by a
// build that lacks the second field must remove it. The same bytes from a build that has the field must not.
//
// A mask is a protobuf message with the numbers of the known fields. The value of a nested struct is its own mask. The value of
// any other field is a number that grows with the width of its integers. If the field maskField is present, the struct also keeps
// unknown fields.

const (
	maskField = protowire.MaxValidNumber
	// The search for fields ends after maxFieldGap consecutive unused numbers, and descends at most maxMaskDepth levels.
	maxFieldGap, maxMaskDepth = 128, 8
	// maxMask limits the size of the mask in a partial read (partial_read.go), in bytes. That allows thousands of fields.
	maxMask = 16 << 10
)

// probeMask returns this build's mask for the struct at a path of field numbers, or nil if no struct is there. The codec has
// no list of its fields. So probeMask decodes a small message for each field number: if the result is the zero value, the
// field is unknown.
func probeMask(decode func([]byte) (any, error), path []protowire.Number) (mask []byte) {
	// tryField decodes an element that has only this field, at path. ignored reports whether the result is the zero value.
	tryField := func(field []byte) (decodes, ignored bool) {
		for _, n := range slices.Backward(path) {
			field = wire.AppendBytes(nil, n, field)
		}
		e, err := decode(field)
		return err == nil, err == nil && (e == nil || reflect.ValueOf(e).IsZero())
	}

	// No struct declares unknownField. dropsUnknown is false for a struct that keeps unknown fields, in a grains.Unknown.
	unknownField := wire.AppendUint(nil, maskField, uint64(1))
	decodes, dropsUnknown := tryField(unknownField)
	if !decodes {
		return nil
	}

	for n, last := protowire.Number(1), protowire.Number(0); n <= last+maxFieldGap; n++ {
		if _, unknown := tryField(wire.AppendUint(nil, n, uint64(1))); unknown {
			continue
		}

		// width is 1, plus 1 for each of the sizes 8, 16, 32 and 64 bits that the field accepts.
		width := uint64(1)
		for bits := 8; bits <= 64; bits *= 2 {
			if fits, _ := tryField(wire.AppendUint(nil, n, ^uint64(0)>>(64-bits))); fits {
				width++
			}
		}

		// A known field that accepts a message with an unknown field, and stays zero, is a nested struct.
		if _, nested := tryField(wire.AppendBytes(nil, n, unknownField)); nested && len(path) < maxMaskDepth {
			mask = wire.AppendText(protowire.AppendTag(mask, n, protowire.BytesType), probeMask(decode, append(path, n)))
			last = n
		} else if dropsUnknown || width < 5 { // a struct that keeps unknown fields accepts 64 bits under any number
			mask = wire.AppendUint(mask, n, width)
			last = n
		}
	}

	if !dropsUnknown {
		mask = append(mask, unknownField...)
	}

	return mask
}

// fieldMask is a decoded mask. It maps each known field to the mask of its struct, or to nil if the field is not a struct.
type fieldMask map[protowire.Number]fieldMask

func decodeMask(mask []byte, depth int) fieldMask {
	known := fieldMask{}
	_ = wire.EachField(mask, func(f wire.Field) error { // decoding stops early at a malformed field
		known[f.Number] = nil
		if inner, err := f.Bytes(); err == nil && depth < maxMaskDepth {
			known[f.Number] = decodeMask(inner, depth+1)
		}
		return nil
	})

	return known
}

// project returns the fields of an encoding that are in the mask, sorted by number. Bytes that are not a valid message are
// returned unchanged.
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
		case hasKey(known, number) || hasKey(known, maskField):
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
	sortKeys := make([]uint64, 0, len(b)/2) // each field's number and offset
	for offset := 0; offset < len(b); {
		number, _, size := protowire.ConsumeField(b[offset:])
		sortKeys = append(sortKeys, uint64(number)<<32|uint64(offset))
		offset = offset + size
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

// maskDiffers reports whether a caller with the given mask knows different fields or widths than this build. Earlier releases
// send no mask, and count as not differing.
func (s *elementType) maskDiffers(mask string) bool {
	return !s.scalar && mask != "" && mask != s.mask()
}

// searchKeys returns the arguments for a state's method Encoded that select every element which may match one of the caller's
// encodings. If the caller's mask differs, it returns nil, which selects the whole state.
func (s *elementType) searchKeys(mask string, encodings []string) []string {
	if s.maskDiffers(mask) {
		return nil
	}
	return encodings
}

// matcher returns a function that maps each of the caller's encodings in wanted to the stored encodings that the caller cannot
// distinguish from it.
func (s *elementType) matcher(mask string, stored iter.Seq[string], wanted []string) func(string) []string {
	var callerMask fieldMask
	if s.maskDiffers(mask) {
		callerMask = decodeMask([]byte(mask), 0)
	}

	// matchKey is equal for elements that the caller cannot distinguish.
	matchKey := func(encoded string) string {
		if callerMask != nil {
			return string(callerMask.project([]byte(encoded)))
		}
		if e, err := s.codec.Decode([]byte(encoded)); err == nil {
			return string(e)
		}

		return encoded
	}

	found := make(map[string][]string, len(wanted))
	for _, b := range wanted {
		found[matchKey(b)] = nil
	}

	for b := range stored {
		if key := matchKey(b); hasKey(found, key) {
			found[key] = append(found[key], b)
		}
	}

	return func(b string) []string { return found[matchKey(b)] }
}

// matchOnce wraps a function that matcher has returned, so that it returns each set of encodings only once. That bounds the work:
// a caller may repeat an element many times, and that element may match the whole state.
func matchOnce(match func(string) []string) func(string) []string {
	returned := map[string]bool{}
	return func(b string) []string {
		all := match(b)
		if len(all) == 0 || returned[all[0]] {
			return nil
		}

		returned[all[0]] = true
		return all
	}
}

// expandRemovals returns the encodings to remove, followed by all other stored encodings that match them under the caller's mask.
func (s *elementType) expandRemovals(mask string, stored iter.Seq[string], removes []string) []string {
	if len(removes) == 0 || allInList(stored, removes) { // usually there are no other matches
		return removes
	}

	all := slices.Clone(removes)
	match := matchOnce(s.matcher(mask, stored, removes))
	for _, b := range removes {
		for _, other := range match(b) {
			if other != b {
				all = append(all, other)
			}
		}
	}

	return all
}

// allInList reports whether list contains all stored encodings.
func allInList(stored iter.Seq[string], list []string) bool {
	var index map[string]bool // nil for a short list
	if len(list) > 8 {
		index = make(map[string]bool, len(list))
		for _, b := range list {
			index[b] = true
		}
	}

	for b := range stored {
		if !index[b] && (index != nil || !slices.Contains(list, b)) {
			return false
		}
	}

	return true
}

// An operation has no field for the mask, because earlier releases reject unknown fields of operations. Instead, the operation
// repeats its first removed element at the end, with the mask as field 536870911 (maskField) of the element. Earlier releases
// skip that field.

// maskElement returns the element that carries this build's mask. It returns false if no mask is needed.
func (s *elementType) maskElement(first string) (string, bool) {
	if s.scalar || s.mask() == "" {
		return "", false
	}
	return string(wire.AppendString([]byte(first), maskField, s.mask())), true
}

// Mark returns the element that carries the mask. It exposes maskElement to package cluster/internal/front, which encodes
// operations itself.
func (l *setLattice) Mark(first string) (string, bool)   { return l.elemType.maskElement(first) }
func (l *rwSetLattice) Mark(first string) (string, bool) { return l.elemType.maskElement(first) }
func (l *mapLattice) Mark(first string) (string, bool)   { return l.elemType.maskElement(first) }

// withMask returns the list of removals for an operation: the elements, followed by the element that carries the mask if one is
// needed.
func (s *elementType) withMask(removes []encoding) []string {
	all := rawStrings(removes)
	if len(all) > 0 {
		if element, ok := s.maskElement(all[0]); ok {
			all = append(all, element)
		}
	}

	return all
}

// rawStrings returns the bytes that this build writes for the elements.
func rawStrings(elements []encoding) []string {
	all := make([]string, len(elements), len(elements)+1)
	for i, e := range elements {
		all[i] = string(e)
	}
	return all
}

// splitMask reverses withMask: it separates a list of removals into the elements and the mask.
func splitMask(removes []string) (rest []string, mask string) {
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
