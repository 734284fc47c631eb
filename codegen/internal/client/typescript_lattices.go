package client

import "github.com/martinelli-go/martinelli/codegen/internal/check"

// latticeCodecs returns two TypeScript expressions for a lattice (a CRDT type) that clients can write: the codec of its value, and
// the codec of a write. TypeScript infers their types. tsFile.variableExpr calls it for variables that are composed of other
// lattices, such as an ORMap or a struct of lattices, and it calls itself for their parts. A write is an object with some of the
// listed members, such as add and remove. indent is the indentation for the lines of nested structs. document.latticeSchemas
// describes the same JSON for OpenAPI.
func (s *tsFile) latticeCodecs(l *check.Lattice, indent string) (value, change string) {
	arg := func(i int) string { return s.mappingOf(l.Args[i].(*check.Type)).codec }
	firstArgArray := func() string { return runtimeCall("array", arg(0)) }
	entries := func(valueCodec string) string { return runtimeCall("entries", arg(0), valueCodec) }
	someOf := func(members ...string) string { return runtimeCall("someOf", braced(members, ", ")) }
	splices := func(insert string) string {
		return "splices: " + runtimeCall("array", someOf("at: $.smallInt", "remove: $.smallInt", "insert: "+insert))
	}
	switch l.Class() {
	case "Set", "RWSet", "SetStore":
		return firstArgArray(), someOf("add: "+firstArgArray(), "remove: "+firstArgArray())
	case "Text":
		return "$.string", someOf("set: $.string", splices("$.string"))
	case "List":
		return firstArgArray(), someOf(splices(firstArgArray()))
	case "MovableList":
		return firstArgArray(), someOf(splices(firstArgArray()),
			"moves: "+runtimeCall("array", runtimeCall("struct", "() => ({ from: $.smallInt, to: $.smallInt })")))
	case "GSet":
		return firstArgArray(), someOf("add: " + firstArgArray())
	case "ORMap", "MapStore":
		value, change = s.latticeCodecs(l.Args[1].(*check.Lattice), indent)
		return runtimeCall("entryMap", arg(0), value), someOf("update: "+entries(change), "delete: "+firstArgArray())
	case "Map", "RegisterMap":
		return runtimeCall("entryMap", arg(0), arg(1)), someOf("put: "+entries(arg(1)), "delete: "+firstArgArray())
	case "Counter", "GCounter", "CounterStore":
		return "$.int", someOf("increment: $.int")
	case "BoundedCounter":
		return "$.int", someOf("increment: $.int", "take: $.int")
	case "Register":
		return runtimeCall("nullable", arg(0)), someOf("set: " + arg(0))
	case "MVRegister", "ValueStore":
		return firstArgArray(), someOf("set: " + arg(0))
	case "EWFlag", "DWFlag", "FlagStore":
		return "$.boolean", someOf("set: $.boolean")
	}

	for _, f := range jsonFields(l.Struct) {
		name := indent + "  " + property(f.JSON) + ": "
		fieldValue, fieldChange := s.latticeCodecs(f.Lattice, indent+"  ")
		value = value + name + fieldValue + ",\n"
		change = change + name + fieldChange + ",\n"
	}

	return runtimeCall("struct", "() => ({\n"+value+indent+"})"), runtimeCall("someOf", "{\n"+change+indent+"}")
}
