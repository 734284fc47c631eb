package commit

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/zeebo/xxh3"
)

// A large state is sent and logged as a patch of the version that the block has read. The writer calls Diff, and every
// replica calls Patched when it applies the decision. So this format must never change:
//
//	patch  = hash of the result (8 bytes), steps
//	step   = length of new bytes, the new bytes, length of a copy, its offset in the old value
//
// Numbers are varints. A result is never longer than the old value and the patch together, so a small entry cannot make a
// large state.

const (
	// PatchFrom is the size in bytes from which a value is worth a patch.
	PatchFrom = 512
	// patchBlock is the length of the pieces of the old value that are looked for in the new one.
	patchBlock = 16
)

var errPatch = errors.New("a patch does not fit the version that was read")

// errDeletion also refuses to delete a record of the silos: they rely on such a record never becoming absent again.
var errDeletion = errors.New("a deletion has a value, or is of a record of the silos")

// Diff returns a patch that turns old into value. ok is false if that saves less than half. It takes time in proportion to
// both lengths.
func Diff(old, value []byte) (patch []byte, ok bool) {
	if len(old) < patchBlock {
		return nil, false
	}

	patch = binary.LittleEndian.AppendUint64(nil, xxh3.Hash(value))

	// At each offset of value, look for patchBlock equal bytes in old: first where the last copy suggests, then by the
	// index. A match is extended in both directions, and becomes a step. The bytes that were passed over are the step's new
	// bytes.
	blocks := indexBlocks(old)
	done, next := 0, 0 // of value; where old goes on after the last copy
	for at := 0; at+patchBlock <= len(value); {
		from := next + at - done // as if the new bytes had replaced as many
		if from >= len(old) || shared(old[from:], value[at:]) < patchBlock {
			from = blocks.find(value[at:])
		}

		n := shared(old[from:], value[at:])
		if n < patchBlock {
			at++
			if len(patch)+at-done > len(value)/2+patchBlock {
				return nil, false
			}
			continue
		}

		for at > done && from > 0 && old[from-1] == value[at-1] {
			at = at - 1
			from = from - 1
			n = n + 1
		}

		patch = appendStep(patch, value[done:at], from, n)
		at += n
		done = at
		next = from + n
	}

	if done < len(value) {
		patch = appendStep(patch, value[done:], 0, 0)
	}

	return patch, len(patch) <= len(value)/2 && len(value) <= len(old)+len(patch)
}

func appendStep(patch, fresh []byte, from, n int) []byte {
	patch = append(binary.AppendUvarint(patch, uint64(len(fresh))), fresh...)
	return binary.AppendUvarint(binary.AppendUvarint(patch, uint64(n)), uint64(from))
}

// shared is the length of the common beginning.
func shared(a, b []byte) (n int) {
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

// blockIndex has the offsets of a value's blocks by their hashes. Of blocks with one slot it keeps the first.
type blockIndex []uint32

func indexBlocks(old []byte) blockIndex {
	x := make(blockIndex, 2<<bits.Len(uint(len(old)/patchBlock)))
	for at := (len(old)/patchBlock - 1) * patchBlock; at >= 0; at -= patchBlock {
		x[x.slot(old[at:])] = uint32(at)
	}
	return x
}

func (x blockIndex) slot(b []byte) uint64 { return xxh3.Hash(b[:patchBlock]) & uint64(len(x)-1) }

// find returns where the old value may have the block that b begins with.
func (x blockIndex) find(b []byte) int { return int(x[x.slot(b)]) }

// Patched returns what a patch makes of old, in memory of its own.
func Patched(old, patch []byte) ([]byte, error) {
	if len(patch) < 8 {
		return nil, errPatch
	}

	limit := len(old) + len(patch)
	value, rest := make([]byte, 0, limit), patch[8:]
	number := func(most int) int { // negative if there is none up to most
		v, n := binary.Uvarint(rest)
		if n <= 0 || most < 0 || v > uint64(most) {
			return -1
		}

		rest = rest[n:]
		return int(v)
	}

	for len(rest) > 0 {
		fresh := number(limit - len(value))
		if fresh < 0 || fresh > len(rest) {
			return nil, errPatch
		}

		value = append(value, rest[:fresh]...)
		rest = rest[fresh:]
		n := number(limit - len(value))
		if n < 0 {
			return nil, errPatch
		}

		from := number(len(old) - n)
		if from < 0 {
			return nil, errPatch
		}

		value = append(value, old[from:from+n]...)
	}

	if xxh3.Hash(value) != binary.LittleEndian.Uint64(patch) {
		return nil, errPatch
	}

	return value, nil
}

// applyPatches replaces the patches among writes by values. The versions that they replace must be current. It also refuses
// deletions that make no sense.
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
