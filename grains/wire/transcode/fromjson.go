package transcode

import (
	"bytes"
	"cmp"
	"sort"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file turns JSON into the protobuf encoding of a Type, in one pass. The bytes must be exactly those that the generated
// codec writes, because sets compare their elements by bytes. But JSON may have members in any order, and leave some out. So the
// encoder records the span of each field that it appends, adds the missing fields, and then puts the spans in order.

// Options controls how JSON is read. The zero value is ready for use.
type Options struct {
	// MaxSize bounds the JSON, in bytes. The default is 1 MiB.
	MaxSize int
	// MaxDepth bounds how deeply objects and arrays are nested. The default is 100.
	MaxDepth int
	// Path is prepended to the field's path in errors.
	Path string
	// Observer returns the reference for the string or number by which a client names its observer. If it is nil, only null is
	// accepted: a reference has an address and a secret, which JSON neither shows nor sets.
	Observer func(of *Kind, id string) (wire.ObserverRef, error)
}

const (
	// depthLimit limits all nesting. Generated code stops at 1,000 levels of a recursive type, and each of those may take several
	// levels here.
	depthLimit = 4000
	// maxGrowth bounds the encoding, as a multiple of MaxSize. An array that JSON leaves out is encoded in full.
	maxGrowth = 8
)

// FromJSON appends the encoding of a JSON value: the bytes that the generated codec writes for it. The error is an *Error.
func (t *Type) FromJSON(dst, json []byte, o Options) ([]byte, error) {
	maxSize := cmp.Or(o.MaxSize, 1<<20)
	e := encoder{scanner: newScanner(json, min(cmp.Or(o.MaxDepth, 100), depthLimit)), out: dst, start: len(dst), maxSize: maxSize, observer: o.Observer}
	if len(json) > maxSize {
		return dst, tooLarge("JSON", maxSize).inField(o.Path)
	}

	// The value identifies an element or a key of a variable, and has a field that JSON omits (json:"-"). Without that field it
	// would identify a different element or key.
	if t.ambiguous {
		return dst, e.fail(t.Name + ` has a field with json:"-", so JSON cannot tell its values apart. Remove the tag, or call a grain`).inField(o.Path)
	}

	if t.Class == Arguments && (e.atEnd() || string(json) == "null") {
		e.scanner = newScanner([]byte("{}"), 1)
	}

	if err := e.finish(e.standalone(t)); err != nil {
		return dst, err.inField(o.Path)
	}

	switch encoded := e.out[len(dst):]; {
	case t.storedRaw: // an event that is a string or bytes is stored without a message around it
		text, err := wire.TakeString[string](encoded)
		return append(dst, text...), err
	case t.version > 1 || t.recode != nil: // a stored value is tagged with its version, or passes through the application's codec
		stored, err := t.Stored(encoded)
		if err != nil {
			return dst, e.wrap(err).inField(o.Path)
		}
		return append(dst, stored...), nil
	}

	return e.out, nil
}

func tooLarge(what string, limit int) *Error {
	return &Error{Reason: "the " + what + " has more than " + strconv.Itoa(limit) + " bytes. Send less at once", Cause: wire.ErrTooLarge}
}

// encoder reads JSON and appends its encoding, in one pass.
type encoder struct {
	scanner
	out            []byte
	start, maxSize int
	observer       func(*Kind, string) (wire.ObserverRef, error)
}

// span is the byte range of one field in an encoding. present is false if the field has not been seen.
type span struct {
	start, end int
	present    bool
}

// beginField begins a field whose length is not known yet, and returns where its content begins.
func (e *encoder) beginField(number uint32) int {
	e.out = append(protowire.AppendTag(e.out, protowire.Number(number), protowire.BytesType), 0)
	return len(e.out)
}

// endField writes the length of the field that beginField has begun.
func (e *encoder) endField(start int) { e.out = wire.Sealed(e.out, start) }

func (e *encoder) endFieldUnlessEmpty(number uint32, start int) {
	headerLen := protowire.SizeTag(protowire.Number(number)) + 1
	e.out = wire.SealedUnlessEmpty(e.out, start-headerLen, headerLen)
}

// putBytes appends a field, even an empty one.
func (e *encoder) putBytes(number uint32, b []byte) {
	e.out = protowire.AppendBytes(protowire.AppendTag(e.out, protowire.Number(number), protowire.BytesType), b)
}

// standalone encodes a value as a whole message.
func (e *encoder) standalone(t *Type) *Error {
	switch t.Class {
	case Struct, Entry, Arguments:
		return e.fields(t)
	case Reference:
		return e.reference(t)
	case Observer:
		return e.observerRef(t)
	}

	return e.field(1, t)
}

// wrapped encodes a value as a message in a field, even an empty one.
func (e *encoder) wrapped(number uint32, t *Type) *Error {
	start := e.beginField(number)
	err := e.standalone(t)
	e.endField(start)
	return err
}

// field encodes a value as a field, which is left out if it is zero.
func (e *encoder) field(number uint32, t *Type) *Error {
	canBeNil := t.Nullable() || t.Class == Slice || t.Class == Map || t.Class == Bytes
	if canBeNil && e.literal("null") {
		return nil
	}

	switch t.Class {
	case Bool, Int, Uint, Float:
		bits, err := e.number(t)
		if bits != 0 {
			e.out = appendBits(protowire.AppendTag(e.out, protowire.Number(number), t.wireType()), t, bits)
		}
		return err
	case String:
		text, err := e.text("a string")
		e.out = wire.AppendBytes(e.out, protowire.Number(number), text)
		return err
	case Bytes, ByteArray:
		return e.binary(number, t)
	case Proto:
		return e.protoMessage(number, t)
	case Time:
		timestamp, err := e.timestamp()
		e.out = wire.AppendTime(e.out, protowire.Number(number), timestamp)
		return err
	case ErrorValue:
		return e.errorValue(number, t.Fields)
	case Struct, Reference, Observer:
		start := e.beginField(number)
		err := e.standalone(t)
		e.endFieldUnlessEmpty(number, start)
		return err
	case Pointer:
		if t.Of[0].Nullable() {
			return e.list(number, &Type{Class: Array, Len: 1, Of: t.Of})
		}
		return e.wrapped(number, t.Of[0])
	case Slice, Array:
		return e.list(number, t)
	case Map:
		return e.entries(number, t)
	case Nothing:
		return e.expected("null")
	}

	return e.fail(t.Name + " has no JSON form")
}

func (e *encoder) binary(number uint32, t *Type) *Error {
	b, err := e.blob()
	switch {
	case err != nil:
		return err
	case t.Class == ByteArray && len(b) != t.Len:
		return e.fail(wrongLength(t.Len, "bytes", len(b)))
	case t.Class == ByteArray && bytes.Count(b, []byte{0}) == len(b), t.Class == Bytes && len(b) == 0:
		return nil
	}

	e.putBytes(number, b)
	return nil
}

func wrongLength(want int, what string, found int) string {
	return "expected " + strconv.Itoa(want) + " " + what + ", found " + strconv.Itoa(found)
}

func (e *encoder) list(number uint32, t *Type) *Error {
	elem := t.Of[0]
	count := 0
	if elem.isPacked() {
		defer e.endFieldUnlessEmpty(number, e.beginField(number))
	}

	err := e.array(func(n int) *Error {
		count++
		switch {
		case elem.isPacked():
			bits, err := e.number(elem)
			e.out = appendBits(e.out, elem, bits)
			return err.atIndex(n)
		case elem.Class == String:
			text, err := e.text("a string")
			e.putBytes(number, text)
			return err.atIndex(n)
		}

		return e.wrapped(number, elem).atIndex(n)
	})
	if err == nil && t.Class == Array && count != t.Len {
		return e.fail(wrongLength(t.Len, "elements", count))
	}

	return err
}

// fields encodes a struct, an entry or arguments.
func (e *encoder) fields(t *Type) *Error {
	spans := append(make([]span, 0, 8), make([]span, len(t.Fields))...)
	start, next := len(e.out), 0
	read := func(n int) *Error {
		if spans[n].present {
			return e.fail("the field is there twice")
		}

		fieldStart := len(e.out)
		err := e.member(t, &t.Fields[n])
		spans[n] = span{fieldStart, len(e.out), true}
		next = n + 1

		return err
	}

	var err *Error
	if t.Class == Arguments && e.peek() == '[' {
		err = e.array(func(n int) *Error {
			if n >= len(t.Fields) {
				return e.fail("there are too many arguments. " + expectedFields(t))
			}
			return read(n).inField(t.Fields[n].Name)
		})
	} else {
		err = e.object(func(name []byte) *Error {
			if n := t.findField(name, next); n >= 0 {
				return read(n)
			}
			return e.fail("unknown field. " + expectedFields(t))
		})
	}

	if err != nil {
		return err
	}

	return e.completeFields(t, start, spans)
}

func expectedFields(t *Type) string {
	var names []string
	for _, f := range t.Fields {
		if f.Name != Hidden {
			names = append(names, f.Name)
		}
	}

	return "Expected: " + cmp.Or(strings.Join(names, ", "), "none")
}

func (e *encoder) member(parent *Type, f *Field) *Error {
	switch {
	case parent.Class == Entry:
		return e.wrapped(f.Number, f.Type)
	case parent.isOneArgument():
		return e.standalone(f.Type)
	case parent.Class == Struct && e.literal("null"):
		e.zero(f.Number, f.Type)
		return nil
	}

	return e.field(f.Number, f.Type)
}

// completeFields adds the fields that the JSON omitted, and puts all fields in order, because sets compare their elements by
// their bytes.
func (e *encoder) completeFields(t *Type, start int, spans []span) *Error {
	for n := range spans {
		if spans[n].present {
			continue
		}

		f := &t.Fields[n]
		fieldStart := len(e.out)
		if t.Requires(*f) {
			return e.fail("the value is missing").inField(f.Name)
		}

		e.zero(f.Number, f.Type)
		spans[n] = span{fieldStart, len(e.out), true}
	}

	if (len(e.out)-e.start)/maxGrowth > e.maxSize {
		return tooLarge("encoded value", maxGrowth*e.maxSize)
	}

	e.reorder(start, spans)
	return nil
}

// Requires reports whether JSON must have one of the type's fields. A struct may gain fields, so it requires none.
func (t *Type) Requires(f Field) bool {
	return t.Class == Entry || t.Class == Arguments && !f.Type.Nullable()
}

// reorder rearranges out[start:], which the spans cover, so that their bytes follow the order of the slice.
func (e *encoder) reorder(start int, spans []span) {
	offset, end := start, len(e.out)
	for _, s := range spans {
		if s.start == offset {
			offset = s.end
		}
	}

	if offset == end {
		return
	}

	for _, s := range spans {
		e.out = append(e.out, e.out[s.start:s.end]...)
	}

	e.out = append(e.out[:start], e.out[end:]...)
}

// zero encodes the zero value as a field. That writes nothing, except for arrays.
func (e *encoder) zero(number uint32, t *Type) {
	switch {
	case t.Class == Struct:
		start := e.beginField(number)
		e.zeroStandalone(t)
		e.endFieldUnlessEmpty(number, start)
	case t.Class == Array && t.Of[0].isPacked():
		start := e.beginField(number)
		for range t.Len {
			e.out = appendBits(e.out, t.Of[0], 0)
		}
		e.endFieldUnlessEmpty(number, start)
	case t.Class == Array:
		for range t.Len {
			start := e.beginField(number)
			e.zeroStandalone(t.Of[0])
			e.endField(start)
		}
	}
}

func (e *encoder) zeroStandalone(t *Type) {
	if t.Class != Struct {
		e.zero(1, t)
		return
	}

	for _, f := range t.Fields {
		e.zero(f.Number, f.Type)
	}
}

// entries encodes a map, sorted by the encoded keys.
func (e *encoder) entries(number uint32, t *Type) (err *Error) {
	var spans []span
	start := len(e.out)
	recordSpan := func(entryStart int) { spans = append(spans, span{entryStart, len(e.out), true}) }
	if t.Of[0].NamesMembers() {
		err = e.object(func(name []byte) *Error {
			defer recordSpan(len(e.out))
			return e.namedEntry(number, t, name)
		})
	} else {
		err = e.array(func(n int) *Error {
			defer recordSpan(len(e.out))
			return e.wrapped(number, t.entry).atIndex(n)
		})
	}

	if err != nil {
		return err
	}

	// A span is the field of one entry. Its content is the entry, whose first field has the key.
	key := func(s span) []byte { return firstFieldBytes(firstFieldBytes(e.out[s.start:s.end])) }

	// slices.SortFunc would add a copy of the sort to each program in WebAssembly.
	sort.Slice(spans, func(i, j int) bool { return bytes.Compare(key(spans[i]), key(spans[j])) < 0 })
	for n := 1; n < len(spans); n++ {
		if bytes.Equal(key(spans[n-1]), key(spans[n])) {
			return e.fail("a key is there twice")
		}
	}

	e.reorder(start, spans)
	return nil
}

// firstFieldBytes returns the bytes of the first field of a message that the encoder wrote.
func firstFieldBytes(message []byte) []byte {
	_, _, size := protowire.ConsumeTag(message)
	b, _ := protowire.ConsumeBytes(message[size:])
	return b
}

func (e *encoder) namedEntry(number uint32, t *Type, name []byte) *Error {
	defer e.endField(e.beginField(number))

	key := e.beginField(1)
	if t.Of[0].Class == String {
		e.out = wire.PutBytes(e.out, name)
	} else {
		bits, err := e.integer(t.Of[0], name)
		if err != nil {
			return err
		}
		e.out = wire.PutUint(e.out, bits)
	}

	e.endField(key)
	return e.wrapped(2, t.Of[1])
}

func (e *encoder) reference(t *Type) *Error {
	if e.literal("null") {
		return nil
	}
	if t.allowsOtherKind && e.peek() == '{' {
		return e.referenceWithKind()
	}

	key, err := e.numberOrString("the key of a grain")
	if err == nil && t.To != nil {
		err = e.wrap(t.To.CheckKey(string(key)))
	}

	e.putBytes(1, key)
	return err
}

func (e *encoder) observerRef(t *Type) *Error {
	if e.literal("null") {
		return nil
	}
	if e.observer == nil || t.To == nil {
		return e.fail("an observer cannot be passed here. Pass null, or call over a WebSocket")
	}

	id, err := e.numberOrString("the id of an observer")
	if err != nil {
		return err
	}

	ref, observerErr := e.observer(t.To, string(id))

	// An observer's type embeds a wire.ObserverRef, whose fields are Node, Run and Number.
	embedded := t.Fields[0]
	number := func(field int) protowire.Number { return protowire.Number(embedded.Type.Fields[field].Number) }
	start := e.beginField(embedded.Number)
	e.out = wire.AppendString(e.out, number(0), ref.Node)
	e.out = wire.AppendUint(e.out, number(1), ref.Run)
	e.out = wire.AppendUint(e.out, number(2), ref.Number)
	e.endFieldUnlessEmpty(embedded.Number, start)

	return e.wrap(observerErr)
}
