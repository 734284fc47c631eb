package wasm

import "encoding/binary"

// This pass of Optimize shortens accesses to memory. Go computes most addresses on the stack in 64 bits:
//
//	i64.extend_i32_u; i64.const 8; i64.add; i32.wrap_i64; i64.load offset=0
//
// But loads and stores can add an offset themselves, so "i64.load offset=8" does the same. The two differ only for a sum from
// 4 GiB on, which is no address.

// maxOffset bounds the constants that are taken for offsets.
const maxOffset = 1 << 24

// foldOffsets returns a code section whose loads and stores add such constants themselves.
func foldOffsets(section []byte) ([]byte, error) {
	return rewriteCode(section, func(f body) ([]byte, bool) {
		out := append(binary.AppendUvarint(nil, uint64(f.groups)), f.locals...)
		for code := f.code; len(code) > 0; {
			if offset, rest := cutSum(code); offset > 0 && addToAccess(rest, offset) {
				code = rest
			} else {
				out = append(out, code[0].bytes...)
				code = code[1:]
			}
		}

		return out, true
	})
}

// cutSum returns the constant of a sum at the beginning of code, and what follows the sum. Without one it returns 0.
func cutSum(code []instruction) (offset uint64, rest []instruction) {
	isSum := len(code) > 4 && code[0].op == extend && code[1].op == i64Const && code[2].op == i64Add && code[3].op == wrap
	if !isSum || code[1].unsignedValue() >= maxOffset {
		return 0, nil
	}
	return code[1].unsignedValue(), code[4:]
}

// addToAccess raises the offset of the load or store whose address is on top of the stack when code begins. It says whether
// it has found one. The address of a store lies below its value, so the search follows the stack through the few
// instructions that usually compute that value. It gives up at any other, and at one that would consume the address.
func addToAccess(code []instruction, offset uint64) bool {
	above := 0 // how many values lie on the address
	for at, i := range code {
		loads := i.op >= firstLoad && i.op < firstStore
		stores := i.op >= firstStore && i.op <= lastStore
		switch {
		case loads && above == 0, stores && above == 1:
			r := reader{rest: i.bytes[1:]}
			// The immediates are the alignment and the offset.
			aligned := binary.AppendUvarint([]byte{i.op}, r.wide())
			code[at].bytes = binary.AppendUvarint(aligned, r.wide()+offset)
			return true
		case i.op == localGet, i.op == i32Const, i.op == i64Const:
			above++
		case above > 0 && (loads || i.op == extend || i.op == wrap): // takes one value, and leaves one
		case above > 1 && i.op == i64Add:
			above--
		default:
			return false
		}
	}

	return false
}
