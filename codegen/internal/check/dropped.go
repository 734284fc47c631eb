package check

import (
	"cmp"
	"fmt"
	"go/token"
	"regexp"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file rejects changes that would leave stored data without a declaration, unless the package has a matching
// //grain:dropped. Check collects those directives (readDrops). Model.Number then finds what is in the lock file but no longer in
// the source: single entries (reportRemoved), whole sections (reportOrphans), and the former kind of an interface (lockKind). The
// file ends with upgradeLockFile, which prepares a lock file of format 1 for these checks.
//
// The lock file, n.f, has a section for each declaration. Peek returns a section without marking it as still declared. Unused and
// Missing list the sections and the entries that are not marked. A retired entry was removed from the source, and only reserves
// its number.

// dropCategories are the words that may follow //grain:dropped.
var dropCategories = []string{"field", "state", "method", "subscription", "kind", "variable", "stream", "process", "saga", "signal", "files", "version"}

// readDrops reads the //grain:dropped comments, anywhere in the package.
func (c *checker) readDrops() {
	c.m.Drops = map[string]token.Pos{}
	for _, directive := range c.directives.all {
		if directive.spec == nil || directive.word != "dropped" || directive.arg == "" {
			continue
		}

		directive.used = true
		if category, name, _ := strings.Cut(directive.arg, " "); name != "" && slices.Contains(dropCategories, category) {
			c.m.Drops[category+" "+strings.TrimSpace(name)] = directive.pos
			continue
		}

		c.report(directive.pos, "//grain:dropped %s: write what is dropped (%s), then its name: %s",
			directive.arg, strings.Join(dropCategories, ", "), directive.spec.example())
	}
}

// isDropped reports whether the package has a //grain:dropped for subject, such as "variable taps".
func (n *lockFileUpdater) isDropped(subject string) bool {
	_, dropped := n.m.Drops[subject]
	return dropped
}

// refuseStaleDrop reports a //grain:dropped of something that is still declared. It would hide a later removal.
func (n *lockFileUpdater) refuseStaleDrop(subject string) {
	if pos, dropped := n.m.Drops[subject]; dropped {
		n.reportInvalid(pos, "//grain:dropped %s, but the package still declares it: remove the declaration, or this comment", subject)
	}
}

// reportRemoved reports the entries of s that are no longer declared and have no //grain:dropped. category is the word for such
// an entry in //grain:dropped, such as "field", and prefix begins its name there, such as "Order.". If hasData is not nil, only
// the entries for which it returns true have stored data and are reported.
func (n *lockFileUpdater) reportRemoved(pos token.Pos, s *lock.Section, category, prefix string, hasData func(*lock.Entry) bool) {
	missing := s.Missing()
	for _, e := range s.Entries {
		name := category + " " + prefix + e.Name
		switch {
		case e.Retired: // an earlier build has removed it
		case !slices.Contains(missing, e):
			n.refuseStaleDrop(name)
		case (hasData == nil || hasData(e)) && !n.isDropped(name) && !n.renameFailed(e):
			n.reportBreaksData(pos,
				"%s is gone, so %s: if it has a new name, write //grain:was %s above that; if it is not needed any more, write //grain:dropped %s",
				name, removalEffects[category], e.Name, name)
		}
	}
}

// renameFailed reports whether a //grain:was with the name of e was rejected, which explains why e seems to have been removed.
func (n *lockFileUpdater) renameFailed(e *lock.Entry) bool {
	return slices.ContainsFunc(n.problems, func(p load.Problem) bool { return strings.Contains(p.Text, "//grain:was "+e.Name+",") })
}

// removalEffects describes the consequence of removing a declaration, by its word in //grain:dropped.
var removalEffects = map[string]string{
	"field":        "its stored values would not be read",
	"state":        "its stored values would not be read",
	"method":       "its pending calls would not be made",
	"subscription": "its position in the stream would be lost",
	"variable":     "its stored values would not be read",
	"stream":       "its stored events would not be read",
	"files":        "its files would not be read",
	"process":      "its record of what it has written and done would be lost",
	"saga":         "its runs would not go on",
	"signal":       "runs that have it or wait for it would not go on",
}

// reportOrphans reports the sections whose declaration has been removed, or marks them as dropped if the package has a
// //grain:dropped for them. It must run after every declaration has requested its section.
func (n *lockFileUpdater) reportOrphans() {
	for _, s := range n.f.Unused("view ") {
		n.f.Remove(s) // a view can be computed again
	}

	// Each declaration of these categories has one section, whose title is also its name in //grain:dropped.
	for _, category := range []string{"variable", "stream", "process", "saga", "signal", "files"} {
		unused := n.f.Unused(category + " ")
		for _, title := range n.f.Titles(category + " ") {
			switch s := n.f.Peek(title); {
			case !slices.Contains(unused, s):
				n.refuseStaleDrop(title)
			case s.Dropped || n.isDropped(title):
				s.Dropped = true
			default:
				fix := "keep its declaration with that name"
				if category == "variable" {
					fix += " (dataflow.Move carries its data to another one)"
				}

				n.reportBreaksData(token.NoPos, "%s is gone, so %s: %s; if it is not needed any more, "+
					"or has moved to another package with its lines of %s, write //grain:dropped %s", title, removalEffects[category], fix, lock.Name, title)
			}
		}
	}

	for _, i := range n.m.Impls {
		n.refuseStaleDrop("kind " + i.ClusterKind)
	}

	// A grain kind has up to five sections, and one "//grain:dropped kind" covers them all. n.lostKinds ensures that each kind is
	// reported only once.
	for _, prefix := range []string{"interface ", "state ", "subscriptions ", "place ", "group "} {
		for _, s := range n.f.Unused(prefix) {
			kind := strings.TrimPrefix(s.Title, prefix)
			if prefix == "interface " {
				kind = s.Kind
			}

			switch {
			case s.Dropped || !hasStoredEntries(s) || slices.Contains(n.lostKinds, kind): // dropped before, nothing to lose, or reported
			case n.isDropped("kind " + kind):
				s.Dropped = true
				// The kind still exists, so lockPlacement or lockGrouping has reported the change.
			case (prefix == "place " || prefix == "group ") && slices.ContainsFunc(n.m.Impls, func(i *Impl) bool { return i.ClusterKind == kind }):
			default:
				n.lostKinds = append(n.lostKinds, kind)
				n.reportBreaksData(token.NoPos, "kind %s is gone, so what its grains have stored would not be found: "+
					"if its interface or its package has a new name, write //grain:kind %[1]s above the interface; "+
					"if it is not needed any more, or has moved to another package with its lines of %s, write //grain:dropped kind %[1]s", kind, lock.Name)
			}
		}
	}
}

// hasStoredEntries reports whether a section of a kind represents stored data, that is, whether it has an entry that is not
// retired. In the section of an interface, only the methods whose calls are stored count.
func hasStoredEntries(s *lock.Section) bool {
	isInterface := strings.HasPrefix(s.Title, "interface ")
	return slices.ContainsFunc(s.Entries, func(e *lock.Entry) bool { return !e.Retired && (!isInterface || isStoredCall(e)) })
}

// lockKind records the kind of the interface i in its section s. All data of its grains is stored under the kind. So a changed
// kind is an error if the grains store anything, and a warning otherwise.
func (n *lockFileUpdater) lockKind(s *lock.Section, i *Interface) {
	for _, title := range n.f.Titles("interface ") {
		other := n.f.Peek(title)
		if other != s && other.Kind == i.Kind && s.Kind != i.Kind && hasStoredEntries(other) {
			n.reportBreaksData(i.Pos,
				"the kind %s belongs to %s, whose stored calls would reach other methods of %s: give %[3]s another kind", i.Kind, title, i.Name)
		}
	}

	oldKind := s.Kind
	s.Kind = i.Kind
	if oldKind == "" || oldKind == i.Kind || n.isDropped("kind "+oldKind) {
		return
	}

	change := fmt.Sprintf("grains of %s were of the kind %s and are now of the kind %s", i.Name, oldKind, i.Kind)
	fix := fmt.Sprintf("write //grain:kind %s above the interface; if those grains are not needed any more, write //grain:dropped kind %[1]s", oldKind)
	if !n.hasStored(s, oldKind) {
		n.warn(i.Pos, "%s, so builds that run would call other grains: %s", change, fix)
		return
	}

	n.lostKinds = append(n.lostKinds, oldKind)
	n.reportBreaksData(i.Pos, "%s, so what they have stored would not be found: %s", change, fix)
}

// hasStored reports whether the grains of a kind, whose interface has the section s, may have stored anything.
func (n *lockFileUpdater) hasStored(s *lock.Section, kind string) bool {
	return hasStoredEntries(s) || slices.ContainsFunc([]string{"state ", "subscriptions ", "place ", "group "}, func(prefix string) bool {
		section := n.f.Peek(prefix + kind)
		return section != nil && !section.Dropped && hasStoredEntries(section)
	})
}

// generatedInterface finds the kind of each interface in generated code.
var generatedInterface = regexp.MustCompile(`(?m)^func Get(\w+)\(.*\n\treturn .*\.NewRef\(c, "([^"]+)",`)

// upgradeLockFile adds the kinds of interfaces to a lock file of format 1. It takes them from previous, the code that was
// generated with that file. Such a file also has sections for declarations that were removed long ago. Sections that previous
// does not mention count as dropped.
func (n *lockFileUpdater) upgradeLockFile(previous string) {
	kinds := map[string]string{}
	for _, match := range generatedInterface.FindAllStringSubmatch(previous, -1) {
		kinds[match[1]] = match[2]
	}

	for _, title := range n.f.Titles("interface ") {
		s := n.f.Peek(title)
		name := strings.TrimPrefix(title, "interface ")
		s.Kind = cmp.Or(kinds[load.Upper(name)], n.guessKind(name))
		s.Dropped = previous != "" && kinds[load.Upper(name)] == "" && hasStoredEntries(s)
	}

	for _, i := range n.m.Impls {
		n.f.RenameSections([]lock.Rename{{Name: "state " + i.ClusterKind, Was: "state " + i.Kind}, {Name: "place " + i.ClusterKind, Was: "place " + i.Kind}})
	}

	if previous == "" {
		return
	}

	for _, title := range slices.Concat(n.f.Titles("state "), n.f.Titles("place ")) {
		_, kind, _ := strings.Cut(title, " ")
		n.f.Peek(title).Dropped = hasStoredEntries(n.f.Peek(title)) && !strings.Contains(previous, fmt.Sprintf(".NewKind(%q,", kind))
	}

	// Generated code refers to sagas and signals by their Go variables, so only their count shows whether any was removed.
	sagas := n.f.Titles("saga ")
	signals := n.f.Titles("signal ")
	hosted := strings.Count(previous, ".SagaKinds(")
	for _, title := range sagas {
		n.f.Peek(title).Dropped = hosted < len(sagas)
	}

	for _, title := range signals {
		n.f.Peek(title).Dropped = hosted == 0 || strings.Count(previous, ".Codec(codec") < hosted*len(signals)
	}
}

// guessKind returns the kind that an interface of the lock file most likely had. That is its present kind if it has kept its
// name, or if it was renamed and has a //grain:kind. Otherwise it is the default for the old name.
func (n *lockFileUpdater) guessKind(name string) string {
	for _, i := range n.m.Interfaces {
		if hasOwnKind := i.Kind != n.m.Prefix+"."+i.Name; i.Name == name || i.Was == name && hasOwnKind {
			return i.Kind
		}
	}

	return n.m.Prefix + "." + name
}
