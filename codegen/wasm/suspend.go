package wasm

import "encoding/binary"

// Like the pass in returns.go, this pass of Optimize makes calls compress better. A Go function returns 1 if its goroutine is
// suspended, and so must each of its callers. For that, Go's compiler puts a block around the function, and a branch out of it
// after each call:
//
//	block
//	  …; call; br_if 57
//	  …; call; br_if 56
//	end
//	i32.const 1
//
// The label depends on how many basic blocks follow (see jumps.go), so it differs from call to call. The pass replaces each such
// branch with "if; i32.const 1; return; end", which is longer, but the same everywhere.

// returnIfSuspended is the instruction sequence that replaces each such branch.
var returnIfSuspended = []byte{opIf, noResult, opI32Const, 1, opReturn, opEnd}

// returnOnSuspend returns a code section whose functions return directly when their goroutine is suspended.
func returnOnSuspend(section []byte) ([]byte, error) {
	return rewriteCode(section, func(f body) ([]byte, bool) {
		blockAt, ok := findSuspendBlock(f.code)
		if !ok {
			return nil, false
		}

		out := append(binary.AppendUvarint(nil, uint64(f.groups)), f.locals...)
		out = appendCode(out, f.code[:blockAt+1])
		label := 0 // the label of that block, seen from the current instruction
		for _, i := range f.code[blockAt+1:] {
			label += i.nesting()
			if i.is(opBrIf, label) {
				out = append(out, returnIfSuspended...)
			} else {
				out = append(out, i.bytes...)
			}
		}

		return out, true
	})
}

// findSuspendBlock returns the index at which a function's outer block begins. After that block, the function only returns 1.
func findSuspendBlock(code []instruction) (pos int, ok bool) {
	last := len(code) - 1
	if last < 3 || code[last-2].op != opEnd || !code[last-1].is(opI32Const, 1) || code[last].op != opEnd {
		return 0, false
	}

	depth := 0
	for pos = last - 2; pos >= 0; pos-- {
		depth += code[pos].nesting()
		if depth == 0 {
			return pos, code[pos].is(opBlock, noResult)
		}
	}

	return 0, false
}

// nesting returns by how much an instruction changes the number of open blocks.
func (i instruction) nesting() int {
	switch i.op {
	case opBlock, opLoop, opIf:
		return 1
	case opEnd:
		return -1
	}

	return 0
}
