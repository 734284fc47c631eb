package wasm

import "encoding/binary"

// This pass of Optimize also makes calls compress better. A Go function returns 1 if its goroutine pauses, and so must each of
// its callers. For that, Go's compiler puts a block around the function, and a branch out of it after each call:
//
//	block
//	  …; call; br_if 57
//	  …; call; br_if 56
//	end
//	i32.const 1
//
// The label depends on how many parts follow (see jumps.go), so it differs from call to call. The pass replaces each such branch
// with "if; i32.const 1; return; end", which is longer, but the same everywhere.

// returnIfPaused is the replacement.
var returnIfPaused = []byte{ifThen, noResult, i32Const, 1, leave, end}

// returnAtPauses returns a code section whose functions return directly when their goroutine pauses.
func returnAtPauses(section []byte) ([]byte, error) {
	return rewriteCode(section, func(f body) ([]byte, bool) {
		blockAt, ok := findPauseBlock(f.code)
		if !ok {
			return nil, false
		}

		out := append(binary.AppendUvarint(nil, uint64(f.groups)), f.locals...)
		out = appendCode(out, f.code[:blockAt+1])
		label := 0 // of that block
		for _, i := range f.code[blockAt+1:] {
			label += i.nesting()
			if i.is(brIf, label) {
				out = append(out, returnIfPaused...)
			} else {
				out = append(out, i.bytes...)
			}
		}

		return out, true
	})
}

// findPauseBlock returns where the block begins after which a function only returns 1.
func findPauseBlock(code []instruction) (at int, ok bool) {
	last := len(code) - 1
	if last < 3 || code[last-2].op != end || !code[last-1].is(i32Const, 1) || code[last].op != end {
		return 0, false
	}

	depth := 0
	for at = last - 2; at >= 0; at-- {
		depth += code[at].nesting()
		if depth == 0 {
			return at, code[at].is(block, noResult)
		}
	}

	return 0, false
}

// nesting returns by how much an instruction changes the number of open blocks.
func (i instruction) nesting() int {
	switch i.op {
	case block, loop, ifThen:
		return 1
	case end:
		return -1
	}

	return 0
}
