package client

import (
	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/emit"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file generates the JSON Schemas of the OpenAPI document, for Go types and for the values and changes of variables. They
// must describe the JSON of package transcode. A declared type, which is a struct or a recursive type, becomes a component, to
// which other schemas refer. typescript_types.go and typescript_lattices.go do the same for TypeScript.

// schema returns a new JSON Schema of a type.
func (d *document) schema(t *check.Type) object {
	if _, ok := asDeclaredType(t); ok {
		return component("schemas", d.declare(t))
	}
	return d.inlineSchema(t)
}

// declare adds a type to the components, and returns its name.
func (d *document) declare(t *check.Type) string {
	id := typeIdentity(t)
	if d.declared[id] == "" {
		d.declared[id] = emit.ASCII(d.exporter.exportType(d.schemas, t))
		d.Components["schemas"][d.declared[id]] = described(d.inlineSchema(t), d.app.docs[t.Pos])
	}

	return d.declared[id]
}

// inlineSchema returns the schema of t itself, even if t is a declared type.
func (d *document) inlineSchema(t *check.Type) object {
	switch t.Class {
	case check.Bool:
		return ofType("boolean")
	case check.Int, check.Uint:
		return integerSchema(t)
	case check.Float32, check.Float64:
		return component("schemas", "Float")
	case check.String:
		return ofType("string")
	case check.Bytes, check.ByteArray:
		return base64()
	case check.Proto:
		if t.ProtoJSON {
			return orNull(d.protoSchema(t.Message))
		}
		return described(orNull(base64()), "An encoded protobuf message.")
	case check.Text:
		return described(ofType("string"), "The text of a "+t.Name+". An empty string is its zero value.")
	case check.Binary:
		return described(base64(), "The binary form of a "+t.Name+".")
	case check.Time:
		return dateTime()
	case check.Error:
		return orNull(component("schemas", "ErrorValue"))
	case check.Ref:
		return described(orNull(ofType("string")), "The key of a "+t.Name+".")
	case check.Pointer:
		// null could stand for the pointer or for its target. So a target that may be null is wrapped in a one-element array.
		if isNullable(t.Elem) {
			return orNull(fixedArray(d.schema(t.Elem), 1))
		}
		return orNull(d.schema(t.Elem))
	case check.Slice:
		return array(d.schema(t.Elem))
	case check.Array:
		return fixedArray(d.schema(t.Elem), t.Len)
	case check.Map:
		if t.Key.Class == check.String || isInteger(t.Key) {
			return object{"type": "object", "additionalProperties": d.schema(t.Elem)}
		}
		return array(d.objectSchema(t))
	}

	if isObserverRef(t) {
		return described(ofType("null"), "An observer can be passed only over the WebSocket.")
	}

	return d.objectSchema(t)
}

// objectSchema returns the schema of an object. It requires all members, because responses have them all.
func (d *document) objectSchema(t *check.Type) object {
	properties := object{}
	var required []string
	for _, f := range members(t) {
		properties[f.JSON], required = described(d.schema(f.Type), d.app.docs[f.Pos]), append(required, f.JSON)
	}

	return record(properties, required...)
}

func integerSchema(t *check.Type) object {
	_, isDuration := load.Is(t.Go, "time", "Duration")
	switch bits := t.Bits(); {
	case isDuration:
		return described(component("schemas", "Int64"), "Nanoseconds.")
	case bits == 64 && t.Class == check.Int:
		return component("schemas", "Int64")
	case bits == 64:
		return component("schemas", "Uint64")
	case t.Class == check.Int:
		return object{"type": "integer", "format": "int32", "minimum": int64(-1) << (bits - 1), "maximum": int64(1)<<(bits-1) - 1}
	default:
		return object{"type": "integer", "format": "int64", "minimum": 0, "maximum": int64(1)<<bits - 1}
	}
}

// variableSchemas returns the schema of a variable's value, and the members of a write. change is nil if clients cannot
// write the variable.
func (d *document) variableSchemas(v *check.Variable) (value, change object) {
	l := writableLattice(v)
	if l == nil {
		return object{}, nil
	}

	value, change = d.latticeSchemas(l)
	if v.MergesFields {
		change["update"] = d.updatesSchema(l.Args[0].(*check.Type), l.Args[1].(*check.Type))
	}

	return value, change
}

// updatesSchema returns the schema of the updates of a map with variable.MergeFields, whose values merge field by field.
func (d *document) updatesSchema(key, value *check.Type) object {
	fields := d.objectSchema(value)
	delete(fields, "required")
	entry := record(object{"key": d.schema(key), "value": fields}, "key", "value")
	return described(array(entry), "Writes the given fields of existing records. It cannot be combined with put or delete.")
}

// latticeSchemas is like variableSchemas, for a lattice (a CRDT type) that clients can write, or for a dot store, which is what an
// ORMap holds. A struct of lattices has a member for each field.
func (d *document) latticeSchemas(l *check.Lattice) (value, change object) {
	firstArgSchema := func() object { return d.schema(l.Args[0].(*check.Type)) }
	signed := component("schemas", "Int64")
	unsigned := component("schemas", "Uint64")
	switch l.Class() {
	case "Set", "RWSet", "SetStore":
		return array(firstArgSchema()), object{"add": array(firstArgSchema()), "remove": array(firstArgSchema())}
	case "Text":
		return ofType("string"), object{"set": ofType("string"), "splices": splicesSchema(ofType("string"), "UTF-16 units")}
	case "List":
		return array(firstArgSchema()), object{"splices": splicesSchema(array(firstArgSchema()), "elements")}
	case "MovableList":
		move := record(object{"from": positionSchema("The index of an element."), "to": positionSchema("Its index afterwards.")}, "from", "to")
		return array(firstArgSchema()), object{"splices": splicesSchema(array(firstArgSchema()), "elements"), "moves": array(move)}
	case "GSet":
		return array(firstArgSchema()), object{"add": array(firstArgSchema())}
	case "ORMap", "MapStore":
		entries := func(valueSchema object) object {
			return array(record(object{"key": firstArgSchema(), "value": valueSchema}, "key", "value"))
		}
		value, change = d.latticeSchemas(l.Args[1].(*check.Lattice))
		return entries(value), object{"update": entries(record(change)), "delete": array(firstArgSchema())}
	case "Map", "RegisterMap":
		entries := array(d.objectSchema(&check.Type{Class: check.Entry, Key: l.Args[0].(*check.Type), Elem: l.Args[1].(*check.Type)}))
		return entries, object{"put": entries, "delete": array(firstArgSchema())}
	case "Counter", "CounterStore":
		return signed, object{"increment": signed}
	case "GCounter":
		return unsigned, object{"increment": unsigned}
	case "BoundedCounter":
		return unsigned, object{"increment": unsigned, "take": unsigned}
	case "Register":
		return orNull(firstArgSchema()), object{"set": firstArgSchema()}
	case "MVRegister", "ValueStore":
		return array(firstArgSchema()), object{"set": firstArgSchema()}
	case "EWFlag", "DWFlag", "FlagStore":
		return ofType("boolean"), object{"set": ofType("boolean")}
	}

	values := object{}
	changes := object{}
	var names []string
	for _, f := range jsonFields(l.Struct) {
		value, change = d.latticeSchemas(f.Lattice)
		values[f.JSON], changes[f.JSON], names = value, record(change), append(names, f.JSON)
	}

	return record(values, names...), changes
}

// splicesSchema returns the schema of the edits of a text or a list. unit is what their positions count.
func splicesSchema(insert object, unit string) object {
	at := positionSchema("How many " + unit + " come before it. The default is all.")
	remove := positionSchema("How many " + unit + " it removes.")
	return described(array(record(object{"at": at, "remove": remove, "insert": insert})), "They are made one after another.")
}

func positionSchema(doc string) object {
	return described(object{"type": "integer", "minimum": 0, "examples": []int{0}}, doc)
}

func ofType(name string) object  { return object{"type": name} }
func dateTime() object           { return object{"type": "string", "format": "date-time"} }
func base64() object             { return object{"type": "string", "contentEncoding": "base64"} }
func array(items object) object  { return object{"type": "array", "items": items} }
func anyOf(all ...object) object { return object{"anyOf": all} }
func orNull(s object) object     { return anyOf(s, ofType("null")) }

func fixedArray(items object, length int64) object {
	return object{"type": "array", "items": items, "minItems": length, "maxItems": length}
}

func component(section, name string) object {
	return object{"$ref": "#/components/" + section + "/" + name}
}

// record returns the schema of a JSON object with the given properties.
func record(properties object, required ...string) object {
	s := object{"type": "object", "properties": properties}
	if len(required) > 0 {
		s["required"] = required
	}
	return s
}

// described sets the description of o, unless doc is empty, and returns o.
func described(o object, doc string) object {
	if doc != "" {
		o["description"] = doc
	}
	return o
}
