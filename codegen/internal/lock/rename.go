package lock

import (
	"fmt"
	"slices"
	"strings"
)

// This file applies //grain:was: it moves an entry, or a whole section, from its old name to its new one, so that it keeps its
// numbers. Package check calls it with all declarations at once, before it requests their numbers. The directive may stay in the
// source after the lock file has the new name. So planRenames must distinguish a rename that is already applied from one that is
// pending, even in a chain of renames. Where it cannot, it returns one of the errors below, and moves nothing.

// Rename is one declaration: its Name, and the old name Was from its //grain:was, or "".
type Rename struct {
	Name, Was string
	// Frees allows a new declaration to reuse the old name at once, as the next version of a migrated struct does.
	Frees bool
}

// Unknown is the error for a rename from a name that the file does not have.
type Unknown struct{ Section, Was string }

func (e *Unknown) Error() string {
	return fmt.Sprintf("the lock file has no %s in %q", e.Was, e.Section)
}

// Kept is the error for a rename whose old name is still declared, and is not renamed itself.
type Kept struct{ Was string }

func (e *Kept) Error() string { return e.Was + " is still declared" }

// Twice is the error for a rename whose old name the declaration Other also claims.
type Twice struct{ Was, Other string }

func (e *Twice) Error() string {
	return fmt.Sprintf("%s is also the former name of %s", e.Was, e.Other)
}

// Swapped is the error for renames that form a cycle. The lock file would have the same names before and after, so nothing could
// tell whether they were already applied.
type Swapped struct{ Names []string }

func (e *Swapped) Error() string { return strings.Join(e.Names, ", ") + " swap names" }

// Both is the error for a rename where both names have entries, and the old one is no longer declared. It is then impossible to
// tell whether the rename was already applied.
type Both struct{ Name, Was string }

func (e *Both) Error() string { return fmt.Sprintf("both %s and %s are there", e.Name, e.Was) }

// Rename moves entries from their old names to the new ones, all at once: if B was A and C was B, each keeps its own number. A
// rename counts as already applied if the new name has an entry that no other rename moves away. declared must hold all
// declarations of the section. The result has one error, or nil, for each declaration: an *Unknown, a *Kept, a *Twice, a *Both or
// a *Swapped.
func (s *Section) Rename(declared []Rename) []error {
	moves, errs := planRenames(declared, func(name string) bool { return s.Entry(name) != nil }, true)
	entries := make([]*Entry, len(moves))
	for n, move := range moves {
		entries[n] = s.Entry(move.Was)
	}

	for n, move := range moves {
		entries[n].Name = move.Name
		entries[n].Remember(move.Was)
	}

	for n, err := range errs {
		if err == errUnknown {
			errs[n] = &Unknown{s.Title, declared[n].Was}
			continue
		}

		if err != nil {
			s.retireUndeclared = false // the caller requests no numbers now, so no entry may count as removed
		}
	}

	return errs
}

// Remember adds an earlier name.
func (e *Entry) Remember(formerName string) {
	if formerName != "" && !slices.Contains(e.Was, formerName) {
		e.Was = append(e.Was, formerName)
	}
}

// RenameSections is like Section.Rename for whole sections, with titles as names. It returns the renames that it applied.
func (f *File) RenameSections(declared []Rename) (applied []Rename, errs []error) {
	// retire is false because a section that is no longer declared stays in the file unchanged, so both titles may exist.
	moves, errs := planRenames(declared, f.Has, false)
	sections := make([]*Section, len(moves))
	for n, move := range moves {
		sections[n] = f.sections[move.Was]
		delete(f.sections, move.Was)
	}

	for n, move := range moves {
		sections[n].Title = move.Name
		f.sections[move.Name] = sections[n]
	}

	for n, err := range errs {
		if err == errUnknown {
			errs[n] = &Unknown{declared[n].Name, declared[n].Was}
		}
	}

	return moves, errs
}

var errUnknown = fmt.Errorf("unknown")

// planRenames returns the renames that are still pending, and an error or nil for each declaration. locked reports whether the
// file has a name. retire is set if names which are no longer declared will be retired, that is, kept only to reserve their
// numbers: only then is Both an error.
func planRenames(declared []Rename, locked func(string) bool, retire bool) (moves []Rename, errs []error) {
	errs = make([]error, len(declared))
	index := map[string]int{}
	for n, d := range declared {
		index[d.Name] = n
	}

	pending := make([]bool, len(declared))

	// A rename is pending if its old name is locked, and its new name is free or is freed by another pending rename. So each
	// round may find more.
	for changed := true; changed; {
		changed = false
		for n, d := range declared {
			if pending[n] || d.Was == "" || d.Was == d.Name || !locked(d.Was) {
				continue
			}

			// freed is set if a pending rename moves the entry of d.Name away, and so frees that name.
			freed := slices.ContainsFunc(declared, func(o Rename) bool { return o.Was == d.Name && pending[index[o.Name]] })
			if !locked(d.Name) || freed {
				pending[n] = true
				changed = true
			}
		}
	}

	claimedBy := map[string]string{}
	for n, d := range declared {
		if d.Was == "" || d.Was == d.Name {
			continue
		}

		if cycle := cycleOf(declared, index, n); cycle != nil {
			errs[n] = &Swapped{cycle}
			continue
		}

		oldNameIndex, stillDeclared := index[d.Was]
		switch {
		case !pending[n]: // already applied, unless the file lacks the new name, or has both names
			if !locked(d.Name) {
				errs[n] = errUnknown
			} else if retire && locked(d.Was) && !stillDeclared {
				errs[n] = &Both{d.Name, d.Was}
			}
		case stillDeclared && !pending[oldNameIndex] && !d.Frees: // two declarations would claim the old entry
			errs[n] = &Kept{d.Was}
		case claimedBy[d.Was] != "":
			errs[n] = &Twice{d.Was, claimedBy[d.Was]}
		default:
			claimedBy[d.Was] = d.Name
			moves = append(moves, d)
		}
	}

	// After an error nothing is moved, because entries could end up with the wrong numbers.
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil && err != errUnknown }) {
		moves = nil
	}

	return moves, errs
}

// cycleOf follows the old names from declared[n]. If they lead back to it, cycleOf returns the names in the cycle, starting with
// its own, and otherwise nil.
func cycleOf(declared []Rename, index map[string]int, n int) []string {
	cycle := []string{declared[n].Name}
	for current := n; len(cycle) <= len(declared); {
		next, ok := index[declared[current].Was]
		if !ok || declared[current].Was == "" {
			return nil
		}
		if next == n {
			return cycle
		}

		cycle = append(cycle, declared[next].Name)
		current = next
	}

	return nil
}
