package client

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/emit"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file describes the standard JSON of protobuf messages (https://protobuf.dev/programming-guides/json), for packages with
// //grain:protojson. Every field is optional, because that JSON leaves out default values. TypeScript gets the JSON as it is,
// so that a program can pass it to any protobuf library.

// protoTypesOf returns the messages and enums that the models need for their JSON.
func protoTypesOf(program *load.Program, models []*check.Model) map[string]load.ProtoType {
	var paths []string
	for _, m := range models {
		for _, t := range m.Types.All {
			if t.ProtoJSON {
				paths = append(paths, t.MessageType().Pkg().Path())
			}
		}
	}

	return program.ProtoTypes(paths)
}

// builtinJSON is the JSON of a scalar or of a well-known message, in TypeScript and as a JSON Schema. The schema is shared and must
// not be modified.
type builtinJSON struct {
	typescript string
	schema     object
}

var (
	anyJSON    = builtinJSON{"$.Json", object{}}
	boolJSON   = builtinJSON{"boolean", ofType("boolean")}
	stringJSON = builtinJSON{"string", ofType("string")}
	bytesJSON  = builtinJSON{"string", base64()}
	int32JSON  = builtinJSON{"number", object{"type": "integer", "format": "int32"}}
	uint32JSON = builtinJSON{"number", object{"type": "integer", "format": "int64", "minimum": 0}}
	int64JSON  = builtinJSON{"string", object{"type": "string", "pattern": "^-?[0-9]+$"}}
	uint64JSON = builtinJSON{"string", object{"type": "string", "pattern": "^[0-9]+$"}}
	floatJSON  = builtinJSON{`number | "NaN" | "Infinity" | "-Infinity"`, component("schemas", "Float")}
)

// builtinTypes holds the scalars by their names in a .proto file, and the types with a special JSON form by their full names.
var builtinTypes = map[string]builtinJSON{
	"bool": boolJSON, "string": stringJSON, "bytes": bytesJSON, "float": floatJSON, "double": floatJSON,
	"int32": int32JSON, "sint32": int32JSON, "sfixed32": int32JSON, "uint32": uint32JSON, "fixed32": uint32JSON,
	"int64": int64JSON, "sint64": int64JSON, "sfixed64": int64JSON, "uint64": uint64JSON, "fixed64": uint64JSON,

	"google.protobuf.BoolValue":   boolJSON,
	"google.protobuf.StringValue": stringJSON,
	"google.protobuf.BytesValue":  bytesJSON,
	"google.protobuf.FloatValue":  floatJSON,
	"google.protobuf.DoubleValue": floatJSON,
	"google.protobuf.Int32Value":  int32JSON,
	"google.protobuf.UInt32Value": uint32JSON,
	"google.protobuf.Int64Value":  int64JSON,
	"google.protobuf.UInt64Value": uint64JSON,
	"google.protobuf.FieldMask":   stringJSON,
	"google.protobuf.Value":       anyJSON,
	"google.protobuf.Timestamp":   {"string", dateTime()},
	"google.protobuf.Duration":    {"string", object{"type": "string", "pattern": `^-?[0-9]+(\.[0-9]+)?s$`, "examples": []string{"1.5s"}}},
	"google.protobuf.Empty":       {"Record<string, never>", record(object{})},
	"google.protobuf.Struct":      {"Record<string, $.Json>", ofType("object")},
	"google.protobuf.ListValue":   {"$.Json[]", array(object{})},
	"google.protobuf.NullValue":   {"null", ofType("null")},
	"google.protobuf.Any":         {"Record<string, $.Json>", record(object{"@type": ofType("string")})},
}

// builtinType returns the JSON of a type that needs no declaration. A type without a descriptor may be any JSON.
func (a *App) builtinType(name string) (json builtinJSON, ok bool) {
	if json, ok := builtinTypes[name]; ok {
		return json, true
	}

	_, described := a.protoTypes[name]
	return anyJSON, !described
}

// protoField is a field of a message. typ is the name of its type, of a list's elements, or of a map's values.
type protoField struct {
	name, typ     string
	isList, isMap bool
}

func (a *App) protoFields(message *descriptorpb.DescriptorProto) (fields []protoField) {
	for _, f := range message.GetField() {
		field := protoField{name: jsonName(f), typ: typeName(f)}

		if entry := a.protoTypes[field.typ].Message; entry.GetOptions().GetMapEntry() {
			field.isMap = true
			field.typ = typeName(entry.GetField()[1])
		} else {
			field.isList = f.GetLabel() == descriptorpb.FieldDescriptorProto_LABEL_REPEATED
		}
		fields = append(fields, field)
	}
	return fields
}

func typeName(f *descriptorpb.FieldDescriptorProto) string {
	if name := f.GetTypeName(); name != "" {
		return strings.TrimPrefix(name, ".")
	}
	return strings.ToLower(strings.TrimPrefix(f.GetType().String(), "TYPE_"))
}

// jsonName returns the name of a field in JSON. Not every compiler puts it into the descriptor.
func jsonName(f *descriptorpb.FieldDescriptorProto) string {
	if f.JsonName != nil {
		return f.GetJsonName()
	}

	first, rest, _ := strings.Cut(f.GetName(), "_")
	return first + upperCamel(rest, "_")
}

func upperCamel(name, separator string) (joined string) {
	for word := range strings.SplitSeq(name, separator) {
		joined += load.Upper(word)
	}
	return joined
}

// exportProto returns the name of a message or an enum in the generated file, as exporter.export does for Go declarations. That
// file's list of names identifies it by its protobuf name, so it keeps its name if its Go package moves.
func (e exporter) exportProto(taken nameSet, fullName string, t load.ProtoType) string {
	return e.export(taken, protoIdentity(fullName), candidates(upperCamel(t.Package, "."), upperCamel(t.Name, "."))...)
}

func protoIdentity(fullName string) string { return "proto:" + fullName }

func enumNames(enum *descriptorpb.EnumDescriptorProto) (all []string) {
	for _, value := range enum.GetValue() {
		all = append(all, value.GetName())
	}
	return all
}

// messageMapping returns the TypeScript type and codec of a protobuf message that appears as JSON.
func (s *tsFile) messageMapping(t *check.Type) tsMapping {
	typ := s.protoType(t.Message) + " | null"
	return tsMapping{typ, "$.json as $.Codec<" + typ + ">"}
}

// protoType returns the TypeScript type of a protobuf type, and declares it first if necessary.
func (s *tsFile) protoType(fullName string) string {
	if json, ok := s.builtinType(fullName); ok {
		return json.typescript
	}

	id := protoIdentity(fullName)
	if s.declared[id] != "" {
		return s.declared[id]
	}

	t := s.protoTypes[fullName]
	s.declared[id] = s.exporter.exportProto(s.taken, fullName, t)
	definition := s.protoDefinition(t)
	fmt.Fprintf(&s.types, "\n/** The JSON of %s. */\nexport type %s = %s;\n", fullName, s.declared[id], definition)
	return s.declared[id]
}

func (s *tsFile) protoDefinition(t load.ProtoType) string {
	var b strings.Builder
	if t.Enum != nil {
		for _, name := range enumNames(t.Enum) {
			b.WriteString(quote(name) + " | ")
		}
		return b.String() + "number" // for an enum value that was added after this code was generated
	}

	for _, f := range s.protoFields(t.Message) {
		typ := s.protoType(f.typ)
		switch {
		case f.isMap:
			typ = "{ [key: string]: " + typ + " }"
		case f.isList && strings.Contains(typ, "|"):
			typ = "(" + typ + ")[]"
		case f.isList:
			typ += "[]"
		}

		fmt.Fprintf(&b, "  %s?: %s;\n", property(f.name), typ)
	}

	return "{\n" + b.String() + "}"
}

// protoSchema returns the JSON Schema of a protobuf type, and adds it to the components first if necessary.
func (d *document) protoSchema(fullName string) object {
	if json, ok := d.app.builtinType(fullName); ok {
		return json.schema
	}

	id := protoIdentity(fullName)
	if d.declared[id] == "" {
		t := d.app.protoTypes[fullName]
		d.declared[id] = emit.ASCII(d.exporter.exportProto(d.schemas, fullName, t))
		d.Components["schemas"][d.declared[id]] = described(d.protoDefinition(t), "The JSON of "+fullName+".")
	}
	return component("schemas", d.declared[id])
}

func (d *document) protoDefinition(t load.ProtoType) object {
	if t.Enum != nil {
		return anyOf(object{"type": "string", "enum": enumNames(t.Enum)}, int32JSON.schema)
	}

	properties := object{}
	for _, f := range d.app.protoFields(t.Message) {
		schema := d.protoSchema(f.typ)
		switch {
		case f.isMap:
			schema = object{"type": "object", "additionalProperties": schema}
		case f.isList:
			schema = array(schema)
		}
		properties[f.name] = schema
	}
	return record(properties)
}
