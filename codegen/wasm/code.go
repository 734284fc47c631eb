package wasm

import "encoding/binary"

// This file decodes the code section of a module for the passes of Optimize. Each pass gives rewriteCode a function that
// gets one decoded function body, and returns its new bytes. An instruction keeps its original bytes, so a pass copies what
// it does not change.

// The opcodes and type codes that this package looks for.
const (
	opBlock         = 0x02
	opLoop          = 0x03
	opIf            = 0x04
	opEnd           = 0x0b
	opBr            = 0x0c
	opBrIf          = 0x0d
	opBrTable       = 0x0e
	opReturn        = 0x0f
	opLocalGet      = 0x20
	opLocalSet      = 0x21
	opLocalTee      = 0x22
	opI32Const      = 0x41
	opI64Const      = 0x42
	opI64Add        = 0x7c
	opI32WrapI64    = 0xa7
	opI64ExtendI32U = 0xad

	opFirstLoad  = 0x28
	opFirstStore = 0x36
	opLastStore  = 0x3e

	noResult = 0x40 // the block type of a block without a result
	i64      = 0x7e // the type of a local
)

// instruction is one instruction of a function.
type instruction struct {
	op    byte
	arg   int    // its first immediate, read as unsigned; 0 if that is wider than 32 bits, or missing
	bytes []byte // the instruction's complete encoding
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
	count := r.uvarint()
	out := binary.AppendUvarint(make([]byte, 0, len(section)), uint64(count))
	for f := (body{}); f.index < count && !r.failed; f.index++ {
		function := r.bytes()
		in := reader{rest: function}
		f.groups = in.uvarint()
		f.locals = in.rest

		for n := f.groups; n > 0 && !in.failed; n-- {
			in.uvarint()
			in.skip(1)
		}

		f.locals = f.locals[:len(f.locals)-len(in.rest)]
		var ok bool
		f.code, ok = decodeCode(f.code[:0], in.rest)
		if ok && !in.failed {
			if rewritten, ok := rewrite(f); ok {
				function = rewritten
			}
		}

		out = appendBytes(out, function)
	}

	if r.failed || len(r.rest) > 0 {
		return nil, errModule
	}

	return out, nil
}

// decodeCode appends the instructions of a function to code. It knows the instructions that Go's compiler uses, and fails on any
// other.
func decodeCode(code []instruction, b []byte) (_ []instruction, ok bool) {
	r := reader{rest: b}
	for len(r.rest) > 0 && !r.failed {
		start := r.rest
		i := instruction{op: r.rest[0]}
		r.skip(1)

		switch op := i.op; {
		// unreachable, nop, end, return, drop, select, and the numeric instructions.
		case op <= 0x01, op == opEnd, op == opReturn, op == 0x1a, op == 0x1b, op >= 0x45 && op <= 0xc4: // no immediates
		// One immediate. 0x10 is call, 0x23 and 0x24 access globals, and 0x3f and 0x40 are memory.size and memory.grow.
		case op >= opBlock && op <= opIf, op == opBr, op == opBrIf, op == 0x10, op >= opLocalGet && op <= 0x24, op == 0x3f, op == 0x40:
			i.arg = r.uvarint()
		case op == 0x11, op >= opFirstLoad && op <= opLastStore: // 0x11 is call_indirect
			r.varintBits()
			r.varintBits()
		case op == opBrTable:
			for n := r.uvarint(); n >= 0 && !r.failed; n-- {
				r.uvarint()
			}
		case op == opI32Const:
			i.arg = int(uint32(r.varintBits()))
		case op == opI64Const:
			r.varintBits()
		case op == 0x43: // f32.const
			r.skip(4)
		case op == 0x44: // f64.const
			r.skip(8)
		case op == 0xfc:
			switch subOp := r.uvarint(); subOp {
			case 10: // memory.copy
				r.skip(2)
			case 11: // memory.fill
				r.skip(1)
			default: // 0 to 7 are conversions
				r.failed = r.failed || subOp > 7
			}
		default:
			r.failed = true
		}

		i.bytes = start[:len(start)-len(r.rest)]
		code = append(code, i)
	}

	return code, !r.failed
}

// labels returns the labels of a br_table. The last is its default.
func (i instruction) labels() []int {
	r := reader{rest: i.bytes[1:]}
	all := make([]int, r.uvarint()+1)
	for n := range all {
		all[n] = r.uvarint()
	}

	return all
}
