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

// This file handles //grain:was above types. Model.Number calls renameSections before it assigns any number. That renames the
// sections of the lock file, and the same names inside all locked shapes. Otherwise each field of a renamed type would seem to
// have changed its shape. Fields and methods are renamed later, by assignNumbers. A shape is the text by which the lock file
// describes the encoding of a type, such as "map[string]Order". A locked shape is one that the file has recorded.
//
// The directive may stay in the source after the lock file has the new name. lock.File.RenameSections returns the renames that
// had not been applied yet, and an error or nil for each declaration. *lock.Unknown means that the file has neither name. A title
// is a prefix and a name, which may have a package path and type arguments: "struct Page[Order]".
//
// The rest of the file produces advice. guessRenames finds types that seem to be renamed without the directive, so that the error
// about a changed shape can suggest it.

// renameSections renames the sections of the structs, interfaces, observers and lattices (CRDT types) that have a //grain:was. It
// also replaces their old names in all shapes.
func (n *lockFileUpdater) renameSections() {
	var renames []lock.Rename
	var positions []token.Pos
	renamedTypes := map[string]string{}

	// freesName allows a new declaration to have the old name in the same build.
	rename := func(prefix, name, formerName string, pos token.Pos, freesName bool) {
		renames, positions = append(renames, lock.Rename{
			Name:  prefix + name,
			Was:   formerSectionTitle(prefix, formerName),
			Frees: freesName,
		}), append(positions, pos)
	}

	var earlier []*Type
	for _, m := range n.m.Migrations {
		earlier = append(earlier, m.From)
	}

	migrated := reachableTypes(earlier) // a new version of a struct may take over the name of the earlier one at once
	for _, t := range n.m.Types.All {
		if t.Class == Struct {
			rename("struct ", n.m.Types.Title(t), oldTitle(n.m.Types.Title(t), t.Was), t.Pos, migrated[t])
		}
		if t.Class.Marshaled() && t.Was != "" { // It has no section, so only shapes have its name.
			renamedTypes[oldTitle(n.m.Types.Title(t), t.Was)] = n.m.Types.Title(t)
		}
	}

	for _, i := range n.m.Interfaces {
		rename("interface ", i.Name, n.formerInterfaceName(i), i.Pos, false)
	}

	for _, o := range n.m.Observers {
		rename("observer ", o.Name, o.Was, o.Pos, false)
	}

	for _, l := range n.m.Lattices {
		rename("lattice ", l.Name, l.Was, l.Type.Pos(), false)
	}

	// A handwritten lattice has no section, so only shapes have its name.
	for _, l := range n.m.allLattices() {
		if l.formerName != "" {
			renamedTypes[oldTitle(l.name, l.formerName)] = l.name
		}
	}

	applied, errs := n.f.RenameSections(renames)
	for k, r := range renames {
		// A struct without fields has no section, but shapes call it by its name.
		old, isStruct := strings.CutPrefix(r.Was, "struct ")
		stillDeclared := slices.ContainsFunc(renames, func(o lock.Rename) bool { return o.Name == r.Was })
		if isStruct && errors.As(errs[k], new(*lock.Unknown)) && !stillDeclared {
			renamedTypes[old] = strings.TrimPrefix(r.Name, "struct ")
		}
	}

	// Shapes are renamed word by word, so the type arguments are cut off.
	for _, r := range applied {
		prefix, name, _ := strings.Cut(r.Name, " ")
		formerName, _, _ := strings.Cut(strings.TrimPrefix(r.Was, prefix+" "), "[")
		renamedTypes[formerName], _, _ = strings.Cut(name, "[")
	}

	n.renamedTypes = renamedTypes
	n.f.RenameWords(renamedTypes)

	for k, err := range errs {
		// Only an interface must have had a section: a struct may never have been sent or stored.
		if strings.HasPrefix(renames[k].Name, "interface ") || !errors.As(err, new(*lock.Unknown)) {
			n.reportRenameError(positions[k], "", renames[k].Name, err)
		}
	}
}

// formerInterfaceName returns the old name of an interface. Stored calls are identified by kind and number, so a new interface
// that has the kind of a removed one takes over its numbers.
func (n *lockFileUpdater) formerInterfaceName(i *Interface) string {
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
func (n *lockFileUpdater) reportRenameError(pos token.Pos, prefix, name string, err error) {
	// A section title begins with a word such as "struct", which the messages omit.
	stripPrefix := func(title string) string { return title[strings.LastIndexByte(title, ' ')+1:] }
	var unknownErr *lock.Unknown
	var keptErr *lock.Kept
	var twiceErr *lock.Twice
	var bothErr *lock.Both
	var swappedErr *lock.Swapped
	switch {
	case errors.As(err, &unknownErr):
		oldName := stripPrefix(unknownErr.Was)
		n.reportInvalid(pos,
			"%s%s: //grain:was %s, but %s has no %s there: correct the old name, or remove the comment; if that file was lost, restore it instead",
			prefix, name, oldName, lock.Name, oldName)
	case errors.As(err, &keptErr):
		oldName := stripPrefix(keptErr.Was)
		n.reportInvalid(pos, "%s%s: //grain:was %s, but %s is still there, and a number has one name: remove the comment; or, "+
			"if this %s is something new, leave it out, run grainc, and add it then", prefix, name, oldName, oldName, oldName)
	case errors.As(err, &twiceErr):
		n.reportInvalid(pos, "%s%s: //grain:was %s, as above %s, and a number has one name: remove the comment from one of them",
			prefix, name, stripPrefix(twiceErr.Was), stripPrefix(twiceErr.Other))
	case errors.As(err, &bothErr):
		n.reportInvalid(pos, "%s%s: //grain:was %s, but %s has both: if the comment is done with, remove it; if this is %s, "+
			"and the old %s is gone, remove that first, without renaming, run grainc, and rename then",
			prefix, name, bothErr.Was, lock.Name, bothErr.Was, bothErr.Name)
	case errors.As(err, &swappedErr):
		var names []string
		for _, title := range swappedErr.Names {
			names = append(names, stripPrefix(title))
		}

		n.reportInvalid(pos, "%s%s: the //grain:was of %s form a cycle, which reads the same before and after: "+
			"give one of them a third name, run grainc, and rename it once more", prefix, name, strings.Join(names, " and "))
	}
}

// guessRenames returns a map from old names to new names. A struct or an interface that the lock file lacks counts as renamed if
// the file has exactly one with the same entries that is no longer declared.
func (n *lockFileUpdater) guessRenames() map[string]string {
	likelyRenames := map[string]string{}
	find := func(prefix string, declared map[string][]string) {
		for name, lines := range declared {
			if n.f.Has(prefix+name) || len(lines) == 0 {
				continue
			}

			var candidates []string
			for _, title := range n.f.Titles(prefix) {
				old := strings.TrimPrefix(title, prefix)
				if _, isDeclared := declared[old]; isDeclared {
					continue
				}

				// Live returns the name and the shape of each entry that has not been removed.
				lockedLines := n.f.Live(title)
				for k, line := range lockedLines {
					lockedLines[k] = lock.RenameWords(line, map[string]string{old: name})
				}

				slices.Sort(lockedLines)
				if slices.Equal(lockedLines, lines) {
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

func formerSectionTitle(prefix, formerName string) string {
	if formerName == "" {
		return ""
	}
	return prefix + formerName
}

// oldTitle returns title with the name of its type replaced by formerName. The package and the type arguments stay the same. It
// returns "" if formerName is "".
func oldTitle(title, formerName string) string {
	if formerName == "" {
		return ""
	}

	base, args := title, ""
	if i := strings.IndexByte(title, '['); i >= 0 {
		base = title[:i]
		args = title[i:]
	}

	return base[:strings.LastIndexByte(base, '.')+1] + formerName + args
}

// changeAdvice returns the advice for a shape that has changed. If likelyRenames explain the whole change, it first advises
// declaring those renames, and then appends fix.
func (n *lockFileUpdater) changeAdvice(changed *lock.Changed, fix string) string {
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

// renameAdvice returns advice on how a type can keep its numbers under another name, or in another package.
func renameAdvice(old, name string) string {
	formerName, _, _ := strings.Cut(old, "[")
	formerName = formerName[strings.LastIndexByte(formerName, '.')+1:]
	if oldTitle(name, formerName) != old {
		return fmt.Sprintf("if %s has moved and is %s now, replace that name everywhere in %s", old, name, lock.Name)
	}

	return fmt.Sprintf("if %s is what was called %s, write //grain:was %s directly above it", name, old, formerName)
}
