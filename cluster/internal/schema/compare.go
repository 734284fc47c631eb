package schema

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file compares two schemas of one kind, for package builds, which decides whether a build may start. Compare matches
// parts and fields by their numbers, checks that their names are the same or were renamed, and then compares the types of each
// version. Each finding is a Difference with a sentence for the developer.
//
// A part (wire.PartSchema) is what a kind stores under one name or number: a state, the arguments of a stored call, the value
// of a variable. Its Types has the name of a type for each version from 1 on, and "" for a version that the build no longer
// reads. OldestRead and Version bound what the build reads. OldestWritten is the oldest version that can read what it writes.
//
// Stored bytes have numbers, and no names. So a number with an unrelated name is an error, and so is a name that has moved to
// another number. Was has the earlier names of a part or a field, and Retired the numbers of dropped ones with its name.
//
// Kind.Types describes the types that are made of others, such as structs. A name that it lacks is a basic type. Kind.Lineage
// is not 0 if the grain's interface is of another package. Its methods then have no Was, and their numbers mean the same while
// the lineage stays.

// Class says what a difference does to stored values.
type Class int

const (
	// Misreads: the build would read other values than were stored, or none.
	Misreads Class = iota + 1
	// Narrows: an integer has fewer bits. A stored value that does not fit gives an error.
	Narrows
	// TooNew: values are written in a version that the reader does not have.
	TooNew
	// Unconverted: the build has removed a migration. It is safe once all values have reached Part.OldestRead.
	Unconverted
	// Lacks: the build has no such state or method. What is stored of it stays.
	Lacks
	// MoreReplicas: the build reads a variable at replicas that a running build does not write to.
	MoreReplicas
	// Regroups: the build would look for a grain on another silo, and for its state in another ledger.
	Regroups
)

// Difference is one reason why a build may not fit stored values.
type Difference struct {
	Class Class
	Kind  string
	// Part is the part of the build that is checked. It is the stored one for Lacks, and zero for the kind as a whole.
	Part wire.PartSchema
	// Text is a sentence that names the kind, the part or field, and both types.
	Text string
}

// Compare returns the differences between what a build has stored and how a build would read it now. Both are schemas of
// the same kind. Names of types do not count, and neither do fields and parts that were added.
func Compare(stored, now Kind) []Difference {
	c := &comparison{stored: stored, now: now}
	switch {
	case stored.Is == wire.IsView || stored.Is == wire.IsProcess: // no values of their own
		return nil
	case stored.Is != now.Is:
		c.note(Misreads, "%s is stored as a %s, and this build has a %s of that name", stored.Name, stored.Is, now.Is)
	case stored.Global && !now.Global:
		c.note(Misreads, "variable %s is stored as a global one, and this build declares it without variable.Global", stored.Name)
	case !stored.Global && now.Global:
		c.note(Misreads, "variable %s is stored for this cluster alone, and this build declares it with variable.Global", stored.Name)
	case stored.Key != now.Key:
		c.note(Misreads, "%s %s is stored with %s, and this build has %s", stored.Is, stored.Name, keys(stored.Key), keys(now.Key))
	case Reordered(stored.KeyFields, now.KeyFields):
		c.note(Misreads, "%s %s is stored with keys of the fields %v, and this build has them in the order %v",
			stored.Is, stored.Name, stored.KeyFields, now.KeyFields)
	default:
		for _, p := range stored.Parts {
			c.parts(p)
		}
	}

	return c.found
}

// Regrouped returns the difference between two groupings of a kind; none if they are the same.
func Regrouped(kind string, ran, now wire.Grouping) []Difference {
	if ran == now {
		return nil
	}
	return []Difference{{Class: Regroups, Kind: kind, Text: fmt.Sprintf("grains of %s were placed %v, and this build places them %v", kind, ran, now)}}
}

// Beside returns why a build cannot run beside another: it writes a version that the other cannot read, or has more replicas
// of a variable. A running build without a schema is nil.
func Beside(running *Kind, now Kind) []Difference {
	c := &comparison{now: now}
	if running != nil && now.HasMoreReplicas(*running) {
		c.note(MoreReplicas, "this build has more replicas of variable %s than a running build, which would not write to them", now.Name)
	}

	for _, c.part = range now.Parts {
		var theirs wire.PartSchema
		if running != nil {
			var has bool
			theirs, has = running.Part(c.part)
			if !has {
				continue
			}
		}

		if c.part.OldestWritten() > theirs.Version() {
			c.note(TooNew, "this build writes %s in version %d, and a running build reads only up to version %d",
				c.where(), c.part.OldestWritten(), theirs.Version())
		}
	}

	return c.found
}

// Reordered says whether a name has changed its position between two lists.
func Reordered(before, after []string) bool {
	for i, name := range before {
		if at := slices.Index(after, name); at >= 0 && at != i {
			return true
		}
	}

	return false
}

type comparison struct {
	stored, now Kind
	part        wire.PartSchema
	seen        map[[2]string]bool // pairs of types in this part, for recursive ones
	found       []Difference
}

func (c *comparison) note(class Class, format string, args ...any) {
	c.found = append(c.found, Difference{class, c.now.Name, c.part, fmt.Sprintf(format, args...)})
}

func keys(form string) string {
	if form == "" {
		return "no key"
	}
	return "keys of type " + form
}

// where names the part at hand for a sentence.
func (c *comparison) where() string {
	if c.part.Name == "" {
		return fmt.Sprintf("the %s of %s %s", c.part.Is, c.now.Is, c.now.Name)
	}
	return fmt.Sprintf("%s %s of %s", c.part.Is, c.part.Name, c.now.Name)
}

func (c *comparison) parts(stored wire.PartSchema) {
	// Nothing is stored of a plain method. Those whose calls are stored are wire.IsCall.
	if stored.Is == wire.IsMethod {
		return
	}

	now, has := c.now.Part(stored)
	c.part = now
	if !has {
		c.part = stored
		if other, found := c.renumbered(stored); found {
			c.note(Misreads, "%s is stored under number %d, and this build has it under %d", c.where(), stored.Number, other.Number)
			return
		}

		c.note(Lacks, "this build lacks %s", c.where())
		return
	}

	sameHistory := isMethod(stored) && c.renamesAreUnknown()
	switch {
	case !sameHistory && !related(stored.Name, stored.Was, now.Name, now.Was):
		c.note(Misreads, "%s %d of %s is stored as %s, and this build takes it for %s", stored.Is, stored.Number, c.now.Name, stored.Name, now.Name)
	case IsState(stored) && stored.Is != now.Is:
		c.note(Misreads, "%s is stored as a %s", c.where(), stored.Is)
	case now.Version() < stored.OldestWritten():
		c.note(TooNew, "%s is stored in version %d, and this build reads only up to version %d", c.where(), stored.OldestWritten(), now.Version())
	default:
		c.versions(stored, now)
	}
}

// renumbered is for a stored part whose number the build lacks. It finds a part of the same name under a new number. That
// does not count if either build has retired the other's number.
func (c *comparison) renumbered(stored wire.PartSchema) (wire.PartSchema, bool) {
	for _, now := range c.now.Parts {
		_, known := c.stored.Part(now) // then it is compared with what has its number
		same := now.Name == stored.Name && IsState(now) == IsState(stored) && stored.Number != 0
		if same && !known && !slices.Contains(now.Retired, stored.Number) && !slices.Contains(stored.Retired, now.Number) {
			return now, !isMethod(stored) || !c.renamesAreUnknown()
		}
	}

	return wire.PartSchema{}, false
}

// renamesAreUnknown says that a method may have another name without a note of it: its interface is another package's.
func (c *comparison) renamesAreUnknown() bool {
	a, b := c.stored.Lineage, c.now.Lineage
	return a|b != 0 && (a == b || a == 0 || b == 0)
}

func (c *comparison) versions(stored, now wire.PartSchema) {
	if now.OldestRead() > stored.OldestRead() {
		c.note(Unconverted, "%s may be stored in version %d, and this build has no migration from it", c.where(), stored.OldestRead())
	}

	c.seen = map[[2]string]bool{}
	for v := range min(len(stored.Types), len(now.Types)) {
		if stored.Types[v] != "" && now.Types[v] != "" {
			c.types(c.where(), stored.Types[v], now.Types[v])
		}
	}
}

// related says whether two names, each with its earlier ones, have one history.
func related(a string, aWas []string, b string, bWas []string) bool {
	return a == b || slices.Contains(aWas, b) || slices.Contains(bWas, a) ||
		slices.ContainsFunc(aWas, func(was string) bool { return slices.Contains(bWas, was) })
}

// types compares two types by their names in the schemas.
func (c *comparison) types(where, stored, now string) {
	if c.seen[[2]string{stored, now}] {
		return
	}

	a, composedA := c.stored.Types[stored]
	b, composedB := c.now.Types[now]
	class := Misreads
	switch {
	case !composedA && !composedB:
		signA, bitsA := integer(stored)
		signB, bitsB := integer(now)
		bothIntegers := signA != "" && signA == signB
		if stored == now || bothIntegers && bitsA <= bitsB {
			return
		}

		if bothIntegers {
			class = Narrows
		}
	case a.Class == b.Class && a.Len == b.Len && len(a.Of) == len(b.Of):
		c.seen[[2]string{stored, now}] = true
		for i := range a.Of {
			c.types(where, a.Of[i], b.Of[i])
		}

		c.fields(now, a.Fields, b.Fields)
		return
	}

	c.note(class, "%s is stored as %s, and this build reads it as %s", where, stored, now)
}

func (c *comparison) fields(of string, stored, now []wire.FieldSchema) {
	for _, a := range stored {
		at := slices.IndexFunc(now, func(b wire.FieldSchema) bool { return b.Number == a.Number })
		switch {
		case at < 0:
			c.renumberedField(of, a, stored, now)
		case related(a.Name, a.Was, now[at].Name, now[at].Was):
			c.types(fmt.Sprintf("field %s.%s in %s", of, now[at].Name, c.where()), a.Type, now[at].Type)
		default:
			c.note(Misreads, "field %d of %s in %s is stored as %s, and this build takes it for %s", a.Number, of, c.where(), a.Name, now[at].Name)
		}
	}
}

// renumberedField is renumbered for a field.
func (c *comparison) renumberedField(of string, a wire.FieldSchema, stored, now []wire.FieldSchema) {
	for _, b := range now {
		known := slices.ContainsFunc(stored, func(f wire.FieldSchema) bool { return f.Number == b.Number })
		if b.Name == a.Name && !known && !slices.Contains(b.Retired, a.Number) && !slices.Contains(a.Retired, b.Number) {
			c.note(Misreads, "field %s.%s in %s is stored under number %d, and this build has it under %d", of, a.Name, c.where(), a.Number, b.Number)
		}
	}
}

// integer returns "int" or "uint" and the bits of an integer type, and "" for any other.
func integer(name string) (sign string, bits int) {
	sign = strings.TrimRight(name, "0123456789")
	bits, err := strconv.Atoi(name[len(sign):])
	if err != nil || sign != "int" && sign != "uint" {
		return "", 0
	}

	return sign, bits
}
