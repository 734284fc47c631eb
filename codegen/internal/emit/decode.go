package emit

import (
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
)

// This file prints readT, which decodes the bytes that encode.go describes. In readT, r is a wire.Reader, which keeps the first
// error. r.Next returns the next tag, or 0 at the end.

// messageField is a field of a message, as the decoder needs it. target is the Go expression that it is read into, and path
// is its name in errors.
type messageField struct {
	number uint32
	target string
	path   string
	typ    *check.Type
}

func fieldsOf(t *check.Type, isArgs bool) []messageField {
	var all []messageField
	for _, f := range t.Fields {
		path := f.Name
		if !isArgs {
			path = t.Name + "." + f.Name
		}
		all = append(all, messageField{f.Number, "v." + goName(t, f, isArgs), path, f.Type})
	}

	return all
}

// decodeFunc returns the function that decodes a value of t that is a whole message. outer is the type whose readT is being
// written. In package wire, the names of decoders begin with Take.
func (e *emitter) decodeFunc(t, outer *check.Type) string {
	if t.Class == check.Ref {
		return e.refTypeVar(t) + ".Take"
	}

	if t.Class.Scalar() {
		if t.Class == check.Time {
			return e.wire() + ".TakeTime"
		}
		return fmt.Sprintf("%s.Take%s[%s]", e.wire(), scalarName(t), e.typ(t.Go))
	}

	if t.Recursive && outer.Recursive {
		e.needFunctions(t)
		return fmt.Sprintf("func(b []byte) (v %s, err error) { return v, read%s(b, &v, depth+1) }", e.typ(t.Go), t.Name)
	}

	return e.needDecode(t)
}

// readMessage writes the statement that reads the current field, a message that holds a t, into the variable v. outer is the type
// whose readT is being written.
func (e *emitter) readMessage(t, outer *check.Type, v string) {
	if hasWireCodec(t) {
		e.p("%s = %s.ReadMessage(&r, %s)", v, e.wire(), e.decodeFunc(t, outer))
		return
	}

	e.needFunctions(t)
	depth := ""
	switch {
	case t.Recursive && outer.Recursive:
		depth = ", depth+1"
	case t.Recursive:
		depth = ", 0"
	}

	e.p("r.Fail(read%s(r.Message(), %s%s))", t.Name, addressOf(v), depth)
}

// addressOf returns an expression for the address of the variable v.
func addressOf(v string) string {
	if strings.HasPrefix(v, "*") {
		return v[1:]
	}
	return "&" + v
}

// writeReadFunction writes readT: a loop over the fields of a message, with a case for each tag. The elements of an array are
// collected in a slice, and copied at the end. For a recursive type, readT counts its depth.
func (e *emitter) writeReadFunction(t *check.Type, typ string, fields []messageField) {
	w := e.wire()
	names := e.declare("fieldsOf" + t.Name)
	e.p("var %s = %s.Fields{", names, w)

	for _, f := range fields {
		e.p("{%#02x, %q},", tag(f.number, wireType(f.typ)), f.path)
	}

	e.p("}\n")
	if t.Recursive {
		e.p("func read%s(b []byte, v *%s, depth int) error {", t.Name, typ)
		e.p("if err := %s.Deeper(depth); err != nil {\nreturn err\n}", w)
	} else {
		e.p("func read%s(b []byte, v *%s) error {", t.Name, typ)
	}

	var arrays []messageField
	for _, f := range fields {
		if f.typ.Class == check.Array {
			arrays = append(arrays, f)
			e.p("var a%d []%s", f.number, e.typ(f.typ.Elem.Go))
		}
	}

	e.p("r := %s.NewReader(b, %s)\nfor {\nswitch r.Next() {\ncase 0:", w, names)
	if len(arrays) == 0 {
		e.p("return r.Err()")
	} else {
		e.p("if err := r.Err(); err != nil {\nreturn err\n}")
		for i, f := range arrays {
			fill := fmt.Sprintf("%s.At(%q, %s.FillArray(%s[:], a%d))", w, f.path, w, indexable(f.target), f.number)
			if i == len(arrays)-1 {
				e.p("return %s", fill)
			} else {
				e.p("if err := %s; err != nil {\nreturn err\n}", fill)
			}
		}
	}

	for _, f := range fields {
		e.p("case %#02x: // %s", tag(f.number, wireType(f.typ)), f.path)
		e.readField(f, t)

		// As in protobuf, a list of numbers is also accepted unpacked, with one field per element.
		if f.typ.Elem != nil && f.typ.Class != check.Map && f.typ.Class != check.Pointer && f.typ.Elem.Class.Number() {
			e.p("case %#02x: // %s, not packed", tag(f.number, wireType(f.typ.Elem)), f.path)
			e.readNumber(f)
		}
	}

	if t.Unknown != "" {
		e.p("default:\nv.%s.Keep(&r)\n}\n}\n}\n", t.Unknown)
		return
	}

	e.p("default:\nr.Skip()\n}\n}\n}\n")
}

// indexable returns v, in parentheses if it is a dereference, so that an index expression may follow.
func indexable(v string) string {
	if strings.HasPrefix(v, "*") {
		return "(" + v + ")"
	}
	return v
}

// readNumber writes the statements that read one number of a list.
func (e *emitter) readNumber(f messageField) {
	t := f.typ.Elem
	v := f.target
	if f.typ.Class == check.Array {
		v = e.arrayBuffer(f)
	}

	readExpr := ""
	switch t.Class {
	case check.Int, check.Uint:
		readExpr = fmt.Sprintf("%s.Read%s[%s](&r)", e.wire(), scalarName(t), e.typ(t.Go))
	default:
		readExpr = converted(t, e.typ(t.Go), "r."+scalarName(t)+"()")
	}

	e.p("%s = append(%s, %s)", v, v, readExpr)
}

// arrayBuffer writes a check that the array f has capacity for another element. It returns the slice that collects the elements.
func (e *emitter) arrayBuffer(f messageField) string {
	v := fmt.Sprintf("a%d", f.number)
	e.p("if len(%s) >= %d {\nr.Refuse(%q)\nbreak\n}", v, f.typ.Len, fmt.Sprintf("more than %d elements", f.typ.Len))
	return v
}

// readField writes the statements that read a field. As in protobuf, a field may occur several times: messages are then merged,
// and lists grow. TimePart and wire.ReadPart merge one occurrence into the value so far. r.Text reads a string, and r.Blob a copy
// of bytes. wire.Room reserves capacity in a slice, and wire.More appends a zero element to it.
func (e *emitter) readField(f messageField, outer *check.Type) {
	t := f.typ
	w := e.wire()
	v := f.target
	typ := func() string { return e.typ(t.Go) }
	switch t.Class {
	case check.Bool, check.Float32, check.Float64:
		e.p("%s = %s", v, converted(t, typ(), "r."+scalarName(t)+"()"))
	case check.Int, check.Uint:
		e.p("%s = %s.Read%s[%s](&r)", v, w, scalarName(t), typ())
	case check.String:
		e.p("%s = %s", v, converted(t, typ(), "r.Text()"))
	case check.Bytes:
		e.p("%s = r.Blob()", v)
	case check.ByteArray:
		e.p("r.ByteArray(%s[:])", indexable(v))
	case check.Time:
		e.p("%s = r.TimePart(%s)", v, v)
	case check.Text, check.Binary:
		e.p("%s = %s.Read(&r)", v, e.marshaler(t))
	case check.Ref:
		e.p("%s = %s.ReadPart(&r, %s, %s.Take)", v, w, v, e.refTypeVar(t))
	case check.Error:
		e.p("%s = %s.ReadError(&r, %s)", v, w, e.valueErrorTableExpr())
	case check.Proto:
		e.needFunctions(t)
		e.p("r.Fail(unmarshal%s(r.Message(), %s))", t.Name, addressOf(v))
	case check.Struct:
		e.readMessage(t, outer, v)
	case check.Pointer:
		e.p("if %s == nil {\n%s = new(%s)\n}", v, v, e.typ(t.Elem.Go))
		switch {
		case t.Elem.Class == check.Time:
			e.p("*%s = %s.ReadTime(&r, *%s)", v, w, v)
		case hasWireCodec(t.Elem):
			e.p("*%s = %s.ReadPart(&r, *%s, %s)", v, w, v, e.decodeFunc(t.Elem, outer))
		default:
			e.readMessage(t.Elem, outer, "*"+v)
		}
	case check.Slice, check.Array:
		if t.Class == check.Array {
			v = e.arrayBuffer(f)
		}

		switch {
		case t.Elem.Class.Number():
			e.p("%s = %s.Read%ss(&r, %s)", v, w, scalarName(t.Elem), v)
		case t.Elem.Class == check.String:
			e.p("%s = append(%s.Room(&r, %s), %s)", v, w, v, converted(t.Elem, e.typ(t.Elem.Go), "r.Text()"))
		case t.Elem.Class == check.Text:
			e.p("%s = append(%s.Room(&r, %s), %s.Read(&r))", v, w, v, e.marshaler(t.Elem))
		default:
			e.p("%s = %s.More(&r, %s)", v, w, v)
			e.readMessage(t.Elem, outer, fmt.Sprintf("%s[len(%s)-1]", indexable(v), v))
		}
	case check.Map:
		e.p("%s = %s.ReadMap(&r, %s, %s, %s)", v, w, v, e.decodeFunc(t.Key, outer), e.decodeFunc(t.Elem, outer))
	}
}

// converted returns v converted to typ, unless package wire returns that type already.
func converted(t *check.Type, typ, v string) string {
	if strings.ToLower(scalarName(t)) == typ {
		return v
	}
	return typ + "(" + v + ")"
}
