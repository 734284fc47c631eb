package client

import (
	"cmp"
	"fmt"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file maps Go types to TypeScript. For each type it produces a tsMapping: the TypeScript type, and an expression for the
// codec of the runtime library (imported as $) that converts it from and to JSON. typescript.go calls tsFile.mappingOf. A struct
// or a recursive type X is declared on first use, with its codec in the constant $X. typescript_unions.go declares string types
// with constants. All other types are written inline where they are used.

// tsMapping is what a Go type maps to: the TypeScript type, and the expression for its codec.
type tsMapping struct{ typ, codec string }

func (f tsMapping) orNull() tsMapping {
	return tsMapping{f.typ + " | null", runtimeCall("nullable", f.codec)}
}

var basicMappings = map[check.Class]tsMapping{
	check.Bool: {"boolean", "$.boolean"}, check.String: {"string", "$.string"}, check.Time: {"Date", "$.time"},
	check.Float32: {"number", "$.float"}, check.Float64: {"number", "$.float"},
	check.Bytes: {"Uint8Array", "$.bytes"}, check.ByteArray: {"Uint8Array", "$.bytes"},
	check.Text: {"string", "$.string"}, check.Binary: {"Uint8Array", "$.bytes"},
	check.Error: {"$.ErrorValue | null", "$.errorValue"},
}

// mappingOf returns the mapping of t, and declares t first if it needs a declaration.
func (s *tsFile) mappingOf(t *check.Type) tsMapping {
	if union := s.union(t); union != "" {
		return tsMapping{union + " | string", "$.string"}
	}
	if _, ok := asDeclaredType(t); !ok {
		return s.inlineMapping(t)
	}

	id := typeIdentity(t)
	if s.declared[id] == "" {
		s.declared[id] = s.exporter.exportType(s.taken, t)
		s.declare(s.declared[id], t)
	}

	return tsMapping{s.declared[id], "$" + s.declared[id]}
}

func (s *tsFile) declare(name string, t *check.Type) {
	var typ, codec string
	if t.Class == check.Struct {
		for _, field := range members(t) {
			f := s.mappingOf(field.Type)
			typ += fmt.Sprintf("%s  %s: %s;\n", s.comment("  ", field.Pos), property(field.JSON), f.typ)
			codec += fmt.Sprintf("  %s: %s,\n", property(field.JSON), f.codec)
		}

		typ = "interface " + name + " {\n" + typ + "}"
		codec = runtimeCall("struct<"+name+">", "() => ({\n"+codec+"})")
	} else {
		f := s.inlineMapping(t)
		typ = "type " + name + " = " + f.typ + ";"
		codec = runtimeCall("lazy<"+name+">", "() => "+f.codec)
	}

	fmt.Fprintf(&s.types, "\n%sexport %s\nconst $%s: $.Codec<%[3]s> = %s%s;\n", s.comment("", t.Pos), typ, name, pureAnnotation, codec)
}

// inlineMapping returns the mapping of t written inline, without a declaration of its own.
func (s *tsFile) inlineMapping(t *check.Type) tsMapping {
	switch t.Class {
	case check.Int, check.Uint:
		// int64 and uint64 are always bigint, and integers of up to 32 bits always number. That leaves Go's int and uint.
		if kind := t.Go.Underlying().(*types.Basic).Kind(); kind == types.Int64 || kind == types.Uint64 {
			return tsMapping{"bigint", "$.bigint"}
		}
		if t.Bits() <= 32 {
			return tsMapping{"number", "$.smallInt"}
		}

		return tsMapping{"$.Int", "$.int"}
	case check.Proto:
		if t.ProtoJSON {
			return s.messageMapping(t)
		}
		return basicMappings[check.Bytes].orNull()
	case check.Ref:
		if name := s.interfaces[t.Go]; name != "" {
			return tsMapping{"$.GrainRef<" + name + ", " + keyMapping(t.Ref).typ + "> | null", runtimeCall("grainRef", "() => "+name)}
		}
		// The file does not declare the interface, so the reference is only its key.
		return keyMapping(t.Ref).orNull()
	case check.Pointer:
		f := s.mappingOf(t.Elem)
		if isNullable(t.Elem) {
			// null could stand for the pointer or for its target, so the target is wrapped in a one-element array.
			return tsMapping{"[" + f.typ + "] | null", runtimeCall("boxed", f.codec)}
		}

		return f.orNull()
	case check.Slice, check.Array:
		f := s.mappingOf(t.Elem)
		if isNullable(t.Elem) || s.union(t.Elem) != "" {
			f.typ = "(" + f.typ + ")"
		}
		return tsMapping{f.typ + "[]", runtimeCall("array", f.codec)}
	case check.Map:
		return s.mappingOfMap(t)
	case check.Struct, check.Entry, check.Pair:
		return s.objectMapping(t)
	}

	return basicMappings[t.Class]
}

func (s *tsFile) mappingOfMap(t *check.Type) tsMapping {
	key, value := s.mappingOf(t.Key), s.mappingOf(t.Elem)
	switch typ := "Map<" + key.typ + ", " + value.typ + ">"; {
	case isInteger(t.Key):
		return tsMapping{typ, runtimeCall("integerMap", key.codec, value.codec)}
	case t.Key.Class != check.String:
		return tsMapping{typ, runtimeCall("entryMap", key.codec, value.codec)}
	case t.Recursive: // an alias of a Record must not contain itself
		return tsMapping{"{ [key: string]: " + value.typ + " }", runtimeCall("record", value.codec)}
	}

	return tsMapping{"Record<string, " + value.typ + ">", runtimeCall("record", value.codec)}
}

// objectMapping returns the mapping of an observer reference, or of an object without a declaration: an entry, a pair or an empty
// struct.
func (s *tsFile) objectMapping(t *check.Type) tsMapping {
	if isObserverRef(t) {
		name := "never"
		if o := t.Observer(); o != nil {
			name = cmp.Or(s.interfaces[o.Type()], "unknown")
		}
		return tsMapping{"$.ObserverRef<" + name + "> | null", runtimeCall("observerRef<" + name + ">")}
	}

	var fields, codecs []string
	for _, field := range members(t) {
		f := s.mappingOf(field.Type)
		fields, codecs = append(fields, field.JSON+": "+f.typ), append(codecs, field.JSON+": "+f.codec)
	}

	return tsMapping{braced(fields, "; "), runtimeCall("struct", "() => ("+braced(codecs, ", ")+")")}
}

// keyMapping returns the mapping of the key of a grain or a family, which is sent as text.
func keyMapping(key types.Type) tsMapping {
	f := keyPart(key)
	if _, isStruct := key.Underlying().(*types.Struct); isStruct {
		f.codec = pureAnnotation + runtimeCall("structKey<"+f.typ+">", f.codec)
	}
	return f
}

// keyPart is like keyMapping, but for a struct it returns the list of fields in place of the codec.
func keyPart(key types.Type) tsMapping {
	switch u := key.Underlying().(type) {
	case *types.Array:
		return tsMapping{"Uint8Array", "$.bytesKey"}
	case *types.Struct:
		var fields, codecs []string
		taken := nameSet{}
		for field := range u.Fields() {
			name := taken.claim(transcode.LowerCamel(field.Name()))
			f := keyPart(field.Type())
			fields = append(fields, name+": "+f.typ)
			codecs = append(codecs, "["+quote(name)+", "+f.codec+"]")
		}

		return tsMapping{braced(fields, "; "), "[" + strings.Join(codecs, ", ") + "]"}
	case *types.Basic:
		if u.Kind() == types.Int64 {
			return tsMapping{"bigint | number", "$.integerKey"}
		}
	}

	return basicMappings[check.String]
}
