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
// codec writes, because sets compare their elements by bytes. But JSON may have members in any order, and leave some out. So
// the encoder notes the span of each field that it appends, adds the missing fields, and then puts the spans in order.

// Options say how JSON is read. The zero value works.
type Options struct {
	// MaxSize bounds the JSON, in bytes. The default is 1 MiB.
	MaxSize int
	// MaxDepth bounds how deep objects and arrays are nested. The default is 100.
	MaxDepth int
	// Path is put before the field in errors.
	Path string
	// Observer returns the reference for the string or number by which a client names its observer. If it is nil, only null is
	// accepted: a reference has an address and a secret, which JSON neither shows nor sets.
	Observer func(of *Kind, id string) (wire.ObserverRef, error)
}

const (
	// deepest bounds all nesting. Generated code ends at 1,000 levels of a recursive type, and each may be several here.
	deepest = 4000
	// maxGrowth bounds the encoding, as a multiple of MaxSize. An array that JSON leaves out is encoded in full.
	maxGrowth = 8
)

// FromJSON appends the encoding of a JSON value: the bytes that the generated codec writes for it. The error is an *Error.
func (t *Type) FromJSON(dst, json []byte, o Options) ([]byte, error) {
	maxSize := cmp.Or(o.MaxSize, 1<<20)
	e := encoder{scanner: scan(json, min(cmp.Or(o.MaxDepth, 100), deepest)), out: dst, begin: len(dst), maxSize: maxSize, observer: o.Observer}
	if len(json) > maxSize {
		return dst, tooLarge("JSON", maxSize).in(o.Path)
	}

	// The value names an element or a key of a variable. Without its hidden field it would name another one.
	if t.ambiguous {
		return dst, e.fail(t.Name + ` has a field with json:"-", so JSON cannot tell its values apart. Remove the tag, or call a grain`).in(o.Path)
	}

	if t.Class == Arguments && (e.atEnd() || string(json) == "null") {
		e.scanner = scan([]byte("{}"), 1)
	}

	if err := e.finish(e.alone(t)); err != nil {
		return dst, err.in(o.Path)
	}

	switch encoded := e.out[len(dst):]; {
	case t.bare: // an event that is a string or bytes is stored without a message around it
		text, err := wire.TakeString[string](encoded)
		return append(dst, text...), err
	case t.version > 1 || t.recode != nil: // a stored value gets its layers, or passes the application's codec
		stored, err := t.Stored(encoded)
		if err != nil {
			return dst, e.wrap(err).in(o.Path)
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
	begin, maxSize int
	observer       func(*Kind, string) (wire.ObserverRef, error)
}

// span is a part of an encoding.
type span struct {
	from, to int
	present  bool
}

// open begins a field whose length is not known yet, and returns where its content begins.
func (e *encoder) open(number uint32) int {
	e.out = append(protowire.AppendTag(e.out, protowire.Number(number), protowire.BytesType), 0)
	return len(e.out)
}

// seal writes the length of the field that open has begun.
func (e *encoder) seal(at int) { e.out = wire.Sealed(e.out, at) }

func (e *encoder) sealUnlessEmpty(number uint32, at int) {
	head := protowire.SizeTag(protowire.Number(number)) + 1
	e.out = wire.SealedUnlessEmpty(e.out, at-head, head)
}

// putBytes appends a field, even an empty one.
func (e *encoder) putBytes(number uint32, b []byte) {
	e.out = protowire.AppendBytes(protowire.AppendTag(e.out, protowire.Number(number), protowire.BytesType), b)
}

// alone encodes a value that fills a message.
func (e *encoder) alone(t *Type) *Error {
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
	at := e.open(number)
	err := e.alone(t)
	e.seal(at)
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
		moment, err := e.moment()
		e.out = wire.AppendTime(e.out, protowire.Number(number), moment)
		return err
	case ErrorValue:
		return e.errorValue(number, t.Fields)
	case Struct, Reference, Observer:
		at := e.open(number)
		err := e.alone(t)
		e.sealUnlessEmpty(number, at)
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
		defer e.sealUnlessEmpty(number, e.open(number))
	}

	err := e.array(func(n int) *Error {
		count++
		switch {
		case elem.isPacked():
			bits, err := e.number(elem)
			e.out = appendBits(e.out, elem, bits)
			return err.at(n)
		case elem.Class == String:
			text, err := e.text("a string")
			e.putBytes(number, text)
			return err.at(n)
		}

		return e.wrapped(number, elem).at(n)
	})
	if err == nil && t.Class == Array && count != t.Len {
		return e.fail(wrongLength(t.Len, "elements", count))
	}

	return err
}

// fields encodes a struct, an entry or arguments.
func (e *encoder) fields(t *Type) *Error {
	spans := append(make([]span, 0, 8), make([]span, len(t.Fields))...)
	begin, next := len(e.out), 0
	read := func(n int) *Error {
		if spans[n].present {
			return e.fail("the field is there twice")
		}

		from := len(e.out)
		err := e.member(t, &t.Fields[n])
		spans[n] = span{from, len(e.out), true}
		next = n + 1

		return err
	}

	var err *Error
	if t.Class == Arguments && e.peek() == '[' {
		err = e.array(func(n int) *Error {
			if n >= len(t.Fields) {
				return e.fail("there are too many arguments. " + expectedFields(t))
			}
			return read(n).in(t.Fields[n].Name)
		})
	} else {
		err = e.object(func(name []byte) *Error {
			if n := t.field(name, next); n >= 0 {
				return read(n)
			}
			return e.fail("unknown field. " + expectedFields(t))
		})
	}

	if err != nil {
		return err
	}

	return e.complete(t, begin, spans)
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

func (e *encoder) member(of *Type, f *Field) *Error {
	switch {
	case of.Class == Entry:
		return e.wrapped(f.Number, f.Type)
	case of.isOneArgument():
		return e.alone(f.Type)
	case of.Class == Struct && e.literal("null"):
		e.zero(f.Number, f.Type)
		return nil
	}

	return e.field(f.Number, f.Type)
}

// complete adds the fields that the JSON left out, and puts all in order: sets tell their elements apart by their bytes.
func (e *encoder) complete(t *Type, begin int, spans []span) *Error {
	for n := range spans {
		if spans[n].present {
			continue
		}

		f := &t.Fields[n]
		from := len(e.out)
		if t.Requires(*f) {
			return e.fail("the value is missing").in(f.Name)
		}

		e.zero(f.Number, f.Type)
		spans[n] = span{from, len(e.out), true}
	}

	if (len(e.out)-e.begin)/maxGrowth > e.maxSize {
		return tooLarge("encoded value", maxGrowth*e.maxSize)
	}

	e.arrange(begin, spans)
	return nil
}

// Requires says whether JSON must have one of the type's fields. A struct may gain fields, so it requires none.
func (t *Type) Requires(f Field) bool {
	return t.Class == Entry || t.Class == Arguments && !f.Type.Nullable()
}

// arrange reorders out[begin:], which the spans cover, so that their bytes come in the order of the slice.
func (e *encoder) arrange(begin int, spans []span) {
	at, end := begin, len(e.out)
	for _, s := range spans {
		if s.from == at {
			at = s.to
		}
	}

	if at == end {
		return
	}

	for _, s := range spans {
		e.out = append(e.out, e.out[s.from:s.to]...)
	}

	e.out = append(e.out[:begin], e.out[end:]...)
}

// zero encodes the zero value as a field. That is nothing, except for arrays.
func (e *encoder) zero(number uint32, t *Type) {
	switch {
	case t.Class == Struct:
		at := e.open(number)
		e.zeroAlone(t)
		e.sealUnlessEmpty(number, at)
	case t.Class == Array && t.Of[0].isPacked():
		at := e.open(number)
		for range t.Len {
			e.out = appendBits(e.out, t.Of[0], 0)
		}
		e.sealUnlessEmpty(number, at)
	case t.Class == Array:
		for range t.Len {
			at := e.open(number)
			e.zeroAlone(t.Of[0])
			e.seal(at)
		}
	}
}

func (e *encoder) zeroAlone(t *Type) {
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
	begin := len(e.out)
	note := func(from int) { spans = append(spans, span{from, len(e.out), true}) }
	if t.Of[0].NamesMembers() {
		err = e.object(func(name []byte) *Error {
			defer note(len(e.out))
			return e.namedEntry(number, t, name)
		})
	} else {
		err = e.array(func(n int) *Error {
			defer note(len(e.out))
			return e.wrapped(number, t.entry).at(n)
		})
	}

	if err != nil {
		return err
	}

	// A span is the field of one entry. Its content is the entry, whose first field has the key.
	key := func(s span) []byte { return content(content(e.out[s.from:s.to])) }

	// slices.SortFunc would add a copy of the sort to each program in WebAssembly.
	sort.Slice(spans, func(i, j int) bool { return bytes.Compare(key(spans[i]), key(spans[j])) < 0 })
	for n := 1; n < len(spans); n++ {
		if bytes.Equal(key(spans[n-1]), key(spans[n])) {
			return e.fail("a key is there twice")
		}
	}

	e.arrange(begin, spans)
	return nil
}

// content returns the bytes of the first field of a message that the encoder wrote.
func content(message []byte) []byte {
	_, _, size := protowire.ConsumeTag(message)
	b, _ := protowire.ConsumeBytes(message[size:])
	return b
}

func (e *encoder) namedEntry(number uint32, t *Type, name []byte) *Error {
	defer e.seal(e.open(number))

	key := e.open(1)
	if t.Of[0].Class == String {
		e.out = wire.PutBytes(e.out, name)
	} else {
		bits, err := e.integer(t.Of[0], name)
		if err != nil {
			return err
		}
		e.out = wire.PutUint(e.out, bits)
	}

	e.seal(key)
	return e.wrapped(2, t.Of[1])
}

func (e *encoder) reference(t *Type) *Error {
	if e.literal("null") {
		return nil
	}
	if t.withKind && e.peek() == '{' {
		return e.referenceWithKind()
	}

	key, err := e.numeral("the key of a grain")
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

	id, err := e.numeral("the id of an observer")
	if err != nil {
		return err
	}

	ref, refused := e.observer(t.To, string(id))

	// An observer's type embeds a wire.ObserverRef, whose fields are Node, Run and Number.
	embedded := t.Fields[0]
	number := func(field int) protowire.Number { return protowire.Number(embedded.Type.Fields[field].Number) }
	at := e.open(embedded.Number)
	e.out = wire.AppendString(e.out, number(0), ref.Node)
	e.out = wire.AppendUint(e.out, number(1), ref.Run)
	e.out = wire.AppendUint(e.out, number(2), ref.Number)
	e.sealUnlessEmpty(embedded.Number, at)

	return e.wrap(refused)
}
