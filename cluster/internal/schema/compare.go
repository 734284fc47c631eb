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
// another number. Was has the earlier names of a part or a field, and Retired has the numbers of dropped parts or fields that had
// the same name.
//
// Kind.Types describes the types that are made of others, such as structs. A name that it lacks is a basic type. Kind.Lineage is
// not 0 if the grain's interface is declared in another package. Its methods then have no Was, and their numbers keep their
// meaning as long as the lineage (the fingerprint that the interface had when it was first numbered) is unchanged.

// Class classifies a difference by its effect on stored values.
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
	// Lacks: the build has no such state or method. Its stored data is kept.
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

// Compare returns the differences between what one build has stored and how the current build would read it. Both are schemas of
// the same kind. Type names are ignored, and so are fields and parts that were added.
func Compare(stored, current Kind) []Difference {
	c := &comparison{stored: stored, current: current}
	switch {
	case stored.Is == wire.IsView || stored.Is == wire.IsProcess: // no values of their own
		return nil
	case stored.Is != current.Is:
		c.report(Misreads, "%s is stored as a %s, and this build has a %s of that name", stored.Name, stored.Is, current.Is)
	case stored.Global && !current.Global:
		c.report(Misreads, "variable %s is stored as a global one, and this build declares it without variable.Global", stored.Name)
	case !stored.Global && current.Global:
		c.report(Misreads, "variable %s is stored for this cluster alone, and this build declares it with variable.Global", stored.Name)
	case stored.Key != current.Key:
		c.report(Misreads, "%s %s is stored with %s, and this build has %s", stored.Is, stored.Name, describeKeys(stored.Key), describeKeys(current.Key))
	case Reordered(stored.KeyFields, current.KeyFields):
		c.report(Misreads, "%s %s is stored with keys of the fields %v, and this build has them in the order %v",
			stored.Is, stored.Name, stored.KeyFields, current.KeyFields)
	default:
		for _, p := range stored.Parts {
			c.comparePart(p)
		}
	}

	return c.differences
}

// Regrouped returns the difference between two groupings (settings of //grain:group) of a kind; none if they are the same.
func Regrouped(kind string, previous, current wire.Grouping) []Difference {
	if previous == current {
		return nil
	}
	return []Difference{{Class: Regroups, Kind: kind, Text: fmt.Sprintf("grains of %s were placed %v, and this build places them %v", kind, previous, current)}}
}

// Beside returns the reasons why a build cannot run at the same time as another build: it writes a version that the other cannot
// read, or has more replicas of a variable. running is nil for a running build without a schema.
func Beside(running *Kind, current Kind) []Difference {
	c := &comparison{current: current}
	if running != nil && current.HasMoreReplicas(*running) {
		c.report(MoreReplicas, "this build has more replicas of variable %s than a running build, which would not write to them", current.Name)
	}

	for _, c.part = range current.Parts {
		var theirs wire.PartSchema
		if running != nil {
			var found bool
			theirs, found = running.Part(c.part)
			if !found {
				continue
			}
		}

		if c.part.OldestWritten() > theirs.Version() {
			c.report(TooNew, "this build writes %s in version %d, and a running build reads only up to version %d",
				c.partName(), c.part.OldestWritten(), theirs.Version())
		}
	}

	return c.differences
}

// Reordered reports whether a name has changed its position between two lists.
func Reordered(before, after []string) bool {
	for i, name := range before {
		if at := slices.Index(after, name); at >= 0 && at != i {
			return true
		}
	}

	return false
}

type comparison struct {
	stored, current Kind
	part            wire.PartSchema
	seen            map[[2]string]bool // pairs of types already compared in this part, so that recursive types terminate
	differences     []Difference
}

func (c *comparison) report(class Class, format string, args ...any) {
	c.differences = append(c.differences, Difference{class, c.current.Name, c.part, fmt.Sprintf(format, args...)})
}

func describeKeys(keyType string) string {
	if keyType == "" {
		return "no key"
	}
	return "keys of type " + keyType
}

// partName names the current part, for use in a message.
func (c *comparison) partName() string {
	if c.part.Name == "" {
		return fmt.Sprintf("the %s of %s %s", c.part.Is, c.current.Is, c.current.Name)
	}
	return fmt.Sprintf("%s %s of %s", c.part.Is, c.part.Name, c.current.Name)
}

func (c *comparison) comparePart(stored wire.PartSchema) {
	// A plain method stores nothing. Methods whose calls are stored are wire.IsCall.
	if stored.Is == wire.IsMethod {
		return
	}

	current, exists := c.current.Part(stored)
	c.part = current
	if !exists {
		c.part = stored
		if other, found := c.findRenumbered(stored); found {
			c.report(Misreads, "%s is stored under number %d, and this build has it under %d", c.partName(), stored.Number, other.Number)
			return
		}

		c.report(Lacks, "this build lacks %s", c.partName())
		return
	}

	mayBeRenamed := isMethod(stored) && c.renamesAreUnknown()
	switch {
	case !mayBeRenamed && !related(stored.Name, stored.Was, current.Name, current.Was):
		c.report(Misreads, "%s %d of %s is stored as %s, but this build reads it as %s", stored.Is, stored.Number, c.current.Name, stored.Name, current.Name)
	case IsState(stored) && stored.Is != current.Is:
		c.report(Misreads, "%s is stored as a %s", c.partName(), stored.Is)
	case current.Version() < stored.OldestWritten():
		c.report(TooNew, "%s is stored in version %d, and this build reads only up to version %d", c.partName(), stored.OldestWritten(), current.Version())
	default:
		c.compareVersions(stored, current)
	}
}

// findRenumbered is for a stored part whose number the build lacks. It finds a part with the same name under a new number. A
// match does not count if either build has retired the other's number.
func (c *comparison) findRenumbered(stored wire.PartSchema) (wire.PartSchema, bool) {
	for _, current := range c.current.Parts {
		_, known := c.stored.Part(current) // if so, it is compared with the stored part that has its number
		same := current.Name == stored.Name && IsState(current) == IsState(stored) && stored.Number != 0
		if same && !known && !slices.Contains(current.Retired, stored.Number) && !slices.Contains(stored.Retired, current.Number) {
			return current, !isMethod(stored) || !c.renamesAreUnknown()
		}
	}

	return wire.PartSchema{}, false
}

// renamesAreUnknown reports whether a method may have been renamed without a record of it, because its interface belongs to
// another package.
func (c *comparison) renamesAreUnknown() bool {
	a, b := c.stored.Lineage, c.current.Lineage
	return a|b != 0 && (a == b || a == 0 || b == 0)
}

func (c *comparison) compareVersions(stored, current wire.PartSchema) {
	if current.OldestRead() > stored.OldestRead() {
		c.report(Unconverted, "%s may be stored in version %d, and this build has no migration from it", c.partName(), stored.OldestRead())
	}

	c.seen = map[[2]string]bool{}
	for v := range min(len(stored.Types), len(current.Types)) {
		if stored.Types[v] != "" && current.Types[v] != "" {
			c.compareTypes(c.partName(), stored.Types[v], current.Types[v])
		}
	}
}

// related reports whether two names, each with its earlier names, belong to the same part or field.
func related(a string, aFormerNames []string, b string, bFormerNames []string) bool {
	return a == b || slices.Contains(aFormerNames, b) || slices.Contains(bFormerNames, a) ||
		slices.ContainsFunc(aFormerNames, func(name string) bool { return slices.Contains(bFormerNames, name) })
}

// compareTypes compares two types by their names in the schemas.
func (c *comparison) compareTypes(where, stored, current string) {
	if c.seen[[2]string{stored, current}] {
		return
	}

	a, composedA := c.stored.Types[stored]
	b, composedB := c.current.Types[current]
	class := Misreads
	switch {
	case !composedA && !composedB:
		signA, bitsA := parseIntegerType(stored)
		signB, bitsB := parseIntegerType(current)
		bothIntegers := signA != "" && signA == signB
		if stored == current || bothIntegers && bitsA <= bitsB {
			return
		}

		if bothIntegers {
			class = Narrows
		}
	case a.Class == b.Class && a.Len == b.Len && len(a.Of) == len(b.Of):
		c.seen[[2]string{stored, current}] = true
		for i := range a.Of {
			c.compareTypes(where, a.Of[i], b.Of[i])
		}

		c.compareFields(current, a.Fields, b.Fields)
		return
	}

	c.report(class, "%s is stored as %s, and this build reads it as %s", where, stored, current)
}

func (c *comparison) compareFields(structName string, stored, current []wire.FieldSchema) {
	for _, a := range stored {
		i := slices.IndexFunc(current, func(b wire.FieldSchema) bool { return b.Number == a.Number })
		switch {
		case i < 0:
			c.checkRenumberedField(structName, a, stored, current)
		case related(a.Name, a.Was, current[i].Name, current[i].Was):
			c.compareTypes(fmt.Sprintf("field %s.%s in %s", structName, current[i].Name, c.partName()), a.Type, current[i].Type)
		default:
			c.report(Misreads, "field %d of %s in %s is stored as %s, but this build reads it as %s",
				a.Number, structName, c.partName(), a.Name, current[i].Name)
		}
	}
}

// checkRenumberedField reports a stored field that the build has under a new number, like findRenumbered does for parts.
func (c *comparison) checkRenumberedField(structName string, a wire.FieldSchema, stored, current []wire.FieldSchema) {
	for _, b := range current {
		known := slices.ContainsFunc(stored, func(f wire.FieldSchema) bool { return f.Number == b.Number })
		if b.Name == a.Name && !known && !slices.Contains(b.Retired, a.Number) && !slices.Contains(a.Retired, b.Number) {
			c.report(Misreads, "field %s.%s in %s is stored under number %d, and this build has it under %d",
				structName, a.Name, c.partName(), a.Number, b.Number)
		}
	}
}

// parseIntegerType returns "int" or "uint" and the bits of an integer type, and "" for any other.
func parseIntegerType(name string) (sign string, bits int) {
	sign = strings.TrimRight(name, "0123456789")
	bits, err := strconv.Atoi(name[len(sign):])
	if err != nil || sign != "int" && sign != "uint" {
		return "", 0
	}

	return sign, bits
}
