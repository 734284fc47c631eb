package records

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file treats each entry of a map, and each element of a set, as a record of its own. Such a record has the kind and the key
// of its variable. Its value is {"key": …, "value": …} for a map, and {"value": …} for a set. Its tag (a hash of the value, like an
// ETag) covers only that one value, so an import leaves the application's changes to other entries alone.
//
// The value is always an object. A silo whose release predates entries expects an array for a map or a set, so it refuses the
// record.

// EntryColumn is a column of the entries of a map or a set. Its path begins with "key" or "value".
type EntryColumn struct {
	Column
	// Optional reports whether the column is a pointer to its type, so that its JSON may be null.
	Optional bool `json:"optional,omitempty"`
}

// entryTagPrefix distinguishes the tag of an entry from that of a whole value.
const entryTagPrefix = "r"

// entryTag returns the tag of a map's value or a set's element. t is the type of the variable.
func entryTag(t *transcode.Type, json string) string {
	return entryTagPrefix + TagOf(sorted(t.Of[len(t.Of)-1], []byte(json)))[1:]
}

// entriesType returns the current type of a map or a set.
func (k *Kind) entriesType() (*transcode.Type, error) {
	if p := k.findPart(isValue); p != nil && k.Schema.Is == wire.IsVariable {
		if t := p.types[p.Version()]; slices.Contains([]string{"Map", "Set", "RWSet", "GSet"}, t.Lattice) {
			return t, nil
		}
	}

	return nil, fmt.Errorf("%s is not a map or set, so it has no entries: leave out --entries", k.Schema.Name)
}

// EntryColumns returns the columns of a map or a set.
func (k *Kind) EntryColumns() (all []EntryColumn, err error) {
	t, err := k.entriesType()
	if err != nil {
		return nil, err
	}

	for i, name := range []string{"key", "value"}[2-len(t.Of):] {
		for _, c := range columns([]string{name}, t.Of[i]) {
			fieldType := t.Of[i]
			for _, field := range c.Path[1:] {
				fieldType = fieldType.Fields[fieldType.FieldIndex(field)].Type
			}

			column := EntryColumn{Column: c}
			if target := derefType(fieldType); target != fieldType && target.Class != transcode.Struct {
				column.Type = columns(nil, target)[0].Type
				column.Optional = column.Type != JSON
			}

			all = append(all, column)
		}
	}

	return all, nil
}

// Entries splits the record of a map or a set into one record per entry.
func (k *Kind) Entries(r Record) (all []Record, err error) {
	t, err := k.entriesType()
	if err != nil {
		return nil, err
	}
	if r.Problem != "" {
		return nil, fmt.Errorf("%s/%.100s is incomplete: %s", r.Kind, r.Key, r.Problem)
	}

	err = transcode.Elements(r.Value, func(element []byte) (err error) {
		entry := front.Object{}
		value := element
		if t.Lattice == "Map" {
			element, value, err = splitEntry("value", element)
			if err != nil {
				return err
			}

			entry = entry.Raw("key", element)
			value = sorted(t.Of[1], value)
		}

		all = append(all, Record{
			Kind:    r.Kind,
			Key:     r.Key,
			Is:      IsEntry,
			Version: r.Version,
			Tag:     entryTag(t, string(value)),
			Value:   entry.Raw("value", value).End(),
		})

		return nil
	})

	return all, err
}

// entry is the record of an entry, as the change that would store it.
type entry struct {
	change
	missing string // the fields that the JSON omits: see Encoded.Lacks
}

// readEntry is like readContents, for the record of one entry. It also accepts the special tags Absent (nothing was stored) and
// Doubted (an earlier put is in doubt).
func (k *Kind) readEntry(inputType, varType *transcode.Type, r Record) (e entry, err error) {
	if _, err := k.entriesType(); err != nil {
		return e, err
	}
	if isTag := strings.HasPrefix(r.Tag, entryTagPrefix) && len(r.Tag) == len(TagOf(nil)); !isTag && r.Tag != "" && r.Tag != Absent && r.Tag != Doubted {
		return e, fmt.Errorf("tag: %.50q is not from an export with --entries. A field with the name tag has the column value.tag", r.Tag)
	}

	var c contents
	if inputType.Lattice == "Map" {
		key, value, err := splitEntry("value", r.Value)
		if err != nil {
			return e, err
		}

		e.key, err = c.rewrite(inputType.Of[0], varType.Of[0], "key", key)
		if err == nil {
			e.value, err = c.rewrite(inputType.Of[1], varType.Of[1], "value", value)
		}

		return entry{e.change, c.missing}, err
	}

	err = transcode.Members(r.Value, func(name string, element []byte) (err error) {
		if name != "value" || e.key != "" {
			return errElement
		}
		e.key, err = c.rewrite(inputType.Of[0], varType.Of[0], "value", element)
		return err
	})
	if err == nil && e.key == "" {
		err = errElement
	}

	return entry{e.change, c.missing}, err
}

var errElement = errors.New(`an entry of a set is {"value": …}`)

// JudgeEntries compares some entries of one variable with its state, as Judge does for a whole variable. rule determines which
// stored values they may replace. It returns a result for each entry. The correction (the changes to write) has one change for each
// entry that is created or replaced. Only the stored values that the entries refer to are converted to JSON.
func (h *Hosted) JudgeEntries(rule Rule, entries []Record, state []byte) (all []Done, c Correction, err error) {
	varType, err := h.entriesType()
	if err != nil {
		return nil, c, err
	}

	// Through makes the type pass the variable's values through the application's codec, which migrates them.
	varType = varType.Through(h.values)
	encodedEntries, err := decodeEntries(varType, state)
	if err != nil {
		return nil, c, err
	}

	stored := map[string]string{} // encoded values by the JSON of their keys; that JSON omits the fields of other builds
	for key, value := range encodedEntries {
		if rendered, err := varType.Of[0].ToJSON(nil, []byte(key)); err == nil {
			stored[string(rendered)] = value
		}
	}

	all = make([]Done, len(entries))
	for i, r := range entries {
		e, err := h.decideEntry(rule, varType, r, stored, &all[i])
		if err != nil {
			all[i] = Done{Refusal: err.Error()}
		} else if all[i].Outcome == Created || all[i].Outcome == Replaced {
			e.change.entry = i
			c.changes = append(c.changes, e.change)
		}
	}

	sortByOperation(c.changes)
	return all, c, nil
}

// JudgeRemoval returns the correction that removes an entry. It is empty, and the outcome is Kept (not replaced), unless the
// entry's tag matches the stored value.
func (h *Hosted) JudgeRemoval(r Record, state []byte) (c Correction, err error) {
	checked, err := h.Encode(r)
	if err != nil {
		return c, err
	}
	if r.Is != IsEntry || h.typeOf(h.Version()).Lattice == "GSet" {
		return c, errors.New("only an entry of a map, or of a set other than a GSet, can be removed")
	}

	done, _, err := h.JudgeEntries(Rule{Strict: true}, []Record{r}, state)
	switch {
	case err != nil:
		return c, err
	case done[0].Refusal != "":
		return c, errors.New(done[0].Refusal)
	case done[0].Outcome != Unchanged:
		return Correction{Outcome: Kept, Tag: done[0].Tag}, nil
	}

	return Correction{Outcome: Replaced, Tag: r.Tag, changes: []change{{key: checked.Entry, removes: true, size: len(checked.Entry)}}}, nil
}

// decideEntry sets done to the outcome of one entry, and to the tag that it will have.
func (h *Hosted) decideEntry(rule Rule, varType *transcode.Type, r Record, stored map[string]string, done *Done) (e entry, err error) {
	checked, err := h.Encode(r)
	if err != nil {
		return e, err
	}

	e, err = h.readEntry(h.typeOf(checked.version).Through(h.values), varType, r)
	if err != nil {
		return e, err
	}

	tag := entryTag(varType, cmp.Or(e.value, e.key))
	value, found := stored[e.key]
	switch {
	case !found:
		done.Tag = Absent
	case varType.Lattice != "Map":
		done.Tag = tag
	default:
		if rendered, err := varType.Of[1].ToJSON(nil, []byte(value)); err == nil {
			done.Tag = entryTag(varType, string(rendered))
			if rule.updatesFields(varType) {
				e.narrowToChangedFields(string(rendered))
			}
		} else { // no export has shown this value, so no record has its tag
			done.Tag = TagOf([]byte(value))
		}
	}

	done.Outcome, err = rule.outcomeFor(checked, r.Tag, done.Tag, done.Tag == tag)
	if done.Outcome != Created && done.Outcome != Replaced {
		return e, err
	}
	if found && !rule.DropUnknown && h.omitsDataOfValue([]byte(value)) {
		return e, errOmitsData
	}

	done.Tag = tag
	err = h.measure(varType, &e.change)
	return e, err
}

// decodeEntries returns the encoded keys and values in the state of a map. The elements of a set are keys without values.
func decodeEntries(t *transcode.Type, state []byte) (iter.Seq2[string, string], error) {
	verbatim := crdt.StringCodec[string]()
	var set interface{ All() iter.Seq[string] }
	var err error
	switch t.Lattice {
	case "Set":
		set, err = crdt.SetCodec(verbatim).Decode(state)
	case "RWSet":
		set, err = crdt.RWSetCodec(verbatim).Decode(state)
	case "GSet":
		set, err = crdt.GSetCodec(verbatim).Decode(state)
	default:
		m, err := front.MapCodec(t.MergesFields, verbatim).Decode(state)
		if err != nil {
			return nil, err
		}
		return m.All(), nil
	}

	return func(yield func(string, string) bool) {
		for element := range set.All() {
			if !yield(element, "") {
				return
			}
		}
	}, err
}
