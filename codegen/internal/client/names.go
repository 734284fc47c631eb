package client

import (
	"fmt"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file assigns the names in an output, which is the TypeScript module or the OpenAPI document. Several packages go into one
// file, so two declarations may have the same name. The first one gets the name, and the second gets its package's name as a
// prefix. But a newly added declaration may come first. So each output lists the Go declaration behind each name, and the next run
// keeps those names.

// nameSet holds the names that are taken in one scope.
type nameSet map[string]bool

// claim reserves and returns the first free candidate. If all are taken, it appends a number to the last one.
func (taken nameSet) claim(candidates ...string) string {
	name := candidates[0]
	for n := 1; taken[name]; n++ {
		if n < len(candidates) {
			name = candidates[n]
		} else {
			name = fmt.Sprint(candidates[len(candidates)-1], n-len(candidates)+2)
		}
	}

	taken[name] = true
	return name
}

// exports maps Go declarations, such as "shop.Items", to their names in an output. The path of a package in the application's
// module is relative to that module.
type exports map[string]string

// exporter assigns names to Go declarations while one output is written. previousNames holds the names from the previous
// output, and assignedNames holds those of the current one.
type exporter struct {
	module                       string
	previousNames, assignedNames exports
}

func (a *App) newExporter(previousNames exports) exporter {
	return exporter{a.module, previousNames, exports{}}
}

// newScope returns a new scope, in which the reserved and the previous names are taken. It stops keeping a name of the previous
// output that is now reserved.
func (e exporter) newScope(reserved ...string) nameSet {
	maps.DeleteFunc(e.previousNames, func(_, name string) bool { return slices.Contains(reserved, name) })
	taken := nameSet{}
	for _, name := range reserved {
		taken[name] = true
	}

	for _, name := range e.previousNames {
		taken[name] = true
	}

	return taken
}

// export returns the previous name of a Go declaration, or else claims one of the candidates.
func (e exporter) export(taken nameSet, declaration string, candidates ...string) string {
	for e.assignedNames[declaration] != "" { // a struct is declared twice if two lock files have different names for its fields
		declaration += "'"
	}

	e.assignedNames[declaration] = e.previousNames[declaration]
	if e.assignedNames[declaration] == "" {
		e.assignedNames[declaration] = taken.claim(candidates...)
	}

	return e.assignedNames[declaration]
}

// exportIn is like export, for a declaration of a model's package.
func (e exporter) exportIn(taken nameSet, m *check.Model, name string) string {
	return e.export(taken, e.path(m.Package.Types)+"."+name, candidates(m.Prefix, name)...)
}

// exportType is like export, for a type that gets its own declaration in the output.
func (e exporter) exportType(taken nameSet, t *check.Type) string {
	n, _ := asDeclaredType(t)
	if n.TypeArgs().Len() > 0 {
		return e.export(taken, types.TypeString(n, e.path), t.Name)
	}
	return e.export(taken, types.TypeString(n, e.path), candidates(n.Obj().Pkg().Name(), n.Obj().Name())...)
}

func (e exporter) path(p *types.Package) string {
	if p.Path() == e.module {
		return p.Name()
	}
	return strings.TrimPrefix(p.Path(), e.module+"/")
}

var invalidNameChars = regexp.MustCompile(`[^\pL\p{Nd}_]`)

// candidates returns the names for a declaration of a package: User, and then ShopUser.
func candidates(pkg, name string) []string {
	return []string{load.Upper(name), load.Upper(invalidNameChars.ReplaceAllString(pkg, "")) + load.Upper(name)}
}

// namesToKeep returns the names that an output inherits from its previous version. listed holds the names that the previous
// version lists. The names of removed declarations become free, so that a package that moves to another path gets its names back.
// assignNames returns the names of an output that is generated from scratch.
//
// The outputs of earlier releases of Martinelli have no such list. In that case the names are assigned again, but only to the
// declarations whose API names the previous version mentions.
func (a *App) namesToKeep(listed exports, mentions func(name string) bool, assignNames func(*App) exports) exports {
	if len(listed) == 0 {
		listed = assignNames(a.restrictedTo(mentions))
	}

	current := assignNames(a)
	maps.DeleteFunc(listed, func(declaration, _ string) bool { return current[declaration] == "" })
	return listed
}

// restrictedTo returns a copy of the application that has only the declarations for whose API names wanted returns true.
func (a *App) restrictedTo(wanted func(name string) bool) *App {
	restricted := *a
	restricted.packages = nil
	for _, original := range a.packages {
		m := *original
		m.Interfaces = filterSlice(m.Interfaces, func(i *check.Interface) bool { return wanted(i.Kind) })
		m.Observers = filterSlice(m.Observers, func(i *check.Interface) bool { return wanted(i.Kind) })
		m.Variables = filterSlice(m.Variables, func(v *check.Variable) bool { return wanted(v.DeclaredName) })
		m.Nodes = filterSlice(m.Nodes, func(n *check.Node) bool { return wanted(n.DeclaredName) })
		m.Streams = filterSlice(m.Streams, func(s *check.Stream) bool { return wanted(s.DeclaredName) })
		m.Rooms = filterSlice(m.Rooms, func(r *check.Room) bool { return wanted(r.DeclaredName) })
		m.FileStores = filterSlice(m.FileStores, func(s *check.FileStore) bool { return wanted(s.DeclaredName) })
		m.Sagas = filterSlice(m.Sagas, func(s *check.Saga) bool { return wanted(s.DeclaredName) })
		m.Errors = filterSlice(m.Errors, func(e *check.ErrorDef) bool { return wanted(e.JSON) })
		restricted.packages = append(restricted.packages, &m)
	}

	return &restricted
}
