package wasm

import (
	"encoding/binary"
	"slices"
)

// WebAssembly has no goto. So Go's compiler cuts a function into parts, and puts a switch over local 0 before them:
//
//	loop
//	  block block block
//	    local.get 0; br_table
//	  end; part 0
//	  end; part 1
//	  end; part 2
//	end
//
// Each jump sets local 0 and goes round the loop. But a later part begins at the end of a block that is still open, so one
// branch reaches it. Browsers compile and run that faster, and it compresses better. The switch stays: backward jumps need
// it, and so does a goroutine that resumes.

// shortenJumps returns a code section whose forward jumps are direct. A function of another form stays as it is.
func shortenJumps(section []byte) ([]byte, error) {
	return rewriteCode(section, func(f body) ([]byte, bool) {
		return shorten(append(binary.AppendUvarint(nil, uint64(f.groups)), f.locals...), f.code)
	})
}

// findSwitch returns where the loop and the br_table of a function are.
func findSwitch(code []instruction) (loopAt, tableAt int, ok bool) {
	loopAt = slices.IndexFunc(code, func(i instruction) bool { return i.op == loop })
	if loopAt < 0 || code[loopAt].arg != noResult {
		return 0, 0, false
	}

	at := loopAt + 1
	for at < len(code) && code[at].is(block, noResult) {
		at++
	}

	return loopAt, at + 1, at+1 < len(code) && code[at].is(localGet, 0) && code[at+1].op == brTable
}

// shorten appends a function's code to out, with direct forward jumps. It returns false if the function must stay as it is.
func shorten(out []byte, code []instruction) (_ []byte, ok bool) {
	loopAt, tableAt, ok := findSwitch(code)
	if !ok {
		return nil, false
	}

	// parts counts the blocks between the loop and "local.get 0". The end of each begins one part.
	partOf := code[tableAt].labels()
	parts := tableAt - loopAt - 2
	if slices.Max(partOf) >= parts {
		return nil, false
	}

	loopByte := len(out) + len(appendCode(nil, code[:loopAt]))
	out = appendCode(out, code[:tableAt+1])

	// A label counts the open blocks between a branch and its target. Inside of a part, those are first the part's own
	// (nested), then one for each later part, and then comes the loop. part is -1 until the first block has ended. loops
	// says that a backward jump was seen.
	part := -1
	nested := 0
	loops := false
	for at := tableAt + 1; at < len(code); at++ {
		i, toLoop := code[at], nested+parts-1-part // toLoop is the label of the loop, seen from here
		// A jump is "i32.const n; local.set 0; br toLoop". partOf maps n to the part that it goes to.
		if rest := code[at:]; len(rest) > 3 && i.op == i32Const && rest[1].is(localSet, 0) && rest[2].is(br, toLoop) {
			to := partOf[min(i.arg, len(partOf)-1)]
			label := nested + to - part - 1
			switch {
			case to <= part: // a backward jump still needs the loop
				out = appendCode(out, rest[:3])
				loops = true
			case code[at-1].is(ifThen, noResult) && rest[3].op == end: // "if; jump; end" becomes one br_if
				out = binary.AppendUvarint(append(out[:len(out)-len(code[at-1].bytes)], brIf), uint64(label-1))
				at = at + 1
				nested = nested - 1
			default:
				out = binary.AppendUvarint(append(out, br), uint64(label))
			}

			at += 2
			continue
		}

		switch {
		case i.op == brTable, (i.op == br || i.op == brIf) && i.arg == toLoop, readsPart(code, at):
			return nil, false // it may depend on what a jump has left in local 0
		case i.op == block, i.op == loop, i.op == ifThen:
			nested++
		case i.op == end && nested > 0:
			nested--
		case i.op == end:
			part++
		}

		out = append(out, i.bytes...)
	}

	// A goroutine that resumes enters the function from the top, so it needs only the switch.
	if !loops {
		out[loopByte] = block // a loop costs a check of the stack
	}

	return out, true
}

// readsPart says whether an instruction reads local 0, unless it is Go's indirect call, which has just put a value there.
func readsPart(code []instruction, at int) bool {
	return code[at].is(localGet, 0) && !(code[at-2].is(localSet, 0) && code[at-1].op == i32Const)
}

func appendCode(b []byte, code []instruction) []byte {
	for _, i := range code {
		b = append(b, i.bytes...)
	}
	return b
}
