package client

import "github.com/martinelli-go/martinelli/codegen/internal/check"

// latticeCodecs returns two TypeScript expressions for a writable lattice: the codec of its value, and the codec of a write.
// TypeScript infers their types. tsFile.variable calls it for composed variables, such as an ORMap or a struct of lattices,
// and it calls itself for their parts. A write is an object with some of the listed members, such as add and remove. indent
// is for the lines of nested structs. document.latticeSchemas describes the same JSON for OpenAPI.
func (s *tsFile) latticeCodecs(l *check.Lattice, indent string) (value, change string) {
	arg := func(i int) string { return s.form(l.Args[i].(*check.Type)).codec }
	firsts := func() string { return call("array", arg(0)) }
	entries := func(of string) string { return call("entries", arg(0), of) }
	someOf := func(members ...string) string { return call("someOf", braced(members, ", ")) }
	splices := func(insert string) string {
		return "splices: " + call("array", someOf("at: $.smallInt", "remove: $.smallInt", "insert: "+insert))
	}
	switch l.Class() {
	case "Set", "RWSet", "SetStore":
		return firsts(), someOf("add: "+firsts(), "remove: "+firsts())
	case "Text":
		return "$.string", someOf("set: $.string", splices("$.string"))
	case "List":
		return firsts(), someOf(splices(firsts()))
	case "MovableList":
		return firsts(), someOf(splices(firsts()), "moves: "+call("array", call("struct", "() => ({ from: $.smallInt, to: $.smallInt })")))
	case "GSet":
		return firsts(), someOf("add: " + firsts())
	case "ORMap", "MapStore":
		value, change = s.latticeCodecs(l.Args[1].(*check.Lattice), indent)
		return call("entryMap", arg(0), value), someOf("update: "+entries(change), "delete: "+firsts())
	case "Map", "RegisterMap":
		return call("entryMap", arg(0), arg(1)), someOf("put: "+entries(arg(1)), "delete: "+firsts())
	case "Counter", "GCounter", "CounterStore":
		return "$.int", someOf("increment: $.int")
	case "BoundedCounter":
		return "$.int", someOf("increment: $.int", "take: $.int")
	case "Register":
		return call("nullable", arg(0)), someOf("set: " + arg(0))
	case "MVRegister", "ValueStore":
		return firsts(), someOf("set: " + arg(0))
	case "EWFlag", "DWFlag", "FlagStore":
		return "$.boolean", someOf("set: $.boolean")
	}

	for _, f := range jsonFields(l.Struct) {
		name := indent + "  " + property(f.JSON) + ": "
		part, write := s.latticeCodecs(f.Lattice, indent+"  ")
		value = value + name + part + ",\n"
		change = change + name + write + ",\n"
	}

	return call("struct", "() => ({\n"+value+indent+"})"), call("someOf", "{\n"+change+indent+"}")
}
