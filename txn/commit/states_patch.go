package commit

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/zeebo/xxh3"
)

// A large state is sent and logged as a patch of the version that the transaction has read. The writer calls Diff, and every
// replica calls Patched when it applies the decision. So this format must never change:
//
//	patch  = hash of the result (8 bytes), steps
//	step   = length of new bytes, the new bytes, length of a copy, its offset in the old value
//
// Each step appends its new bytes to the result, and then a copy of a range of the old value. Numbers are varints. A result is
// never longer than the old value and the patch together, so a small entry cannot create a large state.

const (
	// PatchFrom is the minimum size in bytes at which a value is worth sending as a patch.
	PatchFrom = 512
	// patchBlock is the length of the blocks of the old value that Diff searches for in the new value.
	patchBlock = 16
)

var errPatch = errors.New("a patch does not fit the version that was read")

// errDeletion also covers attempts to delete a system record, because silos rely on such a record never becoming absent again.
var errDeletion = errors.New("a deletion has a value, or is of a record of the silos")

// Diff returns a patch that turns old into value. ok is false if the patch saves less than half of the size. Its running time is
// proportional to the lengths of both values.
func Diff(old, value []byte) (patch []byte, ok bool) {
	if len(old) < patchBlock {
		return nil, false
	}

	patch = binary.LittleEndian.AppendUint64(nil, xxh3.Hash(value))

	// At each offset of value, look for patchBlock equal bytes in old: first at the offset that the previous copy suggests, and
	// then through the index. A match is extended in both directions, and becomes a step. The bytes that were skipped are the
	// step's new bytes.
	blocks := indexBlocks(old)
	done, next := 0, 0 // done: the bytes of value that are encoded; next: the offset in old after the previous copy
	for offset := 0; offset+patchBlock <= len(value); {
		oldOffset := next + offset - done // assume that the new bytes have replaced the same number of old bytes
		if oldOffset >= len(old) || commonPrefixLen(old[oldOffset:], value[offset:]) < patchBlock {
			oldOffset = blocks.find(value[offset:])
		}

		n := commonPrefixLen(old[oldOffset:], value[offset:])
		if n < patchBlock {
			offset++
			if len(patch)+offset-done > len(value)/2+patchBlock {
				return nil, false
			}
			continue
		}

		for offset > done && oldOffset > 0 && old[oldOffset-1] == value[offset-1] {
			offset = offset - 1
			oldOffset = oldOffset - 1
			n = n + 1
		}

		patch = appendStep(patch, value[done:offset], oldOffset, n)
		offset += n
		done = offset
		next = oldOffset + n
	}

	if done < len(value) {
		patch = appendStep(patch, value[done:], 0, 0)
	}

	return patch, len(patch) <= len(value)/2 && len(value) <= len(old)+len(patch)
}

func appendStep(patch, literal []byte, oldOffset, n int) []byte {
	patch = append(binary.AppendUvarint(patch, uint64(len(literal))), literal...)
	return binary.AppendUvarint(binary.AppendUvarint(patch, uint64(n)), uint64(oldOffset))
}

// commonPrefixLen returns the length of the common prefix of a and b.
func commonPrefixLen(a, b []byte) (n int) {
	for ; n+8 <= min(len(a), len(b)); n += 8 {
		if d := binary.LittleEndian.Uint64(a[n:]) ^ binary.LittleEndian.Uint64(b[n:]); d != 0 {
			return n + bits.TrailingZeros64(d)/8
		}
	}

	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}

	return n
}

// blockIndex maps the hashes of a value's blocks to their offsets. On a collision it keeps the first block.
type blockIndex []uint32

func indexBlocks(old []byte) blockIndex {
	x := make(blockIndex, 2<<bits.Len(uint(len(old)/patchBlock)))
	for at := (len(old)/patchBlock - 1) * patchBlock; at >= 0; at -= patchBlock {
		x[x.slot(old[at:])] = uint32(at)
	}
	return x
}

func (x blockIndex) slot(b []byte) uint64 { return xxh3.Hash(b[:patchBlock]) & uint64(len(x)-1) }

// find returns the offset at which the old value may contain the block that b begins with.
func (x blockIndex) find(b []byte) int { return int(x[x.slot(b)]) }

// Patched applies a patch to old, and returns the result in newly allocated memory.
func Patched(old, patch []byte) ([]byte, error) {
	if len(patch) < 8 {
		return nil, errPatch
	}

	limit := len(old) + len(patch)
	value, rest := make([]byte, 0, limit), patch[8:]
	readInt := func(maxValue int) int { // returns -1 if the varint is missing or exceeds maxValue
		v, n := binary.Uvarint(rest)
		if n <= 0 || maxValue < 0 || v > uint64(maxValue) {
			return -1
		}

		rest = rest[n:]
		return int(v)
	}

	for len(rest) > 0 {
		literalLen := readInt(limit - len(value))
		if literalLen < 0 || literalLen > len(rest) {
			return nil, errPatch
		}

		value = append(value, rest[:literalLen]...)
		rest = rest[literalLen:]
		n := readInt(limit - len(value))
		if n < 0 {
			return nil, errPatch
		}

		oldOffset := readInt(len(old) - n)
		if oldOffset < 0 {
			return nil, errPatch
		}

		value = append(value, old[oldOffset:oldOffset+n]...)
	}

	if xxh3.Hash(value) != binary.LittleEndian.Uint64(patch) {
		return nil, errPatch
	}

	return value, nil
}

// applyPatches replaces the patches among writes with full values. The versions that they replace must be current. It also
// rejects invalid deletions.
func (s *states) applyPatches(writes []Write) (err error) {
	for i := range writes {
		switch w := &writes[i]; {
		case w.Delete && (w.Patch || len(w.Value) > 0 || !OfApplication(w.Key.State)):
			return errDeletion
		case w.Patch:
			old, _ := s.get(w.Key)
			w.Value, err = Patched(old.value, w.Value)
			if err != nil {
				return err
			}

			w.Patch = false
		}
	}

	return nil
}
