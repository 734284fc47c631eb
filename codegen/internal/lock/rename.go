package lock

import (
	"fmt"
	"slices"
	"strings"
)

// This file applies //grain:was: it moves an entry, or a whole section, from its old name to its new one, so that it keeps
// its numbers. Package check calls it with all declarations at once, before it takes their numbers. The directive may stay
// in the source after the lock file has the new name. So the function renames must tell a rename that is done from one that
// is due, also in a chain. Where it cannot, it returns one of the errors below, and moves nothing.

// Rename is one declaration: its Name, and the old name Was from its //grain:was, or "".
type Rename struct {
	Name, Was string
	// Frees allows a new declaration to have the old name at once, as the next version of a migrated struct does.
	Frees bool
}

// Unknown is the error of a rename from a name that the file does not have.
type Unknown struct{ Section, Was string }

func (e *Unknown) Error() string {
	return fmt.Sprintf("the lock file has no %s in %q", e.Was, e.Section)
}

// Kept is the error of a rename whose old name is still declared, and is not renamed itself.
type Kept struct{ Was string }

func (e *Kept) Error() string { return e.Was + " is there still" }

// Twice is the error of a rename whose old name the declaration Other claims too.
type Twice struct{ Was, Other string }

func (e *Twice) Error() string { return fmt.Sprintf("%s is what %s was called, too", e.Was, e.Other) }

// Swapped is the error of renames that form a cycle. The lock file would have the same names before and after, so nothing
// could tell whether they were made.
type Swapped struct{ Names []string }

func (e *Swapped) Error() string { return strings.Join(e.Names, ", ") + " change names" }

// Both is the error of a rename where both names have entries, and the old one is no longer declared. Nothing tells whether
// the rename was made before.
type Both struct{ Name, Was string }

func (e *Both) Error() string { return fmt.Sprintf("both %s and %s are there", e.Name, e.Was) }

// Rename gives the entries of old names to the new ones, all at once: if B was A and C was B, each keeps its own number. A
// rename counts as made before if the new name has an entry that no other rename takes away. declared must be all
// declarations of the section. The result has an error, or nil, for each: an *Unknown, a *Kept, a *Twice, a *Both or a
// *Swapped.
func (s *Section) Rename(declared []Rename) []error {
	moves, errs := renames(declared, func(name string) bool { return s.Entry(name) != nil }, true)
	from := make([]*Entry, len(moves))
	for n, move := range moves {
		from[n] = s.Entry(move.Was)
	}

	for n, move := range moves {
		from[n].Name = move.Name
		from[n].Remember(move.Was)
	}

	for n, err := range errs {
		if err == errUnknown {
			errs[n] = &Unknown{s.Title, declared[n].Was}
			continue
		}

		if err != nil {
			s.used = false // the caller takes no numbers now, so no entry may count as removed
		}
	}

	return errs
}

// Remember adds an earlier name.
func (e *Entry) Remember(was string) {
	if was != "" && !slices.Contains(e.Was, was) {
		e.Was = append(e.Was, was)
	}
}

// RenameSections does with sections what Section.Rename does with numbers; names are titles. It returns which
// renames were made.
func (f *File) RenameSections(declared []Rename) (made []Rename, errs []error) {
	// false: a section that is no longer declared stays in the file as it is, so both titles may be there.
	moves, errs := renames(declared, f.Has, false)
	from := make([]*Section, len(moves))
	for n, move := range moves {
		from[n] = f.sections[move.Was]
		delete(f.sections, move.Was)
	}

	for n, move := range moves {
		from[n].Title = move.Name
		f.sections[move.Name] = from[n]
	}

	for n, err := range errs {
		if err == errUnknown {
			errs[n] = &Unknown{declared[n].Name, declared[n].Was}
		}
	}

	return moves, errs
}

var errUnknown = fmt.Errorf("unknown")

// renames returns the renames that are still to be made, and an error or nil for each declaration. locked says whether the
// file has a name. retire says that names which are no longer declared will be retired: only then is Both an error.
func renames(declared []Rename, locked func(string) bool, retire bool) (moves []Rename, errs []error) {
	errs = make([]error, len(declared))
	index := map[string]int{}
	for n, d := range declared {
		index[d.Name] = n
	}

	pending := make([]bool, len(declared))

	// A rename is pending if its old name is locked, and its new name is free or is freed by another pending rename. So each
	// round may find more.
	for more := true; more; {
		more = false
		for n, d := range declared {
			if pending[n] || d.Was == "" || d.Was == d.Name || !locked(d.Was) {
				continue
			}

			// taken says that a pending rename takes the entry of d.Name away, and so frees that name.
			taken := slices.ContainsFunc(declared, func(o Rename) bool { return o.Was == d.Name && pending[index[o.Name]] })
			if !locked(d.Name) || taken {
				pending[n] = true
				more = true
			}
		}
	}

	taker := map[string]string{}
	for n, d := range declared {
		if d.Was == "" || d.Was == d.Name {
			continue
		}

		if cycle := cycleOf(declared, index, n); cycle != nil {
			errs[n] = &Swapped{cycle}
			continue
		}

		keeper, declaredStill := index[d.Was]
		switch {
		case !pending[n]: // it was made before, unless the file lacks the new name, or has both
			if !locked(d.Name) {
				errs[n] = errUnknown
			} else if retire && locked(d.Was) && !declaredStill {
				errs[n] = &Both{d.Name, d.Was}
			}
		case declaredStill && !pending[keeper] && !d.Frees: // two declarations would claim the old entry
			errs[n] = &Kept{d.Was}
		case taker[d.Was] != "":
			errs[n] = &Twice{d.Was, taker[d.Was]}
		default:
			taker[d.Was] = d.Name
			moves = append(moves, d)
		}
	}

	// After an error nothing is moved: numbers would go astray.
	if slices.ContainsFunc(errs, func(err error) bool { return err != nil && err != errUnknown }) {
		moves = nil
	}

	return moves, errs
}

// cycleOf follows the old names from declared[n]. If they lead back to it, cycleOf returns the names on the way, its own
// first, and else nil.
func cycleOf(declared []Rename, index map[string]int, n int) []string {
	cycle := []string{declared[n].Name}
	for at := n; len(cycle) <= len(declared); {
		next, ok := index[declared[at].Was]
		if !ok || declared[at].Was == "" {
			return nil
		}
		if next == n {
			return cycle
		}

		cycle = append(cycle, declared[next].Name)
		at = next
	}

	return nil
}
