package wasm

import (
	"bytes"
	"encoding/binary"
	"errors"
)

// Optimize copies a module section by section, and passes the code and the data through the rewrites in the other files. The
// reader and the append functions below handle the LEB128 numbers and length-prefixed fields of the format for all of them.

// The format: https://webassembly.github.io/spec/core/binary/modules.html
const (
	header = "\x00asm\x01\x00\x00\x00"

	typeSection      = 1
	functionSection  = 3
	codeSection      = 10
	dataSection      = 11
	dataCountSection = 12
)

var errModule = errors.New("the module is not as Go's linker writes it")

// Optimize rewrites a module that Go's linker produced, so that it behaves the same, runs faster and compresses better. Build
// calls it.
func Optimize(module []byte) (_ []byte, err error) {
	if !bytes.HasPrefix(module, []byte(header)) {
		return nil, errModule
	}

	out := []byte(header)
	r := reader{rest: module[len(header):]}
	var types, functions []byte
	for len(r.rest) > 0 && !r.failed {
		id := r.uvarint()
		section := r.bytes()
		switch id {
		case dataCountSection: // the code may refer to segments by index, so leave the module unchanged
			return module, nil
		case typeSection:
			types = section
		case functionSection:
			functions = section
		case codeSection:
			section, err = optimizeCode(section, goFunctions(types, functions))
		case dataSection:
			section, err = joinData(section)
		}

		if err != nil {
			return nil, err
		}

		out = appendBytes(append(out, byte(id)), section)
	}

	if r.failed {
		return nil, errModule
	}

	return out, nil
}

// optimizeCode runs the four passes over a code section. isGo is the result of goFunctions.
func optimizeCode(section []byte, isGo []bool) (_ []byte, err error) {
	section, err = shortenJumps(section)
	if err != nil {
		return nil, err
	}

	section, err = makeReturnsRelative(section, isGo)
	if err != nil {
		return nil, err
	}

	section, err = returnOnSuspend(section)
	if err != nil {
		return nil, err
	}

	return foldOffsets(section)
}

func appendBytes(b, field []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}

// appendSigned appends the immediate of a constant that is not negative.
func appendSigned(b []byte, n uint64) []byte {
	b = binary.AppendUvarint(b, n)
	if last := &b[len(b)-1]; *last&0x40 != 0 { // that bit would be the sign
		*last |= 0x80
		b = append(b, 0)
	}

	return b
}

// reader consumes the binary format. An error sets failed, which stays set, so callers check it once at the end.
type reader struct {
	rest   []byte
	failed bool
}

// uvarint reads an unsigned LEB128 number below 1<<31.
func (r *reader) uvarint() int {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 || n >= 1<<31 {
		r.failed = true
		return 0
	}

	r.rest = r.rest[size:]
	return int(n)
}

func (r *reader) expect(n int) { r.failed = r.uvarint() != n || r.failed }

// bytes reads a length, and that many bytes.
func (r *reader) bytes() (b []byte) {
	n := r.uvarint()
	if n > len(r.rest) {
		r.failed = true
		return nil
	}

	b = r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

// varintBits reads a LEB128 number of up to 64 bits, signed or not, and returns its bits without sign extension.
func (r *reader) varintBits() (n uint64) {
	for i, b := range r.rest {
		n |= uint64(b&0x7f) << (7 * i)
		if b < 0x80 {
			r.rest = r.rest[i+1:]
			return n
		}
	}

	r.failed = true
	return 0
}

func (r *reader) skip(n int) {
	r.failed = r.failed || n > len(r.rest)
	r.rest = r.rest[min(n, len(r.rest)):]
}
