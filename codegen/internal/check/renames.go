package check

import (
	"errors"
	"fmt"
	"go/token"
	"maps"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file handles //grain:was above types. Model.Number calls renameSections before it gives any number. That renames the
// sections of the lock file, and the same names inside of all locked shapes. Otherwise each field of a renamed type would
// seem to have changed its shape. Fields and methods are renamed later, by assignNumbers.
//
// The directive may stay in the source after the lock file has the new name. lock.File.RenameSections returns the renames
// that were still due, and an error or nil for each declaration. *lock.Unknown says that the file has neither name. A title
// is a prefix and a name, which may have a package path and type arguments: "struct Page[Order]".
//
// The rest of the file makes advice. guessRenames finds types that seem to be renamed without the directive, so that the
// report of a changed shape can suggest it.

// renameSections renames the sections of the structs, interfaces, observers and lattices that have a //grain:was. It also
// replaces their old names in all shapes.
func (n *numberer) renameSections() {
	var renames []lock.Rename
	var at []token.Pos
	renamedTypes := map[string]string{}

	// frees allows a new declaration to have the old name in the same build.
	rename := func(prefix, name, was string, pos token.Pos, frees bool) {
		renames, at = append(renames, lock.Rename{Name: prefix + name, Was: wasTitle(prefix, was), Frees: frees}), append(at, pos)
	}

	var earlier []*Type
	for _, m := range n.m.Migrations {
		earlier = append(earlier, m.From)
	}

	migrated := reach(earlier) // a new version of a struct may take over the name of the earlier one at once
	for _, t := range n.m.Types.All {
		if t.Class == Struct {
			rename("struct ", n.m.Types.Title(t), oldTitle(n.m.Types.Title(t), t.Was), t.Pos, migrated[t])
		}
		if t.Class.Marshaled() && t.Was != "" { // It has no section, so only shapes have its name.
			renamedTypes[oldTitle(n.m.Types.Title(t), t.Was)] = n.m.Types.Title(t)
		}
	}

	for _, i := range n.m.Interfaces {
		rename("interface ", i.Name, n.interfaceWas(i), i.Pos, false)
	}

	for _, o := range n.m.Observers {
		rename("observer ", o.Name, o.Was, o.Pos, false)
	}

	for _, l := range n.m.Lattices {
		rename("lattice ", l.Name, l.Was, l.Type.Pos(), false)
	}

	// A handwritten lattice has no section, so only shapes have its name.
	for _, l := range n.m.allLattices() {
		if l.was != "" {
			renamedTypes[oldTitle(l.name, l.was)] = l.name
		}
	}

	made, errs := n.f.RenameSections(renames)
	for k, one := range renames {
		// A struct without fields has no section, but shapes call it by its name.
		old, isStruct := strings.CutPrefix(one.Was, "struct ")
		still := slices.ContainsFunc(renames, func(o lock.Rename) bool { return o.Name == one.Was })
		if isStruct && errors.As(errs[k], new(*lock.Unknown)) && !still {
			renamedTypes[old] = strings.TrimPrefix(one.Name, "struct ")
		}
	}

	// Shapes are renamed word by word, so the type arguments are cut off.
	for _, one := range made {
		prefix, name, _ := strings.Cut(one.Name, " ")
		was, _, _ := strings.Cut(strings.TrimPrefix(one.Was, prefix+" "), "[")
		renamedTypes[was], _, _ = strings.Cut(name, "[")
	}

	n.renamedTypes = renamedTypes
	n.f.RenameWords(renamedTypes)

	for k, err := range errs {
		// Only an interface must have had a section: a struct may never have been sent or stored.
		if strings.HasPrefix(renames[k].Name, "interface ") || !errors.As(err, new(*lock.Unknown)) {
			n.reportRenameError(at[k], "", renames[k].Name, err)
		}
	}
}

// interfaceWas returns the old name of an interface. Stored calls go by kind and number, so an interface that is new and has
// the kind of one that is gone takes over its numbers.
func (n *numberer) interfaceWas(i *Interface) string {
	if i.Was != "" || n.f.Has("interface "+i.Name) {
		return i.Was
	}

	for _, title := range n.f.Titles("interface ") {
		name := strings.TrimPrefix(title, "interface ")
		claimed := slices.ContainsFunc(n.m.Interfaces, func(o *Interface) bool { return o.Name == name || o.Was == name })
		if n.f.Peek(title).Kind == i.Kind && !claimed {
			return name
		}
	}

	return ""
}

// reportRenameError reports an error of package lock about the //grain:was of name. It does nothing if err is nil.
func (n *numberer) reportRenameError(pos token.Pos, what, name string, err error) {
	// Titles of sections begin with what they are.
	bare := func(title string) string { return title[strings.LastIndexByte(title, ' ')+1:] }
	var unknown *lock.Unknown
	var kept *lock.Kept
	var twice *lock.Twice
	var both *lock.Both
	var swapped *lock.Swapped
	switch {
	case errors.As(err, &unknown):
		was := bare(unknown.Was)
		n.mistake(pos, "%s%s: //grain:was %s, but %s has no %s there: correct the old name, or remove the comment; if that file was lost, restore it instead",
			what, name, was, lock.Name, was)
	case errors.As(err, &kept):
		was := bare(kept.Was)
		n.mistake(pos, "%s%s: //grain:was %s, but %s is still there, and a number has one name: remove the comment; or, "+
			"if this %s is something new, leave it out, run grainc, and add it then", what, name, was, was, was)
	case errors.As(err, &twice):
		n.mistake(pos, "%s%s: //grain:was %s, as above %s, and a number has one name: remove the comment from one of them",
			what, name, bare(twice.Was), bare(twice.Other))
	case errors.As(err, &both):
		n.mistake(pos, "%s%s: //grain:was %s, but %s has both: if the comment is done with, remove it; if this is %s, "+
			"and the old %s is gone, remove that first, without renaming, run grainc, and rename then", what, name, both.Was, lock.Name, both.Was, both.Name)
	case errors.As(err, &swapped):
		var names []string
		for _, one := range swapped.Names {
			names = append(names, bare(one))
		}

		n.mistake(pos, "%s%s: the //grain:was of %s go round in a ring, which reads the same before and after: "+
			"give one of them a third name, run grainc, and rename it once more", what, name, strings.Join(names, " and "))
	}
}

// guessRenames returns new names by old ones. A struct or an interface that the lock file lacks counts as renamed if the
// file has exactly one with the same entries that is no longer declared.
func (n *numberer) guessRenames() map[string]string {
	likelyRenames := map[string]string{}
	find := func(prefix string, declared map[string][]string) {
		for name, lines := range declared {
			if n.f.Has(prefix+name) || len(lines) == 0 {
				continue
			}

			var candidates []string
			for _, title := range n.f.Titles(prefix) {
				old := strings.TrimPrefix(title, prefix)
				if _, there := declared[old]; there {
					continue
				}

				same := n.f.Live(title)
				for k, line := range same {
					same[k] = lock.RenameWords(line, map[string]string{old: name})
				}

				slices.Sort(same)
				if slices.Equal(same, lines) {
					candidates = append(candidates, old)
				}
			}

			if len(candidates) == 1 {
				likelyRenames[candidates[0]] = name
			}
		}
	}

	structs := map[string][]string{}
	interfaces := map[string][]string{}

	for _, t := range n.m.Types.All {
		if t.Class == Struct {
			var lines []string
			for _, f := range t.Fields {
				lines = append(lines, f.Name+" "+n.m.Types.Shape(f.Type))
			}
			structs[n.m.Types.Title(t)] = slices.Sorted(slices.Values(lines))
		}
	}

	for _, i := range n.m.Interfaces {
		var lines []string
		for _, method := range i.Methods {
			lines = append(lines, method.Name+" "+n.m.signature(method))
		}
		interfaces[i.Name] = slices.Sorted(slices.Values(lines))
	}

	find("struct ", structs)
	find("interface ", interfaces)
	return likelyRenames
}

func wasTitle(prefix, was string) string {
	if was == "" {
		return ""
	}
	return prefix + was
}

// oldTitle returns title with was as the name of its type. The package and the type arguments stay. It returns "" if was is
// "".
func oldTitle(title, was string) string {
	if was == "" {
		return ""
	}

	base, args := title, ""
	if at := strings.IndexByte(title, '['); at >= 0 {
		base = title[:at]
		args = title[at:]
	}

	return base[:strings.LastIndexByte(base, '.')+1] + was + args
}

// changeAdvice returns the advice for a shape that has changed. If likelyRenames explain the whole change, it first advises
// to declare those renames, and then gives fix.
func (n *numberer) changeAdvice(changed *lock.Changed, fix string) string {
	n.guessMoves(changed)
	if lock.RenameWords(changed.Locked, n.likelyRenames) != changed.Declared {
		return fix
	}

	var steps []string
	for _, old := range slices.Sorted(maps.Keys(n.likelyRenames)) {
		name := n.likelyRenames[old]
		if lock.RenameWords(changed.Locked, map[string]string{old: name}) != changed.Locked {
			steps = append(steps, renameAdvice(old, name))
		}
	}

	return strings.Join(steps, ", ") + "; else " + fix
}

// renameAdvice says how a type keeps its numbers under another name, or in another package.
func renameAdvice(old, name string) string {
	was, _, _ := strings.Cut(old, "[")
	was = was[strings.LastIndexByte(was, '.')+1:]
	if oldTitle(name, was) != old {
		return fmt.Sprintf("if %s has moved and is %s now, replace that name everywhere in %s", old, name, lock.Name)
	}

	return fmt.Sprintf("if %s is what was called %s, write //grain:was %s directly above it", name, old, was)
}
