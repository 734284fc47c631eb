package client

import (
	"fmt"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file contains the code that the TypeScript and OpenAPI generators share. New copies the models (check.Model, the
// declarations of one package), omitting the declarations that the patterns of grainc's flag -serve exclude. The functions at the
// end describe how a Go type appears in JSON.

// App describes a set of packages as clients see them.
type App struct {
	packages []*check.Model
	docs     map[token.Pos]string     // doc comments, by the positions of their names
	source   map[string]*load.Package // the application's own packages, by path
	module   string                   // the path of the application's module

	protoTypes map[string]load.ProtoType // the messages and enums that appear as JSON, by their full names
}

// New describes the packages of models, on which Model.Number must already have been called. serve holds patterns as in
// silo.APIConfig.Serve. Without patterns, everything is described.
func New(program *load.Program, models []*check.Model, serve []string) (*App, error) {
	a := &App{docs: docComments(program), source: program.Source, module: program.Module}
	f := filter{serve, make([]bool, len(serve))}
	a.protoTypes = protoTypesOf(program, models)

	for _, m := range models {
		for _, i := range m.Impls {
			ifacePkg := types.Unalias(i.Iface).(*types.Named).Obj().Pkg()
			isListed := slices.ContainsFunc(models, func(m *check.Model) bool { return m.Package.Types == ifacePkg })
			if !isListed && f.serves(i.ClusterKind, "*") {
				return nil, fmt.Errorf("%s implements an interface of %s: name that package too", m.Package.Path, ifacePkg.Path())
			}
		}

		a.packages = append(a.packages, f.apply(*m))
	}

	if unusedIndex := slices.Index(f.used, false); unusedIndex >= 0 {
		return nil, fmt.Errorf("-serve: %q matches nothing: write the name of a kind, such as wine.User, wine.User.Purchase or saga:checkout",
			serve[unusedIndex])
	}

	return a, nil
}

// filter removes the declarations that an API does not serve. used records which patterns have matched, so that New can reject
// the others.
type filter struct {
	patterns []string
	used     []bool
}

// serves reports whether a pattern matches the whole kind, or names one of the given methods of the kind. The method "*" matches
// any method.
func (f filter) serves(kind string, methods ...string) bool {
	served := len(f.patterns) == 0
	for n, pattern := range f.patterns {
		matchesKind, _ := path.Match(pattern, kind) // A malformed pattern matches nothing.
		method, hasKindPrefix := strings.CutPrefix(pattern, kind+".")
		if matchesKind || hasKindPrefix && token.IsExported(method) && (slices.Contains(methods, method) || slices.Contains(methods, "*")) {
			served = true
			f.used[n] = true
		}
	}

	return served
}

// apply returns a copy of the model that contains only the served declarations. Reminder methods are never served.
func (f filter) apply(m check.Model) *check.Model {
	var interfaces []*check.Interface
	for _, i := range m.Interfaces {
		served := *i
		served.Methods = filterSlice(i.Methods, func(m *check.Method) bool { return !m.Reminder && f.serves(i.Kind, m.Name) })

		// Without methods as arguments, serves asks only for a pattern that matches the whole kind.
		if f.serves(i.Kind) || len(served.Methods) > 0 {
			interfaces = append(interfaces, &served)
		}
	}

	m.Interfaces = interfaces
	m.Variables = filterSlice(m.Variables, func(v *check.Variable) bool { return f.serves(v.DeclaredName) })
	m.Nodes = filterSlice(m.Nodes, func(n *check.Node) bool { return f.serves(n.DeclaredName) })
	m.Streams = filterSlice(m.Streams, func(s *check.Stream) bool { return f.serves(s.DeclaredName, "*") })
	m.Rooms = filterSlice(m.Rooms, func(r *check.Room) bool { return f.serves(r.DeclaredName, "*") })
	m.FileStores = filterSlice(m.FileStores, func(s *check.FileStore) bool { return f.serves(s.DeclaredName) || f.serves("files:"+s.DeclaredName) })
	m.Sagas = filterSlice(m.Sagas, func(s *check.Saga) bool { return f.serves("saga:"+s.DeclaredName, "*") })

	// A struct and the pointer to it are one error.
	m.Errors = slices.CompactFunc(slices.Clone(m.Errors), func(a, b *check.ErrorDef) bool { return a.JSON == b.JSON })
	return &m
}

func filterSlice[T any](all []T, wanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !wanted(v) })
}

// asDeclaredType returns the named Go type of t, and reports whether t gets its own declaration in the output, as a struct or a
// recursive type does.
func asDeclaredType(t *check.Type) (*types.Named, bool) {
	n, isNamed := t.Go.(*types.Named)
	return n, isNamed && !isObserverRef(t) && (t.Class == check.Struct || t.Recursive)
}

// typeIdentity returns a key under which the models of several packages share one declaration of a type. It includes the fields'
// names in JSON, because each package's lock file may have different names for the same struct.
func typeIdentity(t *check.Type) string {
	id := []string{types.TypeString(t.Go, nil)}
	seen := map[*check.Type]bool{nil: true}
	for queue := []*check.Type{t}; len(queue) > 0; queue = queue[1:] {
		if t := queue[0]; !seen[t] {
			seen[t], queue = true, append(queue, t.Key, t.Elem)
			if t.ProtoJSON {
				id = append(id, protoIdentity(t.Message))
			}

			for _, f := range t.Fields {
				id, queue = append(id, f.JSON), append(queue, f.Type)
			}
		}
	}

	return strings.Join(id, ",")
}

func isObserverRef(t *check.Type) bool {
	_, isUntypedRef := load.Is(t.Go, load.Module+"/grains/wire", "ObserverRef")
	return isUntypedRef || t.Observer() != nil
}

func isNullable(t *check.Type) bool {
	return t.Class == check.Pointer || t.Class == check.Error || t.Class == check.Proto || t.Class == check.Ref || isObserverRef(t)
}

func isInteger(t *check.Type) bool { return t.Class == check.Int || t.Class == check.Uint }

// members returns the members of a type that is an object, or of a map's entries.
func members(t *check.Type) []*check.Field {
	switch t.Class {
	case check.Entry, check.Map:
		return []*check.Field{{JSON: "key", Type: t.Key}, {JSON: "value", Type: t.Elem}}
	case check.Pair:
		return []*check.Field{{JSON: "a", Type: t.Key}, {JSON: "b", Type: t.Elem}}
	}

	return filterSlice(t.Fields, func(f *check.Field) bool { return f.JSON != transcode.Hidden })
}

// errorStruct returns the struct of an error, or nil for a sentinel error, which is a package-level variable.
func errorStruct(e *check.ErrorDef) *check.Type {
	if e.Type != nil && e.Type.Class == check.Pointer {
		return e.Type.Elem
	}
	return e.Type
}
