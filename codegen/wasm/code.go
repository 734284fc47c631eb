package wasm

import "encoding/binary"

// This file decodes the code section of a module for the passes of Optimize. Each pass gives rewriteCode a function that
// gets one decoded function body, and returns its new bytes. An instruction keeps its original bytes, so a pass copies what
// it does not change.

// The instructions that this package looks for.
const (
	block    = 0x02
	loop     = 0x03
	ifThen   = 0x04
	end      = 0x0b
	br       = 0x0c
	brIf     = 0x0d
	brTable  = 0x0e
	leave    = 0x0f // return
	localGet = 0x20
	localSet = 0x21
	localTee = 0x22
	i32Const = 0x41
	i64Const = 0x42
	i64Add   = 0x7c
	wrap     = 0xa7 // i32.wrap_i64
	extend   = 0xad // i64.extend_i32_u

	firstLoad  = 0x28
	firstStore = 0x36
	lastStore  = 0x3e

	noResult = 0x40 // the type of a block
	i64      = 0x7e // the type of a local
)

// instruction is one instruction of a function.
type instruction struct {
	op    byte
	arg   int    // its first immediate, read as unsigned; 0 if that is wider than 32 bits, or missing
	bytes []byte // all of it
}

func (i instruction) is(op byte, arg int) bool { return i.op == op && i.arg == arg }

// body is one function of a code section.
type body struct {
	index  int    // of the function in the code section
	groups int    // how many groups of locals it declares
	locals []byte // the groups, each with a count and a type
	code   []instruction
}

// rewriteCode returns a code section in which each function is replaced by the bytes that rewrite returns for it. A function
// stays as it is if rewrite returns false, or if it has an unknown instruction.
func rewriteCode(section []byte, rewrite func(body) ([]byte, bool)) ([]byte, error) {
	r := reader{rest: section}
	count := r.number()
	out := binary.AppendUvarint(make([]byte, 0, len(section)), uint64(count))
	for f := (body{}); f.index < count && !r.failed; f.index++ {
		function := r.bytes()
		in := reader{rest: function}
		f.groups = in.number()
		f.locals = in.rest

		for n := f.groups; n > 0 && !in.failed; n-- {
			in.number()
			in.skip(1)
		}

		f.locals = f.locals[:len(f.locals)-len(in.rest)]
		var ok bool
		f.code, ok = decodeCode(f.code[:0], in.rest)
		if ok && !in.failed {
			if other, ok := rewrite(f); ok {
				function = other
			}
		}

		out = appendBytes(out, function)
	}

	if r.failed || len(r.rest) > 0 {
		return nil, errModule
	}

	return out, nil
}

// decodeCode appends the instructions of a function to code. It knows those that Go's compiler uses, and fails at others.
func decodeCode(code []instruction, b []byte) (_ []instruction, ok bool) {
	r := reader{rest: b}
	for len(r.rest) > 0 && !r.failed {
		from := r.rest
		i := instruction{op: r.rest[0]}
		r.skip(1)

		switch op := i.op; {
		// unreachable, nop, end, return, drop, select, and the numeric instructions.
		case op <= 0x01, op == end, op == leave, op == 0x1a, op == 0x1b, op >= 0x45 && op <= 0xc4: // no immediates
		// One immediate. 0x10 is call, 0x23 and 0x24 access globals, and 0x3f and 0x40 are memory.size and memory.grow.
		case op >= block && op <= ifThen, op == br, op == brIf, op == 0x10, op >= localGet && op <= 0x24, op == 0x3f, op == 0x40:
			i.arg = r.number()
		case op == 0x11, op >= firstLoad && op <= lastStore: // the first is call_indirect
			r.wide()
			r.wide()
		case op == brTable:
			for n := r.number(); n >= 0 && !r.failed; n-- {
				r.number()
			}
		case op == i32Const:
			i.arg = int(uint32(r.wide()))
		case op == i64Const:
			r.wide()
		case op == 0x43: // f32.const
			r.skip(4)
		case op == 0x44: // f64.const
			r.skip(8)
		case op == 0xfc:
			switch which := r.number(); which {
			case 10: // memory.copy
				r.skip(2)
			case 11: // memory.fill
				r.skip(1)
			default: // up to 7, they are conversions
				r.failed = r.failed || which > 7
			}
		default:
			r.failed = true
		}

		i.bytes = from[:len(from)-len(r.rest)]
		code = append(code, i)
	}

	return code, !r.failed
}

// labels returns the labels of a br_table. The last is its default.
func (i instruction) labels() []int {
	r := reader{rest: i.bytes[1:]}
	all := make([]int, r.number()+1)
	for at := range all {
		all[at] = r.number()
	}

	return all
}
