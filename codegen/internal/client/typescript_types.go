package client

import (
	"cmp"
	"fmt"
	"go/types"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file maps Go types to TypeScript. For each it gives a form: the TypeScript type, and an expression for the runtime's
// codec that converts it from and to JSON. typescript.go calls tsFile.form. A struct or a recursive type X is declared on
// first use, with its codec in the constant $X. typescript_unions.go declares string types with constants. All other types are
// written out where they are used.

// form is a Go type in TypeScript: its type there, and the expression for its codec.
type form struct{ typ, codec string }

func (f form) orNull() form { return form{f.typ + " | null", call("nullable", f.codec)} }

var basicForms = map[check.Class]form{
	check.Bool: {"boolean", "$.boolean"}, check.String: {"string", "$.string"}, check.Time: {"Date", "$.time"},
	check.Float32: {"number", "$.float"}, check.Float64: {"number", "$.float"},
	check.Bytes: {"Uint8Array", "$.bytes"}, check.ByteArray: {"Uint8Array", "$.bytes"},
	check.Text: {"string", "$.string"}, check.Binary: {"Uint8Array", "$.bytes"},
	check.Error: {"$.ErrorValue | null", "$.errorValue"},
}

// form returns the form of t, and declares t first if it needs a declaration.
func (s *tsFile) form(t *check.Type) form {
	if union := s.union(t); union != "" {
		return form{union + " | string", "$.string"}
	}
	if _, ok := declared(t); !ok {
		return s.unfolded(t)
	}

	id := identity(t)
	if s.declared[id] == "" {
		s.declared[id] = s.exporter.exportType(s.taken, t)
		s.declare(s.declared[id], t)
	}

	return form{s.declared[id], "$" + s.declared[id]}
}

func (s *tsFile) declare(name string, t *check.Type) {
	var typ, codec string
	if t.Class == check.Struct {
		for _, field := range members(t) {
			f := s.form(field.Type)
			typ += fmt.Sprintf("%s  %s: %s;\n", s.comment("  ", field.Pos), property(field.JSON), f.typ)
			codec += fmt.Sprintf("  %s: %s,\n", property(field.JSON), f.codec)
		}

		typ = "interface " + name + " {\n" + typ + "}"
		codec = call("struct<"+name+">", "() => ({\n"+codec+"})")
	} else {
		f := s.unfolded(t)
		typ = "type " + name + " = " + f.typ + ";"
		codec = call("lazy<"+name+">", "() => "+f.codec)
	}

	fmt.Fprintf(&s.types, "\n%sexport %s\nconst $%s: $.Codec<%[3]s> = %s%s;\n", s.comment("", t.Pos), typ, name, pure, codec)
}

// unfolded returns the form of t written out, without a declaration of its own.
func (s *tsFile) unfolded(t *check.Type) form {
	switch t.Class {
	case check.Int, check.Uint:
		// int64 and uint64 are always bigint, and integers of up to 32 bits always number. That leaves Go's int and uint.
		if kind := t.Go.Underlying().(*types.Basic).Kind(); kind == types.Int64 || kind == types.Uint64 {
			return form{"bigint", "$.bigint"}
		}
		if t.Bits() <= 32 {
			return form{"number", "$.smallInt"}
		}

		return form{"$.Int", "$.int"}
	case check.Proto:
		if t.ProtoJSON {
			return s.messageForm(t)
		}
		return basicForms[check.Bytes].orNull()
	case check.Ref:
		if name := s.interfaces[t.Go]; name != "" {
			return form{"$.GrainRef<" + name + ", " + keyForm(t.Ref).typ + "> | null", call("grainRef", "() => "+name)}
		}
		// The file does not declare the interface, so the reference is only its key.
		return keyForm(t.Ref).orNull()
	case check.Pointer:
		f := s.form(t.Elem)
		if isNullable(t.Elem) {
			// null could stand for the pointer or for its target, so the target is put into an array of one.
			return form{"[" + f.typ + "] | null", call("boxed", f.codec)}
		}

		return f.orNull()
	case check.Slice, check.Array:
		f := s.form(t.Elem)
		if isNullable(t.Elem) || s.union(t.Elem) != "" {
			f.typ = "(" + f.typ + ")"
		}
		return form{f.typ + "[]", call("array", f.codec)}
	case check.Map:
		return s.mapForm(t)
	case check.Struct, check.Entry, check.Pair:
		return s.objectForm(t)
	}

	return basicForms[t.Class]
}

func (s *tsFile) mapForm(t *check.Type) form {
	key, value := s.form(t.Key), s.form(t.Elem)
	switch typ := "Map<" + key.typ + ", " + value.typ + ">"; {
	case isInteger(t.Key):
		return form{typ, call("integerMap", key.codec, value.codec)}
	case t.Key.Class != check.String:
		return form{typ, call("entryMap", key.codec, value.codec)}
	case t.Recursive: // an alias of a Record must not contain itself
		return form{"{ [key: string]: " + value.typ + " }", call("record", value.codec)}
	}

	return form{"Record<string, " + value.typ + ">", call("record", value.codec)}
}

// objectForm returns the form of an observer reference, or of an object without a declaration: an entry, a pair or an empty
// struct.
func (s *tsFile) objectForm(t *check.Type) form {
	if isObserverRef(t) {
		name := "never"
		if o := t.Observer(); o != nil {
			name = cmp.Or(s.interfaces[o.Type()], "unknown")
		}
		return form{"$.ObserverRef<" + name + "> | null", call("observerRef<" + name + ">")}
	}

	var fields, codecs []string
	for _, field := range members(t) {
		f := s.form(field.Type)
		fields, codecs = append(fields, field.JSON+": "+f.typ), append(codecs, field.JSON+": "+f.codec)
	}

	return form{braced(fields, "; "), call("struct", "() => ("+braced(codecs, ", ")+")")}
}

// keyForm is the form of the key of a grain or a family, which travels as text.
func keyForm(key types.Type) form {
	f := keyPart(key)
	if _, isStruct := key.Underlying().(*types.Struct); isStruct {
		f.codec = pure + call("structKey<"+f.typ+">", f.codec)
	}
	return f
}

// keyPart is keyForm, but has the list of a struct's fields in place of its codec.
func keyPart(key types.Type) form {
	switch u := key.Underlying().(type) {
	case *types.Array:
		return form{"Uint8Array", "$.bytesKey"}
	case *types.Struct:
		var fields, codecs []string
		taken := names{}
		for field := range u.Fields() {
			name := taken.claim(transcode.LowerCamel(field.Name()))
			f := keyPart(field.Type())
			fields = append(fields, name+": "+f.typ)
			codecs = append(codecs, "["+quote(name)+", "+f.codec+"]")
		}

		return form{braced(fields, "; "), "[" + strings.Join(codecs, ", ") + "]"}
	case *types.Basic:
		if u.Kind() == types.Int64 {
			return form{"bigint | number", "$.integerKey"}
		}
	}

	return basicForms[check.String]
}
