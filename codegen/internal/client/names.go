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

// This file gives out the names of an output. Several packages go into one file, so two declarations may want the same name.
// The first one gets it, and the other gets its package's name as a prefix. But a new declaration may come first. So each
// output lists the Go declaration of each name, and the next run keeps these names.

// names are those that are taken in one scope.
type names map[string]bool

// claim returns the first candidate that is free, or else the last with a number.
func (taken names) claim(candidates ...string) string {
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

// exports has the names in an output, by their Go declarations, such as "shop.Items". The path of a package in the
// application's module is relative to that module.
type exports map[string]string

// exporter gives out the names of Go declarations, while one output is written.
type exporter struct {
	module      string
	kept, given exports
}

func (a *App) newExporter(kept exports) exporter { return exporter{a.module, kept, exports{}} }

// scope returns a new scope, in which the reserved and the kept names are taken. It stops keeping a name that a later release
// has reserved.
func (e exporter) scope(reserved ...string) names {
	maps.DeleteFunc(e.kept, func(_, name string) bool { return slices.Contains(reserved, name) })
	taken := names{}
	for _, name := range reserved {
		taken[name] = true
	}

	for _, name := range e.kept {
		taken[name] = true
	}

	return taken
}

// export returns the kept name of a Go declaration, or else claims one of the candidates.
func (e exporter) export(taken names, declaration string, candidates ...string) string {
	for e.given[declaration] != "" { // a struct is declared twice if two lock files have other names for its fields
		declaration += "'"
	}

	e.given[declaration] = e.kept[declaration]
	if e.given[declaration] == "" {
		e.given[declaration] = taken.claim(candidates...)
	}

	return e.given[declaration]
}

// exportIn is export for a declaration of a model's package.
func (e exporter) exportIn(taken names, m *check.Model, name string) string {
	return e.export(taken, e.path(m.Package.Types)+"."+name, candidates(m.Prefix, name)...)
}

// exportType is export for a declared type.
func (e exporter) exportType(taken names, t *check.Type) string {
	n, _ := declared(t)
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

var notInName = regexp.MustCompile(`[^\pL\p{Nd}_]`)

// candidates returns the names for a declaration of a package: User, and then ShopUser.
func candidates(pkg, name string) []string {
	return []string{load.Upper(name), load.Upper(notInName.ReplaceAllString(pkg, "")) + load.Upper(name)}
}

// namesToKeep returns the names that an output takes over from its previous version, which has listed some. The names of
// declarations that are gone become free, so that a package can move. given returns the names of an output that keeps none.
//
// Earlier releases wrote no list. Their names are given out again, to the declarations whose names in the API the previous
// version mentions.
func (a *App) namesToKeep(listed exports, mentions func(name string) bool, given func(*App) exports) exports {
	if len(listed) == 0 {
		listed = given(a.only(mentions))
	}

	current := given(a)
	maps.DeleteFunc(listed, func(declaration, _ string) bool { return current[declaration] == "" })
	return listed
}

// only returns a copy of the application with the declarations whose names in the API are wanted.
func (a *App) only(wanted func(name string) bool) *App {
	part := *a
	part.packages = nil
	for _, whole := range a.packages {
		m := *whole
		m.Interfaces = keep(m.Interfaces, func(i *check.Interface) bool { return wanted(i.Kind) })
		m.Observers = keep(m.Observers, func(i *check.Interface) bool { return wanted(i.Kind) })
		m.Variables = keep(m.Variables, func(v *check.Variable) bool { return wanted(v.DeclaredName) })
		m.Nodes = keep(m.Nodes, func(n *check.Node) bool { return wanted(n.DeclaredName) })
		m.Streams = keep(m.Streams, func(s *check.Stream) bool { return wanted(s.DeclaredName) })
		m.Rooms = keep(m.Rooms, func(r *check.Room) bool { return wanted(r.DeclaredName) })
		m.FileStores = keep(m.FileStores, func(s *check.FileStore) bool { return wanted(s.DeclaredName) })
		m.Sagas = keep(m.Sagas, func(s *check.Saga) bool { return wanted(s.DeclaredName) })
		m.Errors = keep(m.Errors, func(e *check.ErrorDef) bool { return wanted(e.JSON) })
		part.packages = append(part.packages, &m)
	}

	return &part
}
