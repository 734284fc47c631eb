package wasm

import "encoding/binary"

// This pass of Optimize shortens memory accesses. Go computes most addresses on the stack in 64 bits:
//
//	i64.extend_i32_u; i64.const 8; i64.add; i32.wrap_i64; i64.load offset=0
//
// But loads and stores can add an offset themselves, so "i64.load offset=8" does the same. The two differ only for a sum of 4 GiB
// or more, which is not a valid address.

// maxOffset bounds the constants that are treated as offsets.
const maxOffset = 1 << 24

// foldOffsets returns a code section whose loads and stores add constant offsets themselves.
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

// cutSum returns the constant of a sum at the beginning of code, and what follows the sum. If there is no such sum, it returns 0.
func cutSum(code []instruction) (offset uint64, rest []instruction) {
	isSum := len(code) > 4 && code[0].op == opI64ExtendI32U && code[1].op == opI64Const && code[2].op == opI64Add && code[3].op == opI32WrapI64
	if !isSum || code[1].unsignedValue() >= maxOffset {
		return 0, nil
	}
	return code[1].unsignedValue(), code[4:]
}

// addToAccess adds offset to the load or store whose address is on top of the stack when code begins. It reports whether it has
// found one. The address of a store is below its value, so the search follows the stack through the few instructions that usually
// compute that value. It gives up at any other instruction, and at one that would consume the address.
func addToAccess(code []instruction, offset uint64) bool {
	above := 0 // the number of values above the address on the stack
	for pos, i := range code {
		isLoad := i.op >= opFirstLoad && i.op < opFirstStore
		isStore := i.op >= opFirstStore && i.op <= opLastStore
		switch {
		case isLoad && above == 0, isStore && above == 1:
			r := reader{rest: i.bytes[1:]}
			// The immediates are the alignment and the offset.
			aligned := binary.AppendUvarint([]byte{i.op}, r.varintBits())
			code[pos].bytes = binary.AppendUvarint(aligned, r.varintBits()+offset)
			return true
		case i.op == opLocalGet, i.op == opI32Const, i.op == opI64Const:
			above++
		case above > 0 && (isLoad || i.op == opI64ExtendI32U || i.op == opI32WrapI64): // pops one value, and pushes one
		case above > 1 && i.op == opI64Add:
			above--
		default:
			return false
		}
	}

	return false
}
