package wasm

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// This pass of Optimize makes calls compress better. Before each call, Go stores the return address as a constant: the number of
// the function, and in the low bits the number of the basic block to resume at (see jumps.go). So no two functions have the same
// bytes there. After the pass, a function keeps its own address in a new local 1, and adds the number of the basic block to
// it. Its other locals move up by one. Browsers fold the sum into a constant again.

const (
	// firstFunction is the number that Go's linker gives the first function of the code section.
	firstFunction  = 0x1000
	basicBlockBits = 16

	// goType is the type of Go's functions: one parameter and one result, both i32. It is the first in the type section.
	goType = "\x60\x01\x7f\x01\x7f"
)

// goFunctions reports for each function whether it has goType, given the type section and the function section. Such a function
// has only one parameter, so a new local can take the index 1.
func goFunctions(types, functions []byte) (isGo []bool) {
	r := reader{rest: types}
	r.uvarint()
	if !bytes.HasPrefix(r.rest, []byte(goType)) {
		return nil
	}

	r = reader{rest: functions}
	for n := r.uvarint(); n > 0 && !r.failed; n-- {
		isGo = append(isGo, r.uvarint() == 0)
	}

	return isGo
}

// makeReturnsRelative returns a code section whose return addresses are relative. It also rewrites constants that only look like
// a return address, which is harmless: the sum has the same value.
func makeReturnsRelative(section []byte, isGo []bool) ([]byte, error) {
	return rewriteCode(section, func(f body) ([]byte, bool) {
		baseAddress := uint64(firstFunction+f.index) << basicBlockBits
		isReturnAddress := func(i instruction) bool {
			return i.op == opI64Const && i.unsignedValue()>>basicBlockBits == baseAddress>>basicBlockBits
		}
		if f.index >= len(isGo) || !isGo[f.index] || !slices.ContainsFunc(f.code, isReturnAddress) {
			return nil, false
		}

		// A new first group declares one local of type i64. The code begins by setting it.
		out := append(binary.AppendUvarint(nil, uint64(f.groups+1)), 1, i64)
		out = append(out, f.locals...)
		out = append(appendSigned(append(out, opI64Const), baseAddress), opLocalSet, 1)
		for _, i := range f.code {
			switch {
			case isReturnAddress(i):
				out = append(appendSigned(append(out, opLocalGet, 1, opI64Const), i.unsignedValue()-baseAddress), opI64Add)
			case i.op >= opLocalGet && i.op <= opLocalTee && i.arg > 0:
				out = binary.AppendUvarint(append(out, i.op), uint64(i.arg+1))
			default:
				out = append(out, i.bytes...)
			}
		}

		return out, true
	})
}

// unsignedValue returns the value of an i64.const, or 0 if that is negative.
func (i instruction) unsignedValue() uint64 {
	if i.bytes[len(i.bytes)-1]&0x40 != 0 {
		return 0
	}
	r := reader{rest: i.bytes[1:]}
	return r.varintBits()
}
