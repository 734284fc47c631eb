package front

import (
	"cmp"
	"errors"
	"iter"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// If a removal in JSON omits a field, it may mean that the field is zero. Or the caller may have read the element from a build
// that lacks the field, and means any value. Guessing would either miss an element or remove too many, so the write is refused
// when the two interpretations differ. recordPartial collects such removals while the body is parsed, and checkPartial compares
// them with the variable's elements.

// partialRemovals holds those removals of one write that specify the same subset of fields.
type partialRemovals struct {
	specified *transcode.Type
	missing   string            // the path of a field that the first removal omits
	removed   map[string]string // the removed elements, by the encoding of their specified fields
}

// maxPartial limits the number of different subsets of fields in one write. Each costs a pass over the variable.
const maxPartial = 16

func (p *partialRemovals) refusal() error {
	return Wrong(p.missing, "the field is missing, so it is not clear what to remove. Read again, and give all fields")
}

func (w *write) recordPartial(path string, json []byte, element string) {
	specified, missing := narrowType(w.types[0], json)
	if missing == "" {
		return
	}

	if w.partial == nil {
		w.partial = map[string]*partialRemovals{}
	}

	mask := string(maskOf(specified))
	if w.partial[mask] == nil {
		w.partial[mask] = &partialRemovals{specified, path + missing, map[string]string{}}
	}

	p := w.partial[mask]
	p.removed[inherit(specified, element, "")] = element
	if len(w.partial) > maxPartial {
		w.fail(p.refusal())
	}
}

// narrowType returns a type with only the fields that json names, and the path of a field that json omits, or "". json must be
// valid.
func narrowType(t *transcode.Type, json []byte) (specified *transcode.Type, missing string) {
	if t.Class != transcode.Struct || string(json) == null {
		return t, ""
	}

	members := map[int][]byte{}
	_ = transcode.Members(json, func(name string, value []byte) error { // The JSON was already validated.
		members[t.FieldIndex(name)] = value
		return nil
	})

	specified = &transcode.Type{Class: transcode.Struct}
	for at, f := range t.Fields {
		value := members[at]
		inner := ""
		if value != nil {
			f.Type, inner = narrowType(f.Type, value)
			specified.Fields = append(specified.Fields, f)
		}

		if value == nil || inner != "" {
			missing = "." + f.Name + inner
		}
	}

	return specified, missing
}

// checkPartial refuses the write if an element differs from a removed one only in fields that the removal leaves out.
func checkPartial[L any](w *write, codec crdt.Codec[L], elements func(L) iter.Seq[string]) {
	if len(w.partial) == 0 || w.check() != nil {
		return
	}

	state, err := stateBefore(w, codec)
	if err != nil {
		w.failUnlessNoAccess(err)
		return
	}

	w.checkPartialAmong(elements(state))
}

// checkPartialAmong is like checkPartial, for elements that are already available.
func (w *write) checkPartialAmong(elements iter.Seq[string]) {
	if len(w.partial) == 0 {
		return
	}

	for stored := range elements {
		for _, p := range w.partial {
			// inherit with "" reduces an element to the fields of a type. So this finds an element that equals a removed one in
			// the specified fields, and differs from it in the other fields of this build.
			if removed, matches := p.removed[inherit(p.specified, stored, "")]; matches && removed != inherit(w.types[0], stored, "") {
				w.ambiguityErr = p.refusal()
				return
			}
		}
	}
}

// failUnlessNoAccess records the error of a read before a write, unless the caller may not read the variable or the device does
// not hold it. In both cases the caller has read nothing from another build, so its write is applied as it is.
func (w *write) failUnlessNoAccess(err error) {
	denied := errors.Is(err, wire.ErrDenied) && !errors.Is(err, wire.ErrNotExecuted)
	if !denied && !errors.Is(err, device.ErrNotHeld) {
		w.stateErr = cmp.Or(w.stateErr, err)
	}
}
