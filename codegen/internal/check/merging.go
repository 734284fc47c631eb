package check

import (
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/lock"
)

// This file rejects invalid uses of variable.MergeFields, the option with which a map of structs merges its values field by field.
// The packages that generate code treat such a map as a Map. But it has a CRDT type name of its own, mergingMap, in the lock file
// and in the generated schema, so that builds without the option reject its data.

const mergingMap = "MergingMap"

// checkMergingType rejects variable.MergeFields for anything but a map of structs.
func checkMergingType(c *checker, v *Variable) {
	if v.Class() != "Map" {
		c.report(v.Pos, "%s is not a Map, so it cannot merge by field: remove variable.MergeFields", v.Name)
	} else if t := v.Values(); t != nil && (t.Class != Struct || len(t.Fields) == 0) {
		c.report(v.Pos, "the values of %s are %s, and only a struct with fields can merge by field: use such a struct, or remove variable.MergeFields",
			v.Name, c.typeString(t.Go))
	}
}

// changesMergeFields reports whether a map has gained or lost variable.MergeFields since the lock file was written. If so, it also
// adds an error.
func (n *lockFileUpdater) changesMergeFields(v *Variable, s *lock.Section) bool {
	locked := s.Entry("value")
	if locked == nil || v.Class() != "Map" {
		return false
	}

	const fix = "declare a variable with another name, and carry the data over with dataflow.Move (or, if nothing was ever stored, delete its section in " +
		lock.Name + ")"
	switch {
	case v.MergesFields && strings.HasPrefix(locked.Shape, "Map["):
		n.reportBreaksData(v.Pos, "%s is stored with whole values, so it cannot get variable.MergeFields: %s", s.Title, fix)
	case !v.MergesFields && strings.HasPrefix(locked.Shape, mergingMap+"["):
		n.reportBreaksData(v.Pos, "%s is stored by field, so it cannot lose variable.MergeFields: keep the option, or %s", s.Title, fix)
	default:
		return false
	}

	return true
}
