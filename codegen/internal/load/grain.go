package load

import (
	"go/token"
	"go/types"
	"path"
	"slices"
)

// This file recognises the framework's types in go/types: grain interfaces, their implementations, and the package-level variables
// that declare something to the cluster. The in-memory substitute for the generated file (stub.go) and package check both use
// these functions, so they agree on what gets generated code. Types are matched by package path and name.

// splitNamed returns the package path, the name and the type arguments of a named type, or zero values for any other type.
func splitNamed(t types.Type) (pkg, name string, args *types.TypeList) {
	n, ok := types.Unalias(t).(*types.Named)
	if !ok || n.Obj().Pkg() == nil {
		return "", "", nil
	}
	return n.Obj().Pkg().Path(), n.Obj().Name(), n.TypeArgs()
}

// Is reports whether t is an instance of the named type of that package, and returns its type arguments.
func Is(t types.Type, pkg, name string) ([]types.Type, bool) {
	p, n, args := splitNamed(t)
	if p != pkg || n != name {
		return nil, false
	}
	return slices.Collect(args.Types()), true
}

// KeyOf returns K if t is an interface that embeds grains.Keyed[K].
func KeyOf(t types.Type) (types.Type, bool) {
	iface, ok := t.Underlying().(*types.Interface)
	if !ok {
		return nil, false
	}

	for e := range iface.EmbeddedTypes() {
		if args, ok := Is(e, grainsPath, "Keyed"); ok && len(args) == 1 {
			return args[0], true
		}
		if k, ok := KeyOf(e); ok {
			return k, true
		}
	}

	return nil, false
}

// Implemented returns T if t is a struct that embeds grains.Implements[T].
func Implemented(t types.Type) (types.Type, bool) {
	s, ok := t.Underlying().(*types.Struct)
	if !ok {
		return nil, false
	}

	for f := range s.Fields() {
		if !f.Embedded() {
			continue
		}
		if args, ok := Is(f.Type(), grainsPath, "Implements"); ok && len(args) == 1 {
			return args[0], true
		}
	}

	return nil, false
}

// TypeNames returns the types that a package declares, in source order and without aliases.
func TypeNames(fset *token.FileSet, pkg *types.Package) []*types.TypeName {
	var found []*types.TypeName
	for _, name := range pkg.Scope().Names() {
		if t, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && !t.IsAlias() && t.Pos().IsValid() {
			found = append(found, t)
		}
	}

	slices.SortFunc(found, func(a, b *types.TypeName) int { return InSource(fset, a.Pos(), b.Pos()) })
	return found
}

// InSource compares two positions by file name, and then by offset.
func InSource(fset *token.FileSet, a, b token.Pos) int {
	x, y := fset.Position(a), fset.Position(b)
	if x.Filename != y.Filename {
		if x.Filename < y.Filename {
			return -1
		}
		return 1
	}

	return x.Offset - y.Offset
}

// Prefix returns the first part of the names of a package's kinds, such as "wine" in "wine.User". It is the package's name, or
// for a command the last element of its path.
func Prefix(pkg *types.Package) string {
	if pkg.Name() == "main" {
		return path.Base(pkg.Path())
	}
	return pkg.Name()
}

// Constructor returns the constructor of a grain implementation, such as newUser for user, or nil if there is none.
func Constructor(impl *types.TypeName) *types.Func {
	name := impl.Name()
	f, _ := impl.Pkg().Scope().Lookup("new" + Upper(name)).(*types.Func)
	return f
}

// Upper returns s with its first letter in upper case.
func Upper(s string) string {
	if s != "" && 'a' <= s[0] && s[0] <= 'z' {
		return string(s[0]-'a'+'A') + s[1:]
	}
	return s
}

// Lower returns s with its first letter in lower case.
func Lower(s string) string {
	if s != "" && 'A' <= s[0] && s[0] <= 'Z' {
		return string(s[0]-'A'+'a') + s[1:]
	}
	return s
}

// IsShared reports whether a package-level variable of that type belongs in the generated function Shared, which lists the kinds
// that clients need too.
func IsShared(t types.Type) bool {
	p, n, _ := splitNamed(t)
	return p == variablePath && (n == "Var" || n == "Family") || p == flowPath && n == "Node" || IsStream(t) || IsRoom(t) || IsSaga(t)
}

// IsSaga reports whether a package-level variable of that type is a saga.
func IsSaga(t types.Type) bool {
	_, ok := Is(t, Module+"/txn", "SagaOf")
	return ok
}

// IsSignal reports whether a package-level variable of that type is a saga signal.
func IsSignal(t types.Type) bool {
	_, ok := Is(t, Module+"/txn", "SignalOf")
	return ok
}

// IsStream reports whether a package-level variable of that type is a stream that grains publish to.
func IsStream(t types.Type) bool {
	p, n, _ := splitNamed(t)
	return p == Module+"/grains/stream" && (n == "Stream" || n == "Family")
}

// IsRoom reports whether a package-level variable of that type is a room of package presence, or a family of rooms.
func IsRoom(t types.Type) bool {
	p, n, _ := splitNamed(t)
	return p == Module+"/grains/presence" && (n == "Room" || n == "Family")
}

// IsFileStore reports whether a package-level variable of that type is a file store (files.Store).
func IsFileStore(t types.Type) bool {
	_, ok := Is(t, Module+"/grains/files", "Store")
	return ok
}

// IsRule reports whether a package-level variable of that type is a dataflow.Rule, such as a process or a trigger.
func IsRule(t types.Type) bool {
	_, ok := Is(t, dataflowPath, "Rule")
	return ok
}

// HasLists reports whether the generated file of a package has the functions Grains and Shared.
func HasLists(pkg *types.Package) bool {
	for _, name := range pkg.Scope().Names() {
		switch o := pkg.Scope().Lookup(name).(type) {
		case *types.Var:
			if IsShared(o.Type()) || IsRule(o.Type()) || IsFileStore(o.Type()) {
				return true
			}
		case *types.TypeName:
			if _, ok := Implemented(o.Type()); ok && !o.IsAlias() {
				return true
			}
		}
	}

	return false
}
