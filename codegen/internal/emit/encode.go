package emit

import (
	"encoding/binary"
	"fmt"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
)

// This file prints the functions that encode, decode and copy the application's types, in the wire format of protobuf. Other files
// call needFunctions to queue a type, and File later calls writeEncoders, which empties the queue. A type T gets appendT and
// readT, which work on the fields of a message and call each other for nested types, and cloneT if it is mutable, that is, if a
// plain copy is not enough. encodeT and decodeT wrap the first two for codecs. The bodies of readT are in decode.go, and the
// expressions of cloneT in clone.go.
//
// appendField and readField must mirror each other, and proto.go describes the same bytes. Signed integers use zigzag encoding. A
// struct is a nested message, which is left out if it is empty. A pointer that is not nil is a message that holds its target as a
// standalone value, and is written even if that message is empty. A standalone value is a whole message: a struct is the message
// itself, and any other value is its field 1. Lists of numbers are packed, lists of strings repeat the field, and other lists
// repeat a message for each element.
//
// A nested message is appended after its tag and one placeholder byte. wire.Sealed then puts the length there, and moves the
// content if the length needs more bytes.
//
// Functions of recursive types count their depth, so that a cycle or hostile input cannot overflow the stack. Beyond the depth
// limit, wire.Nest panics in encoders and clone functions, and wire.Deeper returns an error in decoders.

// needFunctions records that t needs the functions appendT, readT and, if it is mutable, cloneT.
func (e *emitter) needFunctions(t *check.Type) {
	if e.functions[t] {
		return
	}
	e.functions[t] = true
	e.queue = append(e.queue, t)
}

// needEncode records that t needs encodeT, and returns that name. needDecode does the same for decodeT.
func (e *emitter) needEncode(t *check.Type) string {
	e.needFunctions(t)
	e.needsEncode[t] = true
	return "encode" + t.Name
}

func (e *emitter) needDecode(t *check.Type) string {
	e.needFunctions(t)
	e.needsDecode[t] = true
	return "decode" + t.Name
}

// writeEncoders writes the functions of all queued types, which may queue more, and valueErrorTable if any of them needs it.
func (e *emitter) writeEncoders() {
	for len(e.queue) > 0 || e.needsValueErrorTable {
		if len(e.queue) == 0 {
			e.needsValueErrorTable = false
			if !e.declared["valueErrorTable"] {
				e.writeValueErrorTable()
			}
			continue
		}

		t := e.queue[0]
		e.queue = e.queue[1:]

		switch t.Class {
		case check.Struct:
			e.writeGuard(t.Go)
			e.writeStructFunctions(t, e.typ(t.Go), false) // false: a declared struct, and not a method's arguments
		case check.Proto:
			e.writeProtoFunctions(t)
		case check.Text, check.Binary:
			e.writeMarshalerFunctions(t)
		default:
			e.writeValueFunctions(t)
		}
	}
}

// writeStructFunctions writes the functions of a struct, whose Go type is typ. isArgs is true if t holds the arguments of a
// method. In that case it also writes encodeT and decodeT, and returns an expression for the codec.
func (e *emitter) writeStructFunctions(t *check.Type, typ string, isArgs bool) string {
	e.p("func append%s(b []byte, v *%s%s) []byte {", e.declareFuncs(t), typ, e.beginFunction(t))
	e.writeDepthCheck(t)

	for _, f := range t.Fields {
		e.appendField(f.Number, "v."+goName(t, f, isArgs), f.Type)
	}

	if t.Unknown != "" {
		e.p("b = v.%s.Append(b)", t.Unknown)
	}

	e.p("return b\n}\n")
	e.currentRecursive = nil
	e.writeReadFunction(t, typ, fieldsOf(t, isArgs))

	if t.Mutable {
		e.p("func clone%s(v %s%s) %s {", t.Name, typ, e.beginFunction(t), typ)
		e.writeDepthCheck(t)

		for _, f := range t.Fields {
			if f.Type.Mutable {
				name := "v." + goName(t, f, isArgs)
				e.p("%s = %s", name, e.cloneExpr(f.Type, name))
			}
		}

		e.p("return v\n}\n")
		e.currentRecursive = nil
	}

	if !isArgs {
		return ""
	}

	e.writeEntryPoints(t, typ, true, true)
	clone := ""
	if t.Mutable {
		clone = ", Clone: clone" + t.Name // arguments are not recursive
	}

	return fmt.Sprintf("%s.Codec[%s]{Append: encode%s, Decode: decode%s%s}", e.wire(), typ, t.Name, t.Name, clone)
}

// writeAllEntryPoints writes encodeT and decodeT for all types that need them. Codecs and maps use these functions.
func (e *emitter) writeAllEntryPoints() {
	for _, t := range e.m.Types.All {
		if e.needsEncode[t] || e.needsDecode[t] {
			e.writeEntryPoints(t, e.typ(t.Go), e.needsEncode[t], e.needsDecode[t])
		}
	}
}

// writeEntryPoints writes encodeT if encode is set, and decodeT if decode is set.
func (e *emitter) writeEntryPoints(t *check.Type, typ string, encode, decode bool) {
	if encode {
		v := "v"
		if t.Class == check.Struct {
			v = "&v"
		}

		e.p("func %s(b []byte, v %s) []byte {", e.declare("encode"+t.Name), typ)
		if t.Recursive {
			v += ", 0"
		}

		// If the caller passes no buffer, the value is encoded into a reused one, and the result is copied out.
		e.p("if b != nil {\nreturn append%s(b, %s)\n}", t.Name, v)
		e.p("s := %s.NewScratch()\nreturn s.Copy(append%s(s.Bytes(), %s))\n}\n", e.wire(), t.Name, v)
	}

	if decode {
		depth := ""
		if t.Recursive {
			depth = ", 0"
		}

		e.p("func %s(b []byte) (v %s, err error) {", e.declare("decode"+t.Name), typ)
		e.p("if err := read%s(b, &v%s); err != nil {", t.Name, depth)
		e.p("var none %s // a value that was decoded in part is not given away\nreturn none, err\n}\nreturn v, nil\n}\n", typ)
	}
}

func (e *emitter) declareFuncs(t *check.Type) string {
	e.declare("append" + t.Name)
	e.declare("read" + t.Name)
	if t.Mutable {
		e.declare("clone" + t.Name)
	}

	return t.Name
}

// goName returns a field's name in Go. In a struct of arguments that is A1, A2 and so on: f.Name is then the parameter's name,
// which appears in error messages.
func goName(t *check.Type, f *check.Field, isArgs bool) string {
	if !isArgs {
		return f.Name
	}
	return fmt.Sprintf("A%d", f.Number)
}

// writeValueFunctions writes the functions of a type that is not a struct. Its value is field 1 of a message.
func (e *emitter) writeValueFunctions(t *check.Type) {
	typ := e.typ(t.Go)
	e.p("func append%s(b []byte, v %s%s) []byte {", e.declareFuncs(t), typ, e.beginFunction(t))
	e.writeDepthCheck(t)
	e.appendField(1, "v", t)
	e.p("return b\n}\n")
	e.currentRecursive = nil
	e.writeReadFunction(t, typ, []messageField{{1, "*v", t.Name, t}})

	if t.Mutable {
		e.p("func clone%s(v %s%s) %s {", t.Name, typ, e.beginFunction(t), typ)
		e.writeDepthCheck(t)
		e.p("return %s\n}\n", e.inlineCloneExpr(t, "v"))
		e.currentRecursive = nil
	}
}

// writeProtoFunctions writes the functions of a protobuf message. A nil message is encoded as an absent field.
func (e *emitter) writeProtoFunctions(t *check.Type) {
	typ := e.typ(t.Go)
	proto := e.use("google.golang.org/protobuf/proto", "proto")
	name := e.declareFuncs(t)
	e.declare("marshal" + name)
	e.declare("unmarshal" + name)
	e.p("// marshal%s panics if the message cannot be encoded: a string in it is no UTF-8.", name)
	e.p("func marshal%s(b []byte, v %s) []byte {", name, typ)
	e.p("b, err := (%s.MarshalOptions{Deterministic: true, AllowPartial: true}).MarshalAppend(b, v)", proto)
	e.p("if err != nil {\npanic(err)\n}\nreturn b\n}\n")
	e.p("func unmarshal%s(b []byte, v *%s) error {", name, typ)
	e.p("if *v == nil {\n*v = new(%s)\n}", strings.TrimPrefix(typ, "*"))
	e.p("return (%s.UnmarshalOptions{Merge: true, AllowPartial: true, RecursionLimit: 1000}).Unmarshal(b, *v)\n}\n", proto)
	e.p("func append%s(b []byte, v %s) []byte {", name, typ)
	e.appendField(1, "v", t)
	e.p("return b\n}\n")
	e.writeReadFunction(t, typ, []messageField{{1, "*v", name, t}})
	e.p("func clone%s(v %s) %s {\nif v == nil {\nreturn nil\n}\nreturn %s.CloneOf(v)\n}\n", name, typ, typ, proto)
}

// Wire types, as in package protowire.
const (
	varintType  = 0
	fixed64Type = 1
	bytesType   = 2
	fixed32Type = 5
)

func wireType(t *check.Type) uint64 {
	switch t.Class {
	case check.Bool, check.Int, check.Uint:
		return varintType
	case check.Float32:
		return fixed32Type
	case check.Float64:
		return fixed64Type
	}

	return bytesType
}

func tag(number uint32, typ uint64) uint64 { return uint64(number)<<3 | typ }

// tagBytes returns the bytes of a tag, as arguments of append.
func tagBytes(number uint32, typ uint64) string {
	var all []string
	for _, c := range binary.AppendUvarint(nil, tag(number, typ)) {
		all = append(all, fmt.Sprintf("%#02x", c))
	}
	return strings.Join(all, ", ")
}

// appendField writes the statements that append v, an expression of type t, as the field with the given number. Zero values are
// mostly left out. wire.AppendText appends a string or bytes with a length prefix, and wire.AppendMoment a timestamp.
func (e *emitter) appendField(number uint32, v string, t *check.Type) {
	w := e.wire()
	tagArgs := tagBytes(number, wireType(t))
	tagSize := len(strings.Split(tagArgs, ","))

	// appendMessage appends v, of type elem, as a nested message, and fills in its length afterwards.
	appendMessage := func(elem *check.Type, v string) {
		e.p("b = %s.Sealed(%s, len(b)+%d)", w, e.appendExpr(elem, "append(b, "+tagArgs+", 0)", v), tagSize+1)
	}
	switch t.Class {
	case check.Bool:
		e.p("if %s {\nb = append(b, %s, 1)\n}", v, tagArgs)
	case check.Int:
		e.p("if %s != 0 {\nb = %s.AppendVarint(append(b, %s), %s.ZigZag(%s))\n}", v, w, tagArgs, w, v)
	case check.Uint:
		e.p("if %s != 0 {\nb = %s.AppendVarint(append(b, %s), uint64(%s))\n}", v, w, tagArgs, v)
	case check.Float32:
		e.p("if x := %s.Bits32(%s); x != 0 {\nb = %s.Append32(append(b, %s), x)\n}", w, v, w, tagArgs)
	case check.Float64:
		e.p("if x := %s.Bits64(%s); x != 0 {\nb = %s.Append64(append(b, %s), x)\n}", w, v, w, tagArgs)
	case check.String, check.Bytes:
		e.p("if len(%s) > 0 {\nb = %s.AppendText(append(b, %s), %s)\n}", v, w, tagArgs, v)
	case check.ByteArray:
		e.p("if %s != (%s{}) {\nb = %s.AppendText(append(b, %s), %s[:])\n}", v, e.typ(t.Go), w, tagArgs, v)
	case check.Time:
		e.p("if !%s.IsZero() {\nb = %s.AppendMoment(append(b, %s), %s)\n}", v, w, tagArgs, v)
	case check.Text, check.Binary:
		e.p("b = %s.AppendBytes(b, %d, %s.Bytes(%s))", w, number, e.marshaler(t), v)
	case check.Ref:
		e.p("b = %s.Append(b, %d, %s)", e.refTypeVar(t), number, v)
	case check.Error:
		e.p("b = %s.AppendErrorField(b, %d, %s, %s)", w, number, v, e.valueErrorTableExpr())
	case check.Proto:
		e.needFunctions(t)
		e.p("if %s != nil {\nb = %s.Sealed(marshal%s(append(b, %s, 0), %s), len(b)+%d)\n}", v, w, t.Name, tagArgs, v, tagSize+1)
	case check.Struct:
		e.p("b = %s.SealedUnlessEmpty(%s, len(b), %d)", w, e.appendExpr(t, "append(b, "+tagArgs+", 0)", v), tagSize+1)
	case check.Pointer:
		e.p("if %s != nil {", v)
		appendMessage(t.Elem, "(*"+v+")")
		e.p("}")
	case check.Slice, check.Array:
		slice := v
		if t.Class == check.Array {
			slice += "[:]"
		}

		switch {
		case t.Elem.Class.Number():
			pack := fmt.Sprintf("b = %s.Sealed(%s.Pack%ss(append(b, %s, 0), %s), len(b)+%d)", w, w, scalarName(t.Elem), tagArgs, slice, tagSize+1)
			if t.Class == check.Slice || t.Len == 0 {
				pack = fmt.Sprintf("if len(%s) > 0 {\n%s\n}", v, pack)
			}
			e.p("%s", pack)
		case t.Elem.Class == check.String:
			e.p("for _, x := range %s {\nb = %s.AppendText(append(b, %s), x)\n}", v, w, tagArgs)
		case t.Elem.Class == check.Text:
			e.p("for _, x := range %s {\nb = %s.AppendText(append(b, %s), %s.Bytes(x))\n}", v, w, tagArgs, e.marshaler(t.Elem))
		default:
			e.p("for i := range %s {", v)
			appendMessage(t.Elem, v+"[i]")
			e.p("}")
		}
	case check.Map:
		e.p("b = %s.AppendMap(b, %d, %s, %s, %s)", w, number, v, e.appendFunc(t.Key), e.appendFunc(t.Elem))
	}
}

// hasWireCodec reports whether package wire encodes a standalone value of t.
func hasWireCodec(t *check.Type) bool { return t.Class.Scalar() || t.Class == check.Ref }

// appendExpr returns an expression that appends v, a variable of type t, to b.
func (e *emitter) appendExpr(t *check.Type, b, v string) string {
	if hasWireCodec(t) {
		return e.appendFunc(t) + "(" + b + ", " + v + ")"
	}

	e.needFunctions(t)
	if t.Class == check.Struct {
		if strings.HasPrefix(v, "(*") {
			v = strings.TrimSuffix(strings.TrimPrefix(v, "(*"), ")")
		} else {
			v = "&" + v
		}
	}

	return "append" + t.Name + "(" + b + ", " + v + e.depthArg(t) + ")"
}

// beginFunction begins a function that encodes or copies a value of t. For a recursive type it returns the parameter that counts
// the depth, and "" otherwise. writeDepthCheck writes the statement that checks that parameter.
func (e *emitter) beginFunction(t *check.Type) string {
	if !t.Recursive {
		return ""
	}
	e.currentRecursive = t
	return ", depth int"
}

func (e *emitter) writeDepthCheck(t *check.Type) {
	if t.Recursive {
		e.p("%s.Nest(depth, %q)", e.wire(), types.TypeString(t.Go, (*types.Package).Name))
	}
}

// depthArg returns the depth argument for a call of appendT or cloneT; "" if t is not recursive.
func (e *emitter) depthArg(t *check.Type) string {
	switch {
	case !t.Recursive:
		return ""
	case e.currentRecursive == nil:
		return ", 0"
	}

	return ", depth+1"
}

// appendFunc returns the function that appends a standalone value of t.
func (e *emitter) appendFunc(t *check.Type) string {
	if t.Class == check.Ref {
		return e.refTypeVar(t) + ".Put"
	}

	if t.Class.Scalar() {
		if t.Class == check.Time {
			return e.wire() + ".PutTime"
		}
		return fmt.Sprintf("%s.Put%s[%s]", e.wire(), scalarName(t), e.typ(t.Go))
	}

	e.needFunctions(t)
	switch {
	case t.Class == check.Struct:
		return fmt.Sprintf("func(b []byte, v %s) []byte { return append%s(b, &v%s) }", e.typ(t.Go), t.Name, e.depthArg(t))
	case t.Recursive:
		return fmt.Sprintf("func(b []byte, v %s) []byte { return append%s(b, v%s) }", e.typ(t.Go), t.Name, e.depthArg(t))
	}

	return "append" + t.Name
}
