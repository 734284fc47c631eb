package check

import (
	"go/types"
	"slices"
)

// This file rejects each use of txn.Dependency whose type cannot be a parameter type of the generated function Grains. Package
// load finds the uses.

func (c *checker) checkDependencies() {
	for _, use := range c.p.DependencyUses {
		switch local := localTypeName(use.Type); {
		case local == nil:
		case isTypeParameter(local):
			c.report(use.Pos, "the type of this txn.Dependency depends on the type parameter %s, "+
				"so grainc cannot add a parameter for it to Grains: call txn.Dependency with a concrete type, and pass the result to the generic code",
				local.Name())
		default:
			c.report(use.Pos, "the type %s of this txn.Dependency is declared inside a function, so Grains cannot have a parameter of it: "+
				"declare it at package level", local.Name())
		}
	}
}

func isTypeParameter(name *types.TypeName) bool {
	if name == nil {
		return false
	}
	_, is := name.Type().(*types.TypeParam)
	return is
}

// localTypeName returns a name in t that is unknown at package level: a type parameter, or a type that a function declares. It
// returns nil if there is none.
func localTypeName(t types.Type) *types.TypeName {
	var parts []types.Type
	switch t := t.(type) {
	case *types.TypeParam:
		return t.Obj()
	case interface { // a named type or an alias
		Obj() *types.TypeName
		TypeArgs() *types.TypeList
	}:
		if o := t.Obj(); o.Pkg() != nil && o.Parent() != nil && o.Parent() != o.Pkg().Scope() {
			return o
		}
		parts = slices.Collect(t.TypeArgs().Types())
	case *types.Map:
		parts = []types.Type{t.Key(), t.Elem()}
	case interface{ Elem() types.Type }:
		parts = []types.Type{t.Elem()}
	case *types.Signature:
		parts = []types.Type{t.Params(), t.Results()}
	case *types.Tuple:
		for v := range t.Variables() {
			parts = append(parts, v.Type())
		}
	case *types.Struct:
		for f := range t.Fields() {
			parts = append(parts, f.Type())
		}
	case *types.Interface:
		parts = slices.Collect(t.EmbeddedTypes())
		for m := range t.ExplicitMethods() {
			parts = append(parts, m.Type())
		}
	}

	for _, part := range parts {
		if local := localTypeName(part); local != nil {
			return local
		}
	}

	return nil
}
