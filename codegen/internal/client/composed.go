package client

import (
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/check"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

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
		return !slices.ContainsFunc(shownParts(l.Struct), func(f *check.LatticeField) bool { return !isWritable(f.Lattice) })
	}
	return makers[l.Class()] != "" || l.Class() == "RegisterMap" || l.Class() == "ORMap"
}

// shownParts returns the fields that JSON has.
func shownParts(s *check.LatticeStruct) []*check.LatticeField {
	return slices.DeleteFunc(slices.Clone(s.Fields), func(f *check.LatticeField) bool { return f.JSON == transcode.Hidden })
}
