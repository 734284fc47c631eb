package client

import (
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file says which variables clients can write through JSON, for both outputs. A variable is writable if the API knows
// the changes of its CRDT type. A struct of lattices is writable if all its fields in JSON are. Other variables are
// described as read-only.

// writable returns the lattice of a variable, or nil if JSON cannot write it. Package front decides the same at run time.
func writable(v *check.Variable) *check.Lattice {
	l := v.Value()
	if v.Class() == "Of" {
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

// jsonFields returns the fields that JSON has.
func jsonFields(s *check.LatticeStruct) []*check.LatticeField {
	return slices.DeleteFunc(slices.Clone(s.Fields), func(f *check.LatticeField) bool { return f.JSON == transcode.Hidden })
}
