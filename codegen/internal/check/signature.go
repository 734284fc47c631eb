package check

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file handles a changed signature of a method whose calls are not stored. That affects only callers of other builds, so
// the user may accept it. The method then gets a new number. Go callers send the number, so no build decodes the arguments of
// one signature as those of the other.

// methods returns the methods of an interface or an observer for assignNumbers.
func (n *numberer) methods(i *Interface) (all []numbered) {
	for _, m := range i.Methods {
		all = append(all, numbered{
			pos: m.Pos, name: m.Name, was: m.Was, shape: n.m.signature(m), bits: bitsOf(m.types()...), fix: another("method", m.Name), number: &m.Number,
			method: n.m.Prefix + "." + i.Name + "." + m.Name,
		})
	}

	return all
}

// changeSignature handles a method whose entry, locked, is not that of a stored call. If the signature has changed, it retires
// the entry or reports that the user must accept that. It returns false after a report.
func (n *numberer) changeSignature(what string, one numbered, locked *lock.Entry) bool {
	change := fmt.Sprintf("was %s and is now %s", locked.Shape, one.shape)
	if locked.Shape == one.shape {
		was, now, narrows := locked.Narrowed(one.bits)
		if !narrows {
			return true
		}
		change = fmt.Sprintf("had an integer of %d bits, which now has %d", was, now)
	}

	if slices.Contains(n.m.Accepted, one.method) {
		locked.Retired = true
		return true
	}

	fix := n.changeAdvice(&lock.Changed{Locked: locked.Shape, Declared: one.shape}, one.fix)
	n.problems = append(n.problems, load.Problem{Pos: n.m.position(one.pos), Breaks: load.BreaksBuilds, Accept: one.method, Text: fmt.Sprintf(
		"%s%s %s, which breaks its callers of other builds. Those in Go would get ErrNoSuchMethod, "+
			"and those in JSON an error if their arguments no longer fit: %s, or accept that with go tool grainc -accept %s ./...",
		what, one.name, change, fix, one.method)})

	return false
}
