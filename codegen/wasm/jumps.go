package wasm

import (
	"encoding/binary"
	"slices"
)

// WebAssembly has no goto. So Go's compiler splits a function into basic blocks, and puts a switch over local 0 before them:
//
//	loop
//	  block block block
//	    local.get 0; br_table
//	  end; basic block 0
//	  end; basic block 1
//	  end; basic block 2
//	end
//
// Each jump sets local 0 and branches back to the loop. But a later basic block begins at the end of a WebAssembly block that is
// still open, so one branch reaches it. Browsers compile and run that faster, and it compresses better. The switch stays:
// backward jumps need it, and so does a goroutine that resumes.

// shortenJumps returns a code section whose forward jumps are direct. A function of another form is left unchanged.
func shortenJumps(section []byte) ([]byte, error) {
	return rewriteCode(section, func(f body) ([]byte, bool) {
		return shortenFunction(append(binary.AppendUvarint(nil, uint64(f.groups)), f.locals...), f.code)
	})
}

// findSwitch returns the indexes of a function's dispatch loop and of its br_table.
func findSwitch(code []instruction) (loopAt, tableAt int, ok bool) {
	loopAt = slices.IndexFunc(code, func(i instruction) bool { return i.op == opLoop })
	if loopAt < 0 || code[loopAt].arg != noResult {
		return 0, 0, false
	}

	pos := loopAt + 1
	for pos < len(code) && code[pos].is(opBlock, noResult) {
		pos++
	}

	return loopAt, pos + 1, pos+1 < len(code) && code[pos].is(opLocalGet, 0) && code[pos+1].op == opBrTable
}

// shortenFunction appends a function's code to out, with direct forward jumps. It returns false if the function must be left
// unchanged.
func shortenFunction(out []byte, code []instruction) (_ []byte, ok bool) {
	loopAt, tableAt, ok := findSwitch(code)
	if !ok {
		return nil, false
	}

	// basicBlocks counts the WebAssembly blocks between the loop and "local.get 0". The end of each begins one basic block.
	basicBlockOf := code[tableAt].labels()
	basicBlocks := tableAt - loopAt - 2
	if slices.Max(basicBlockOf) >= basicBlocks {
		return nil, false
	}

	loopByte := len(out) + len(appendCode(nil, code[:loopAt]))
	out = appendCode(out, code[:tableAt+1])

	// A label counts the open WebAssembly blocks between a branch and its target. Inside a basic block, these are first those
	// that it has opened itself (nested), then one for each later basic block, and then the loop. current is the index of the
	// basic block, or -1 before the first one. hasBackwardJump is set once a backward jump was seen.
	current := -1
	nested := 0
	hasBackwardJump := false
	for pos := tableAt + 1; pos < len(code); pos++ {
		i, toLoop := code[pos], nested+basicBlocks-1-current // toLoop is the label of the loop, seen from here
		// A jump is "i32.const n; local.set 0; br toLoop". basicBlockOf maps n to the basic block that it goes to.
		if rest := code[pos:]; len(rest) > 3 && i.op == opI32Const && rest[1].is(opLocalSet, 0) && rest[2].is(opBr, toLoop) {
			target := basicBlockOf[min(i.arg, len(basicBlockOf)-1)]
			label := nested + target - current - 1
			switch {
			case target <= current: // a backward jump still needs the loop
				out = appendCode(out, rest[:3])
				hasBackwardJump = true
			case code[pos-1].is(opIf, noResult) && rest[3].op == opEnd: // "if; jump; end" becomes one br_if
				out = binary.AppendUvarint(append(out[:len(out)-len(code[pos-1].bytes)], opBrIf), uint64(label-1))
				pos = pos + 1
				nested = nested - 1
			default:
				out = binary.AppendUvarint(append(out, opBr), uint64(label))
			}

			pos += 2
			continue
		}

		switch {
		case i.op == opBrTable, (i.op == opBr || i.op == opBrIf) && i.arg == toLoop, readsSelector(code, pos):
			return nil, false // it may depend on what a jump has left in local 0
		case i.op == opBlock, i.op == opLoop, i.op == opIf:
			nested++
		case i.op == opEnd && nested > 0:
			nested--
		case i.op == opEnd:
			current++
		}

		out = append(out, i.bytes...)
	}

	// A goroutine that resumes enters the function from the top, so it needs only the switch.
	if !hasBackwardJump {
		out[loopByte] = opBlock // a loop would cost a stack check
	}

	return out, true
}

// readsSelector reports whether an instruction reads local 0, except as part of Go's indirect call, which has just put a
// value there.
func readsSelector(code []instruction, pos int) bool {
	return code[pos].is(opLocalGet, 0) && !(code[pos-2].is(opLocalSet, 0) && code[pos-1].op == opI32Const)
}

func appendCode(b []byte, code []instruction) []byte {
	for _, i := range code {
		b = append(b, i.bytes...)
	}
	return b
}
