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

// This file refuses changes that would leave stored data without a declaration, unless the package says //grain:dropped.
// Check collects those directives (drops). Model.Number then finds what the lock file has and the source lacks: single
// entries (reportRemoved), whole sections (reportOrphans), and the former kind of an interface (kind). At the end of the
// file is upgrade, which prepares a lock file of format 1 for these checks.

// droppable are the words that may follow //grain:dropped.
var droppable = []string{"field", "state", "method", "subscription", "kind", "variable", "stream", "process", "saga", "signal", "files", "version"}

// drops reads the //grain:dropped comments, wherever they stand.
func (c *checker) drops() {
	c.m.Drops = map[string]token.Pos{}
	for _, one := range c.directives.all {
		if one.spec == nil || one.text != "dropped" || one.arg == "" {
			continue
		}

		one.used = true
		if what, name, _ := strings.Cut(one.arg, " "); name != "" && slices.Contains(droppable, what) {
			c.m.Drops[what+" "+strings.TrimSpace(name)] = one.pos
			continue
		}

		c.report(one.pos, "//grain:dropped %s: write what is dropped (%s), then its name: %s", one.arg, strings.Join(droppable, ", "), one.spec.example())
	}
}

// isDropped says whether the package has a //grain:dropped for what, such as "variable taps".
func (n *numberer) isDropped(what string) bool {
	_, dropped := n.m.Drops[what]
	return dropped
}

// refuseStaleDrop reports a //grain:dropped of something that is still declared. It would hide a later removal.
func (n *numberer) refuseStaleDrop(what string) {
	if pos, dropped := n.m.Drops[what]; dropped {
		n.mistake(pos, "//grain:dropped %s, but the package still declares it: remove the declaration, or this comment", what)
	}
}

// reportRemoved reports the entries of s that are neither declared any more nor dropped. what is their word in
// //grain:dropped, such as "field", and of is the prefix of their names there, such as "Order.". If stores is not nil, only
// the entries for which it is true have stored data and are reported.
func (n *numberer) reportRemoved(pos token.Pos, s *lock.Section, what, of string, stores func(*lock.Entry) bool) {
	missing := s.Missing()
	for _, e := range s.Entries {
		name := what + " " + of + e.Name
		switch {
		case e.Retired: // an earlier build has removed it
		case !slices.Contains(missing, e):
			n.refuseStaleDrop(name)
		case (stores == nil || stores(e)) && !n.isDropped(name) && !n.failedAt(e):
			n.report(pos, "%s is gone, so %s: if it has a new name, write //grain:was %s above that; if it is not needed any more, write //grain:dropped %s",
				name, orphaned[what], e.Name, name)
		}
	}
}

// failedAt says whether a //grain:was with the name of e was refused. That explains why e seems to be gone.
func (n *numberer) failedAt(e *lock.Entry) bool {
	return slices.ContainsFunc(n.problems, func(p load.Problem) bool { return strings.Contains(p.Text, "//grain:was "+e.Name+",") })
}

// orphaned says what the removal of each thing does.
var orphaned = map[string]string{
	"field":        "its stored values would not be read",
	"state":        "its stored values would not be read",
	"method":       "its calls that wait would not be made",
	"subscription": "its position in the stream would be lost",
	"variable":     "its stored values would not be read",
	"stream":       "its stored events would not be read",
	"files":        "its files would not be read",
	"process":      "its record of what it has written and done would be lost",
	"saga":         "its runs would not go on",
	"signal":       "runs that have it or wait for it would not go on",
}

// reportOrphans reports the sections of which nothing is declared any more, or marks them as dropped if the package says so.
// It must run after all that is declared has asked for its section.
func (n *numberer) reportOrphans() {
	for _, s := range n.f.Unused("view ") {
		n.f.Remove(s) // a view can be computed again
	}

	// Each of these has one section, whose title is also its name in //grain:dropped.
	for _, what := range []string{"variable", "stream", "process", "saga", "signal", "files"} {
		unused := n.f.Unused(what + " ")
		for _, title := range n.f.Titles(what + " ") {
			switch s := n.f.Peek(title); {
			case !slices.Contains(unused, s):
				n.refuseStaleDrop(title)
			case s.Dropped || n.isDropped(title):
				s.Dropped = true
			default:
				keep := "keep its declaration with that name"
				if what == "variable" {
					keep += " (dataflow.Move carries its data to another one)"
				}

				n.report(token.NoPos, "%s is gone, so %s: %s; if it is not needed any more, "+
					"or has moved to another package with its lines of %s, write //grain:dropped %s", title, orphaned[what], keep, lock.Name, title)
			}
		}
	}

	for _, i := range n.m.Impls {
		n.refuseStaleDrop("kind " + i.ClusterKind)
	}

	// A kind of grains has up to five sections, and one "//grain:dropped kind" covers them all. n.lost keeps it to one
	// report for each kind.
	for _, prefix := range []string{"interface ", "state ", "subscriptions ", "place ", "group "} {
		for _, s := range n.f.Unused(prefix) {
			kind := strings.TrimPrefix(s.Title, prefix)
			if prefix == "interface " {
				kind = s.Kind
			}

			switch {
			case s.Dropped || !stores(s) || slices.Contains(n.lost, kind): // dropped before, nothing to lose, or reported
			case n.isDropped("kind " + kind):
				s.Dropped = true
				// the kind is still there: numberer.place or group has reported the change
			case (prefix == "place " || prefix == "group ") && slices.ContainsFunc(n.m.Impls, func(i *Impl) bool { return i.ClusterKind == kind }):
			default:
				n.lost = append(n.lost, kind)
				n.report(token.NoPos, "kind %s is gone, so what its grains have stored would not be found: "+
					"if its interface or its package has a new name, write //grain:kind %[1]s above the interface; "+
					"if it is not needed any more, or has moved to another package with its lines of %s, write //grain:dropped kind %[1]s", kind, lock.Name)
			}
		}
	}
}

// stores says whether a section of a kind stands for stored data: it has an entry that is not retired. In the section of an
// interface, only stored calls count.
func stores(s *lock.Section) bool {
	isInterface := strings.HasPrefix(s.Title, "interface ")
	return slices.ContainsFunc(s.Entries, func(e *lock.Entry) bool { return !e.Retired && (!isInterface || isStoredCall(e)) })
}

// kind locks the kind of the interface i, whose section is s. All that its grains store is stored under that name. So a new
// kind is an error if they store anything, and a warning otherwise.
func (n *numberer) kind(s *lock.Section, i *Interface) {
	for _, title := range n.f.Titles("interface ") {
		other := n.f.Peek(title)
		if other != s && other.Kind == i.Kind && s.Kind != i.Kind && stores(other) {
			n.report(i.Pos, "the kind %s belongs to %s, whose stored calls would reach other methods of %s: give %[3]s another kind", i.Kind, title, i.Name)
		}
	}

	was := s.Kind
	s.Kind = i.Kind
	if was == "" || was == i.Kind || n.isDropped("kind "+was) {
		return
	}

	changed := fmt.Sprintf("grains of %s were of the kind %s and are now of the kind %s", i.Name, was, i.Kind)
	fix := fmt.Sprintf("write //grain:kind %s above the interface; if those grains are not needed any more, write //grain:dropped kind %[1]s", was)
	if !n.hasStored(s, was) {
		n.warn(i.Pos, "%s, so builds that run would call other grains: %s", changed, fix)
		return
	}

	n.lost = append(n.lost, was)
	n.report(i.Pos, "%s, so what they have stored would not be found: %s", changed, fix)
}

// hasStored says whether the grains of a kind, whose interface has the section s, may have stored anything.
func (n *numberer) hasStored(s *lock.Section, kind string) bool {
	return stores(s) || slices.ContainsFunc([]string{"state ", "subscriptions ", "place ", "group "}, func(prefix string) bool {
		of := n.f.Peek(prefix + kind)
		return of != nil && !of.Dropped && stores(of)
	})
}

// generatedInterface finds the kind of each interface in generated code.
var generatedInterface = regexp.MustCompile(`(?m)^func Get(\w+)\(.*\n\treturn .*\.NewRef\(c, "([^"]+)",`)

// upgrade adds the kinds of interfaces to a lock file of format 1. It takes them from previous, the code that was generated
// with that file. Such a file also has sections of what was removed long ago. Sections that previous does not name count as
// dropped.
func (n *numberer) upgrade(previous string) {
	kinds := map[string]string{}
	for _, match := range generatedInterface.FindAllStringSubmatch(previous, -1) {
		kinds[match[1]] = match[2]
	}

	for _, title := range n.f.Titles("interface ") {
		s := n.f.Peek(title)
		name := strings.TrimPrefix(title, "interface ")
		s.Kind = cmp.Or(kinds[load.Upper(name)], n.guessKind(name))
		s.Dropped = previous != "" && kinds[load.Upper(name)] == "" && stores(s)
	}

	for _, i := range n.m.Impls {
		n.f.RenameSections([]lock.Rename{{Name: "state " + i.ClusterKind, Was: "state " + i.Kind}, {Name: "place " + i.ClusterKind, Was: "place " + i.Kind}})
	}

	if previous == "" {
		return
	}

	for _, title := range slices.Concat(n.f.Titles("state "), n.f.Titles("place ")) {
		_, kind, _ := strings.Cut(title, " ")
		n.f.Peek(title).Dropped = stores(n.f.Peek(title)) && !strings.Contains(previous, fmt.Sprintf(".NewKind(%q,", kind))
	}

	// Generated code names sagas and signals by their Go variables, so only their number tells whether any was gone.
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
func (n *numberer) guessKind(name string) string {
	for _, i := range n.m.Interfaces {
		if hasOwnKind := i.Kind != n.m.Prefix+"."+i.Name; i.Name == name || i.Was == name && hasOwnKind {
			return i.Kind
		}
	}

	return n.m.Prefix + "." + name
}
