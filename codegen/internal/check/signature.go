package check

import (
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file handles a changed signature of a method whose calls are not stored, unlike those of durable and reminder methods. That
// affects only callers of other builds, so the user may accept it, with grainc's flag -accept. The method then gets a new number.
// Go callers send the number, so no build decodes the arguments of one signature as those of the other.

// methodSpecs returns the methods of an interface or an observer for assignNumbers.
func (n *lockFileUpdater) methodSpecs(i *Interface) (specs []entrySpec) {
	for _, m := range i.Methods {
		specs = append(specs, entrySpec{
			pos: m.Pos, name: m.Name, formerName: m.Was, shape: n.m.signature(m),
			bits: integerWidths(m.types()...), fix: addAnotherFix("method", m.Name), number: &m.Number,
			method: n.m.Prefix + "." + i.Name + "." + m.Name,
		})
	}

	return specs
}

// checkSignatureChange checks a method whose calls are not stored. locked is its entry in the lock file, whose Shape is the signature as
// text. If the signature has changed, it retires the entry (keeps it only to reserve its number) when the user has accepted the
// change, and reports an error otherwise. It returns false after reporting an error.
func (n *lockFileUpdater) checkSignatureChange(prefix string, spec entrySpec, locked *lock.Entry) bool {
	change := fmt.Sprintf("was %s and is now %s", locked.Shape, spec.shape)
	if locked.Shape == spec.shape {
		oldBits, newBits, narrows := locked.Narrowed(spec.bits)
		if !narrows {
			return true
		}
		change = fmt.Sprintf("had an integer of %d bits, which now has %d", oldBits, newBits)
	}

	if slices.Contains(n.m.Accepted, spec.method) {
		locked.Retired = true
		return true
	}

	fix := n.changeAdvice(&lock.Changed{Locked: locked.Shape, Declared: spec.shape}, spec.fix)
	n.problems = append(n.problems, load.Problem{Pos: n.m.position(spec.pos), Breaks: load.BreaksBuilds, Accept: spec.method, Text: fmt.Sprintf(
		"%s%s %s, which breaks its callers of other builds. Those in Go would get ErrNoSuchMethod, "+
			"and those in JSON an error if their arguments no longer fit: %s, or accept that with go tool grainc -accept %s ./...",
		prefix, spec.name, change, fix, spec.method)})

	return false
}
