package client

import (
	"encoding/json"
	"fmt"
	"go/token"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/emit"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file generates the TypeScript module. For each package, App.TypeScript prints the interfaces of grains and observers, a
// constant for each variable, view, stream, presence room, file store and saga, and the errors. Each constant is a call of the
// runtime library @martinelli/client, which is imported as $, with codecs as its arguments. typescript_types.go provides the types
// and codecs, and declares a struct when it is first used.

// pureAnnotation lets bundlers drop a declaration that a web page does not use.
const pureAnnotation = "/* @__PURE__ */ "

// keywords are the words that cannot name a parameter in TypeScript, although Go allows them.
var keywords = strings.Fields(`arguments await catch class debugger delete do enum eval export extends false finally function implements in
	instanceof let new null private protected public static super this throw true try typeof void while with yield`)

// tsFile is a TypeScript file that is being written.
type tsFile struct {
	*App
	exporter   exporter
	taken      nameSet
	interfaces map[types.Type]string // the names of grain and observer interfaces
	declared   map[string]string     // the names of types, by their identity
	hasUnions  bool
	// The types come first in the file, because the constants in references use their codecs as soon as the module is loaded.
	types, references strings.Builder
}

// listedName matches a line of the list of names at the end of a module.
var listedName = regexp.MustCompile(`(?m)^//   ([\pL\p{Nd}_]+) is (.+?)\r?$`)

// TypeScript returns a module with the types and references of the packages, for the runtime @martinelli/client. It keeps
// the names of the previous module, which is empty if there is none.
func (a *App) TypeScript(previous string) []byte {
	listed := exports{}
	seen := nameSet{}
	for _, line := range listedName.FindAllStringSubmatch(previous, -1) {
		if name, declaration := line[1], line[2]; !seen[name] { // a merge of two branches may list a name twice
			listed[declaration] = name
			seen[name] = true
		}
	}

	mentions := func(name string) bool { return strings.Contains(previous, "("+quote(name)) }
	s := a.newTSFile(a.namesToKeep(listed, mentions, func(a *App) exports { return a.newTSFile(nil).exporter.assignedNames }))
	list := "\n// grainc reads this list, so that each name keeps its meaning when Go declarations are added.\n"
	for _, declaration := range slices.Sorted(maps.Keys(s.exporter.assignedNames)) {
		list += "//   " + s.exporter.assignedNames[declaration] + " is " + declaration + "\n"
	}

	return []byte(emit.Header + "/* eslint-disable */\n\nimport * as $ from \"@martinelli/client/schema\";\n" + s.types.String() + s.references.String() + list)
}

// newTSFile writes the declarations of all packages. A first pass without union types (typescript_unions.go) assigns all other
// names. So a union never takes a name that an earlier release has given to something else, even if the previous module is
// missing.
func (a *App) newTSFile(previousNames exports) *tsFile {
	first := a.tsPass(previousNames, false).exporter
	maps.Copy(first.assignedNames, first.previousNames)
	return a.tsPass(first.assignedNames, true)
}

// tsPass writes all declarations once, with or without union types for string constants.
func (a *App) tsPass(previousNames exports, hasUnions bool) *tsFile {
	e := a.newExporter(previousNames)
	taken := e.newScope("AsyncIterable", "Date", "Map", "Promise", "Record", "Uint8Array")
	s := &tsFile{App: a, exporter: e, taken: taken, interfaces: map[types.Type]string{}, declared: map[string]string{}, hasUnions: hasUnions}
	for _, m := range a.packages {
		for _, i := range slices.Concat(m.Interfaces, m.Observers) {
			s.interfaces[i.Type] = s.exporter.exportIn(s.taken, m, i.Name)
		}
	}

	for _, m := range a.packages {
		s.declareInterfaces(m)
		s.declareData(m)
		s.declareErrors(m)
	}

	return s
}

// declareInterfaces declares the grain interfaces and the observer interfaces of a package.
func (s *tsFile) declareInterfaces(m *check.Model) {
	for _, i := range m.Interfaces {
		name, key, methods := s.interfaces[i.Type], keyMapping(i.Key), s.declareInterface(i)
		fmt.Fprintf(&s.references, "export const %s: $.Grain<%s, %[1]s> = %[3]s$.grain(%s, %s, %s);\n",
			name, key.typ, pureAnnotation, quote(i.Kind), key.codec, methods)
	}

	for _, o := range m.Observers {
		name, methods := s.interfaces[o.Type], s.declareInterface(o)
		fmt.Fprintf(&s.references, "export const %s: $.Observer<%[1]s> = %s$.observer(%s, %s);\n", name, pureAnnotation, quote(o.Kind), methods)
	}
}

// declareInterface declares an interface. It returns the source of a function that gives the runtime the names and codecs of its
// methods.
func (s *tsFile) declareInterface(i *check.Interface) string {
	var signatures, table strings.Builder
	taken := nameSet{"then": true} // await would call a method named "then"
	for _, m := range i.Methods {
		name := property(taken.claim(transcode.LowerCamel(m.Name)))
		var params, codecs []string
		for n, p := range m.Params {
			f := s.mappingOf(p.Type)
			param := m.JSON[n]
			if union := s.union(p.Type); union != "" && i.Key != nil {
				f.typ = union + " | (string & {})"
			}
			if slices.Contains(keywords, param) || !token.IsIdentifier(param) {
				param = invalidNameChars.ReplaceAllString(param, "_") + "$"
			}

			params = append(params, param+": "+f.typ)
			codecs = append(codecs, property(m.JSON[n])+": "+f.codec)
		}

		descriptor := []string{"name: " + quote(m.Name), "params: " + braced(codecs, ", ")}
		result := tsMapping{typ: "void"}
		if m.Result != nil {
			result = s.mappingOf(m.Result)
			descriptor = append(descriptor, "result: "+result.codec)
		}

		switch {
		case m.Stream:
			descriptor = append(descriptor, "iterator: true")
			result.typ = "AsyncIterable<" + result.typ + ">"
		case i.Key != nil: // an observer returns nothing
			result.typ = "Promise<" + result.typ + ">"
		}

		if m.ReadOnly || m.Idempotent {
			descriptor = append(descriptor, "repeatable: true")
		}

		fmt.Fprintf(&signatures, "%s  %s(%s): %s;\n", s.comment("  ", m.Pos), name, strings.Join(params, ", "), result.typ)
		fmt.Fprintf(&table, "  %s: %s,\n", name, braced(descriptor, ", "))
	}

	fmt.Fprintf(&s.references, "\n%sexport interface %s {\n%s}\n", s.comment("", i.Pos), s.interfaces[i.Type], &signatures)
	return "() => ({\n" + table.String() + "})"
}

// declareData declares variables, views, streams, rooms, file stores and sagas.
func (s *tsFile) declareData(m *check.Model) {
	export := func(pos token.Pos, name string, key types.Type, value string) {
		if key != nil {
			value = runtimeCall("by", keyMapping(key).codec, value)
		}
		fmt.Fprintf(&s.references, "\n%sexport const %s = %s(() => %s)();\n", s.comment("", pos), s.exporter.exportIn(s.taken, m, name), pureAnnotation, value)
	}

	for _, v := range m.Variables {
		export(v.Pos, v.Name, v.Key, s.variableExpr(v))
	}

	for _, n := range m.Nodes {
		export(n.Pos, n.Name, nil, s.viewExpr(n))
	}

	for _, e := range m.Streams {
		export(e.Pos, e.Name, e.Key, runtimeCall("stream", quote(e.DeclaredName), s.mappingOf(e.Elem).codec))
	}

	for _, r := range m.Rooms {
		export(r.Pos, r.Name, r.Key, runtimeCall("presence", quote(r.DeclaredName), s.mappingOf(r.Value).codec))
	}

	for _, f := range m.FileStores {
		export(f.Pos, f.Name, f.Key, runtimeCall("file", quote(f.DeclaredName)))
	}

	for _, saga := range m.Sagas {
		var signals []string
		for _, signal := range m.Signals {
			signals = append(signals, property(signal.DeclaredName)+": "+s.mappingOf(signal.Value).codec)
		}
		export(saga.Pos, saga.Name, nil, runtimeCall("saga", quote(saga.DeclaredName), s.mappingOf(saga.Data).codec, braced(signals, ", ")))
	}
}

// runtimeFuncs names the runtime's function for each CRDT type that is not composed of other CRDTs.
var runtimeFuncs = map[string]string{
	"Set": "set", "RWSet": "set", "GSet": "growingSet", "Map": "mapVariable", "Register": "register", "MVRegister": "multiRegister",
	"Counter": "counter", "GCounter": "counter", "BoundedCounter": "boundedCounter", "EWFlag": "flag", "DWFlag": "flag",
	"Text": "text", "List": "list", "MovableList": "movableList",
}

// variableExpr returns the TypeScript expression for a variable. A variable that cannot be written through JSON is read-only,
// with an untyped value. A variable without a function in runtimeFuncs is composed: it gets one codec for its value and one for
// its writes.
func (s *tsFile) variableExpr(v *check.Variable) string {
	runtimeFunc, args := runtimeFuncs[v.Class()], []string{quote(v.DeclaredName)}
	switch {
	case writableLattice(v) == nil:
		return runtimeCall("readOnly", args[0], "$.json")
	case runtimeFunc == "":
		value, change := s.latticeCodecs(writableLattice(v), "")
		return runtimeCall("composed", args[0], value, change)
	case strings.HasSuffix(v.Class(), "Counter"):
		return runtimeCall(runtimeFunc, args[0], "$.int")
	case v.MergesFields:
		runtimeFunc = "recordMap"
	}

	for _, t := range v.Codecs {
		args = append(args, s.mappingOf(t).codec)
	}

	return runtimeCall(runtimeFunc, args...)
}

// viewExpr returns the TypeScript expression for a view. A view whose elements have keys can also be read by key, through its
// member group. A paged view, which is ordered and read in pages, can only be read by key.
func (s *tsFile) viewExpr(n *check.Node) string {
	byGroup := func(runtimeFunc string) string {
		return runtimeCall("by", s.mappingOf(n.Elem.Key).codec, runtimeCall(runtimeFunc, quote(n.DeclaredName), s.mappingOf(n.Elem.Elem).codec))
	}
	switch whole := runtimeCall("view", quote(n.DeclaredName), s.mappingOf(n.Elem).codec); {
	case n.Paged:
		return byGroup("query")
	case n.Elem.Class == check.Entry:
		return "({\n  ..." + whole + ",\n  group: " + byGroup("view") + ",\n})"
	default:
		return whole
	}
}

// declareErrors declares errors. The constant for an error struct has the name of its type.
func (s *tsFile) declareErrors(m *check.Model) {
	for _, e := range m.Errors {
		var name, value string
		if t := errorStruct(e); t != nil {
			f := s.mappingOf(t)
			name = f.typ
			value = runtimeCall("error", quote(e.JSON), f.codec)
		} else {
			name = s.exporter.exportIn(s.taken, m, e.Name)
			value = runtimeCall("error", quote(e.JSON))
		}

		fmt.Fprintf(&s.references, "\n%sexport const %s = %s%s;\n", s.comment("", e.Pos), name, pureAnnotation, value)
	}
}

func (s *tsFile) comment(indent string, pos token.Pos) string {
	switch text := strings.ReplaceAll(s.docs[pos], "*/", `*\/`); {
	case text == "":
		return ""
	case strings.Contains(text, "\n"):
		return indent + strings.ReplaceAll("/**\n"+text, "\n", "\n"+indent+" * ") + "\n" + indent + " */\n"
	default:
		return indent + "/** " + text + " */\n"
	}
}

// runtimeCall returns a call of a function of the runtime.
func runtimeCall(function string, args ...string) string {
	return "$." + function + "(" + strings.Join(args, ", ") + ")"
}

func braced(items []string, separator string) string {
	if len(items) == 0 {
		return "{}"
	}
	return "{ " + strings.Join(items, separator) + " }"
}

func quote(text string) string {
	b, _ := json.Marshal(text) // marshaling a string cannot fail
	return string(b)
}

// property returns the name of a member, quoted if necessary. In an interface, an unquoted new would declare a constructor.
func property(name string) string {
	if name != "new" && (token.IsIdentifier(name) || token.IsKeyword(name)) {
		return name
	}
	return quote(name)
}
