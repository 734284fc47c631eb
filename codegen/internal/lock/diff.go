package lock

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// This file describes how a lock file has changed since Parse, in lines that grainc prints for the developer. Parse keeps a copy
// of each section and entry in its field original, and Diff compares against those copies. Diff is called after package check has
// requested all numbers with Section.Take, even if that has failed. An entry's shape is the text that describes its encoding, and
// an interface's lineage is its first hash, which builds must share to call each other.

// Diff returns a line for each section or entry that was added, removed, renamed or refused since Parse. It returns nothing for a
// file that was empty.
func (f *File) Diff() []string {
	var lines []string
	if f.IsNew() {
		return nil
	}

	for _, title := range f.removed {
		lines = append(lines, title+": removed")
	}

	for _, s := range f.sorted() {
		lines = append(lines, s.diff()...)
	}

	return lines
}

func (s *Section) diff() []string {
	var lines []string
	report := func(format string, args ...any) { lines = append(lines, s.Title+": "+fmt.Sprintf(format, args...)) }
	original := s.original
	if original == nil {
		if s.isEmpty() {
			return nil
		}
		report("new")
		original = &Section{Title: s.Title, Lineage: s.Lineage, Key: s.Key}
	}

	if original.Title != s.Title {
		report("was called %s", original.Title)
	}

	switch {
	case original.Lineage == s.Lineage:
	case original.Lineage == 0:
		report("has a lineage now, %#016x", s.Lineage)
	default:
		report("lineage %#016x is now %#016x: silos and callers of the two cannot talk", original.Lineage, s.Lineage)
	}

	if original.Kind != "" && original.Kind != s.Kind {
		report("kind %s is now %s", original.Kind, s.Kind)
	}
	if s.Dropped && !original.Dropped {
		report("dropped; what is stored of it stays")
	}
	if original.Version != s.Version {
		report("version %d is now %d", original.Version, s.Version)
	}

	switch {
	case original.Key == s.Key:
	case original.Key == "":
		report("has its key here now, %s", s.Key)
	default:
		report("keys of %s cannot become %s: refused", original.Key, s.Key)
	}

	for _, e := range s.byNumber() {
		switch text := e.text(); {
		case e.original == nil:
			report("+ %s", text)
		case e.refusedShape != "":
			report("%s cannot become %s: refused", e.original.text(), e.refusedShape)
		case s.retireUndeclared && !e.isDeclared && !e.original.Retired:
			report("- %s: removed; its number is not used again", text)
		default:
			if e.original.Name != e.Name {
				report("%d %s is now called %s", e.Number, e.original.Name, e.Name)
			}
			if e.original.Shape != e.Shape {
				report("%s is now written %s", e.original.text(), e.Shape)
			}
			if len(e.original.JSON) > 1 && !slices.Equal(e.original.JSON, e.JSON) {
				report("%d %s now takes (%s) in JSON", e.Number, e.Name, strings.Join(e.JSON, ", "))
			}
			if original.Key != "" && e.isDeclared { // the oldest files have neither keys nor directives
				s.diffTraits(e, report)
			}
		}
	}

	return lines
}

// diffTraits reports the directives that a method has lost or gained.
func (s *Section) diffTraits(e *Entry, report func(format string, args ...any)) {
	oldTraits := strings.Fields(e.original.Traits)
	newTraits := strings.Fields(e.Traits)
	for _, trait := range oldTraits {
		if !slices.Contains(newTraits, trait) {
			report("%d %s is no longer %s", e.Number, e.Name, trait)
		}
	}

	for _, trait := range newTraits {
		if !slices.Contains(oldTraits, trait) {
			report("%d %s is %s now", e.Number, e.Name, trait)
		}
	}
}

func (s *Section) byNumber() []*Entry {
	return slices.SortedFunc(slices.Values(s.Entries), func(a, b *Entry) int { return cmp.Compare(a.Number, b.Number) })
}
