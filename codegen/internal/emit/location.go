package emit

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file prints the code for location transparency, the setting with which local calls behave like remote calls: clone
// functions that produce the same result as encoding and decoding would, functions that bound the size of arguments and results,
// and the tables that encode errors. grains/wire/location.go explains how calls use them.

// markTimesAndErrorsMutable marks the types that hold a time or an error as mutable, so that they get clone functions. A plain
// copy of such a value differs from a decoded one.
func (e *emitter) markTimesAndErrorsMutable() {
	changesOnTheWire := func(t *check.Type) bool { return t.Class == check.Time || t.Class == check.Error }
	for _, t := range e.m.Types.All {
		if hasPart(t, changesOnTheWire, map[*check.Type]bool{}) {
			t.Mutable = true
		}
	}
}

// hasPart reports whether t, or a type inside it, matches.
func hasPart(t *check.Type, matches func(*check.Type) bool, seen map[*check.Type]bool) bool {
	if t == nil || seen[t] {
		return false
	}
	seen[t] = true

	if matches(t) || hasPart(t.Elem, matches, seen) || hasPart(t.Key, matches, seen) {
		return true
	}
	return slices.ContainsFunc(t.Fields, func(f *check.Field) bool { return hasPart(f.Type, matches, seen) })
}

// methodErrorTableName returns the name of the table that encodes the errors of methods, or "" if they need none.
func (e *emitter) methodErrorTableName() string {
	switch {
	case e.transparent:
		return "methodErrorTable"
	case len(e.m.Errors) > 0:
		return "errorTable"
	}

	return ""
}

// writeMethodErrorTable writes the error table for methods with location transparency. Sagas store their errors, so they keep
// using errorTable, which writeErrors writes.
func (e *emitter) writeMethodErrorTable() {
	if !e.transparent || len(e.m.Interfaces) == 0 {
		return
	}

	entries := ""
	if len(e.m.Errors) > 0 {
		entries = ", Errors: errorTable.Errors"
	}
	e.p("var %s = &%s.ErrorTable{Package: %q%s, Transparent: true}\n", e.declare("methodErrorTable"), e.wire(), e.m.Package.Path, entries)
}

// writeErrorStructMethods writes the method GrainErrorTable for each error struct, which lets the error keep its type when a
// grain of another package returns it. The method is used if that other package has location transparency, so it is written even
// if this package does not.
func (e *emitter) writeErrorStructMethods() {
	written := map[*check.Type]bool{}
	for _, d := range e.m.Errors {
		// If both T and *T are errors, T comes first, and its method serves both.
		if d.Type == nil || written[d.Type.Elem] {
			continue
		}
		written[d.Type] = true

		e.p("// GrainErrorTable lets the error keep its type when a grain of another package returns it.")
		e.p("func (%s) GrainErrorTable() *%s.ErrorTable { return errorTable }\n", e.typ(d.Type.Go), e.wire())
	}
}

// Upper bounds, in bytes, on the output of the encoder. A field's number has 29 bits, and a length has fewer than 35.
const (
	tagBound     = 5
	framingBound = tagBound + 5 // a tag and a length
	numberBound  = tagBound + 10
	timeBound    = framingBound + 18
)

// operand is an expression of generated code, and its type.
type operand struct {
	expr string
	typ  *check.Type
}

// writeSizeFields writes the fields of a wire.Method or a wire.StreamMethod that bound the sizes of m's arguments and results.
// argsType is the Go type of the arguments, and resultField is "Result" or "Element".
func (e *emitter) writeSizeFields(m *check.Method, argsType, resultField string) {
	if !e.transparent || m.Durable { // A durable call is always encoded, and has a lower size limit than other calls.
		return
	}

	var args []operand
	for n, p := range m.Params {
		args = append(args, operand{fmt.Sprintf("v.A%d", n+1), p.Type})
	}
	if len(args) == 1 {
		args[0].expr = "v"
	}
	e.writeSizeField("ArgsSize", argsType, args)

	if m.Result != nil {
		e.writeSizeField(resultField+"Size", e.typ(m.Result.Go), []operand{{"v", m.Result}})
	}
}

// writeSizeField writes one such field, unless the values are always small. parts make up a value v of the type goType.
func (e *emitter) writeSizeField(name, goType string, parts []operand) {
	total, fixed := fixedBoundOfAll(parts)
	if fixed && total <= wire.SmallMessage {
		return
	}

	e.p("%s: func(v %s) (s int) {", name, goType)
	isRecursive := func(t *check.Type) bool { return t.Recursive }
	if slices.ContainsFunc(parts, func(p operand) bool { return hasPart(p.typ, isRecursive, map[*check.Type]bool{}) }) {
		e.p("defer %s.UnboundedIfDeep(&s)", e.wire())
	}
	e.p("return %s\n},", e.boundOfAll(0, parts))
}

// fixedBound returns the maximum number of bytes that a value of t takes as a field, or as a whole message. fixed is false if
// that depends on the value.
func fixedBound(t *check.Type) (bound int64, fixed bool) {
	switch {
	case t.Recursive:
		return 0, false
	case t.Class.Number():
		return numberBound, true
	case t.Class == check.Time:
		return timeBound, true
	case t.Class == check.ByteArray:
		return framingBound + t.Len, true
	case t.Class == check.Pointer:
		bound, fixed = fixedBound(t.Elem)
		return framingBound + bound, fixed
	case t.Class == check.Array:
		bound, fixed = elementBound(t)
		return framingBound + t.Len*bound, fixed
	case t.Class == check.Struct && t.Unknown == "":
		bound, fixed = fixedBoundOfAll(fieldOperands(t))
		return framingBound + bound, fixed
	}

	return 0, false
}

func fixedBoundOfAll(parts []operand) (total int64, fixed bool) {
	for _, p := range parts {
		bound, fixed := fixedBound(p.typ)
		if !fixed {
			return 0, false
		}
		total += bound
	}

	return total, true
}

// elementBound is fixedBound for one element of a slice or an array. Numbers are packed, with seven bits per byte at worst.
func elementBound(list *check.Type) (bound int64, fixed bool) {
	if list.Elem.Class.Number() {
		return int64(list.Elem.Bits()+6) / 7, true
	}

	bound, fixed = fixedBound(list.Elem)
	return framingBound + bound, fixed
}

// fieldOperands returns the fields of a struct v.
func fieldOperands(t *check.Type) []operand {
	var fields []operand
	for _, f := range t.Fields {
		fields = append(fields, operand{"v." + f.Name, f.Type})
	}
	return fields
}

// boundOfAll returns an expression for constant plus an upper bound of the size of parts.
func (e *emitter) boundOfAll(constant int64, parts []operand) string {
	var terms []string
	for _, p := range parts {
		if bound, fixed := fixedBound(p.typ); fixed {
			constant += bound
			continue
		}

		constant += framingBound
		terms = append(terms, e.contentBound(p))
	}
	return strings.Join(append([]string{strconv.FormatInt(constant, 10)}, terms...), " + ")
}

// contentBound returns an expression for an upper bound of the size of v without its first tag and length.
func (e *emitter) contentBound(v operand) string {
	t := v.typ
	switch t.Class {
	case check.String, check.Bytes:
		return "len(" + v.expr + ")"
	case check.Text, check.Binary:
		return fmt.Sprintf("%s.Size(%s)", e.marshaler(t), v.expr)
	case check.Ref:
		return fmt.Sprintf("%s.RefSize(%s)", e.wire(), v.expr)
	case check.Error:
		return fmt.Sprintf("len(%s.AppendErrorField(nil, 1, %s, %s))", e.wire(), v.expr, e.valueErrorTableExpr())
	case check.Proto:
		return fmt.Sprintf("%s.Size(%s)", e.use("google.golang.org/protobuf/proto", "proto"), v.expr)
	case check.Slice:
		if bytesPerElement, fixed := elementBound(t); fixed {
			return fmt.Sprintf("%d*len(%s)", bytesPerElement, v.expr)
		}
	}

	name := "sizeBound" + t.Name
	if !e.declared[name] {
		e.declare(name)
		e.sizeQueue = append(e.sizeQueue, t)
	}

	return name + "(" + v.expr + e.depthArg(t) + ")"
}

// writeSizeFunctions writes the functions that contentBound has asked for.
func (e *emitter) writeSizeFunctions() {
	for len(e.sizeQueue) > 0 {
		t := e.sizeQueue[0]
		e.sizeQueue = e.sizeQueue[1:]

		e.p("func sizeBound%s(v %s%s) (s int) {", t.Name, e.typ(t.Go), e.beginFunction(t))
		e.writeDepthCheck(t)
		e.writeSizeStatements(t)
		e.p("}\n")
		e.currentRecursive = nil
	}
}

// writeSizeStatements writes the body of sizeBoundT.
func (e *emitter) writeSizeStatements(t *check.Type) {
	switch t.Class {
	case check.Struct:
		sum := e.boundOfAll(0, fieldOperands(t))
		if t.Unknown != "" {
			sum += " + v." + t.Unknown + ".Len()"
		}
		e.p("return %s", sum)

	case check.Pointer:
		e.p("if v == nil {\nreturn 0\n}")
		e.p("return %s", e.boundOfAll(0, []operand{{"*v", t.Elem}}))

	case check.Slice, check.Array:
		e.p("for _, x := range v {\ns += %s\n}\nreturn s", e.boundOfAll(framingBound, []operand{{"x", t.Elem}}))

	case check.Map:
		e.writeMapSizeStatements(t)
	}
}

func (e *emitter) writeMapSizeStatements(t *check.Type) {
	const entryFraming = 3 * framingBound // the framing of the entry, of its key and of its value
	entry := e.boundOfAll(entryFraming, []operand{{"key", t.Key}, {"x", t.Elem}})

	_, fixedKey := fixedBound(t.Key)
	_, fixedValue := fixedBound(t.Elem)
	variables := "key, x"
	switch {
	case fixedKey && fixedValue:
		e.p("return %s * len(v)", entry)
		return
	case fixedKey:
		variables = "_, x"
	case fixedValue:
		variables = "key"
	}
	e.p("for %s := range v {\ns += %s\n}\nreturn s", variables, entry)
}
