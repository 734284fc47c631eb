package client

import (
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file decides which variables clients can write through JSON, for both the TypeScript module and the OpenAPI document. A
// variable is writable if the API has a JSON form for the changes of its CRDT type. "Lattice" is the code's word for such a type.
// A struct of lattices is writable if all its fields that appear in JSON are writable. Other variables are described as read-only.

// writableLattice returns the lattice of a variable, or nil if clients cannot write it through JSON. Package
// cluster/internal/front makes the same decision at run time.
func writableLattice(v *check.Variable) *check.Lattice {
	l := v.Value()
	if v.Class() == "Of" { // declared with variable.Of, which takes any lattice
		l = v.Lattices[0]
	}

	if !isWritable(l) {
		return nil
	}

	return l
}

func isWritable(l *check.Lattice) bool {
	if l.Struct != nil {
		return !slices.ContainsFunc(jsonFields(l.Struct), func(f *check.LatticeField) bool { return !isWritable(f.Lattice) })
	}
	return runtimeFuncs[l.Class()] != "" || l.Class() == "RegisterMap" || l.Class() == "ORMap"
}

// jsonFields returns the fields that appear in JSON.
func jsonFields(s *check.LatticeStruct) []*check.LatticeField {
	return slices.DeleteFunc(slices.Clone(s.Fields), func(f *check.LatticeField) bool { return f.JSON == transcode.Hidden })
}
