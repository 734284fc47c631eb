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

// A removal in JSON that leaves out a field may mean that the field is zero. Or its caller has read the element from a build
// that lacks the field, and means any value. To guess would miss an element or remove too many, so the write is refused
// where the two differ. notePartial collects such removals while the body is read, and checkPartial compares them with the
// variable's elements.

// partial has those removals of one write that give the same fields, and leave out the same others.
type partial struct {
	named   *transcode.Type
	missing string            // the path of a field that the first leaves out
	removed map[string]string // the elements, by the encoding of their named fields
}

// maxPartial bounds the choices of fields in one write. Each costs a walk over the variable.
const maxPartial = 16

func (p *partial) refusal() error {
	return Wrong(p.missing, "the field is missing, so it is not clear what to remove. Read again, and give all fields")
}

func (w *write) notePartial(path string, json []byte, element string) {
	named, missing := narrowed(w.types[0], json)
	if missing == "" {
		return
	}

	if w.partial == nil {
		w.partial = map[string]*partial{}
	}

	mask := string(maskOf(named))
	if w.partial[mask] == nil {
		w.partial[mask] = &partial{named, path + missing, map[string]string{}}
	}

	p := w.partial[mask]
	p.removed[inherit(named, element, "")] = element
	if len(w.partial) > maxPartial {
		w.fail(p.refusal())
	}
}

// narrowed returns a type with only the fields that valid JSON names, and the path of one that it leaves out, or "".
func narrowed(t *transcode.Type, json []byte) (named *transcode.Type, missing string) {
	if t.Class != transcode.Struct || string(json) == null {
		return t, ""
	}

	members := map[int][]byte{}
	_ = transcode.Members(json, func(name string, value []byte) error { // It was read before.
		members[t.FieldIndex(name)] = value
		return nil
	})

	named = &transcode.Type{Class: transcode.Struct}
	for at, f := range t.Fields {
		value := members[at]
		inner := ""
		if value != nil {
			f.Type, inner = narrowed(f.Type, value)
			named.Fields = append(named.Fields, f)
		}

		if value == nil || inner != "" {
			missing = "." + f.Name + inner
		}
	}

	return named, missing
}

// checkPartial refuses the write if an element differs from a removed one only in fields that the removal leaves out.
func checkPartial[L any](w *write, codec crdt.Codec[L], elements func(L) iter.Seq[string]) {
	if len(w.partial) == 0 || w.check() != nil {
		return
	}

	state, err := stateBefore(w, codec)
	if err != nil {
		w.failUnlessBlind(err)
		return
	}

	w.checkAmong(elements(state))
}

// checkAmong is checkPartial for elements that are at hand.
func (w *write) checkAmong(elements iter.Seq[string]) {
	if len(w.partial) == 0 {
		return
	}

	for held := range elements {
		for _, p := range w.partial {
			// inherit with "" cuts an element down to the fields of a type. So this finds an element that equals a removed
			// one in the named fields, and differs from it in the other fields of this build.
			if removed, alike := p.removed[inherit(p.named, held, "")]; alike && removed != inherit(w.types[0], held, "") {
				w.unclear = p.refusal()
				return
			}
		}
	}
}

// failUnlessBlind notes the error of a read before a write, unless the caller may not read the variable or the device does
// not hold it. Such a caller has read nothing from another build, so its write stands as it is.
func (w *write) failUnlessBlind(err error) {
	denied := errors.Is(err, wire.ErrDenied) && !errors.Is(err, wire.ErrNotExecuted)
	if !denied && !errors.Is(err, device.ErrNotHeld) {
		w.unread = cmp.Or(w.unread, err)
	}
}
