package front

import "github.com/martinelli-go/martinelli/crdt"

// This file implements the sequenceAdapter (sequence.go) of List and MovableList. Their JSON is an array. A write contains splices
// and, for a MovableList, also moves. Elements stay encoded, as strings.

// listState is the state of a List or a MovableList.
type listState[L any] interface {
	Len() int
	Values() []string
	Inserted() []string
	Splice(m *crdt.Minter, pos, remove int, insert ...string) (L, error)
	JoinTrace(L, func(crdt.ListChange[string])) L
}

// arrayAdapter renders a list as an array.
type arrayAdapter[L listState[L]] struct{}

// readableCodec returns the codec of elements that stay encoded. Elements that only another build can decode have no position in
// the list, as in Go.
func (v *variable) readableCodec() crdt.Codec[string] {
	return crdt.Codec[string]{Append: verbatim.Append, Decode: func(b []byte) (string, error) {
		_, err := v.types[0].ToJSON(nil, b)
		return string(b), err
	}}
}

func (v *variable) renderList(elements []string) []byte {
	texts := make([]string, len(elements))
	for i, e := range elements {
		texts[i] = v.element(e)
	}
	return array(texts)
}

func (arrayAdapter[L]) value(v *variable, l L) []byte             { return v.renderList(l.Values()) }
func (arrayAdapter[L]) inserted(v *variable, l L) []byte          { return v.renderList(l.Inserted()) }
func (arrayAdapter[L]) render(v *variable, content string) string { return v.element(content) }

func (arrayAdapter[L]) parse(w *write, path string, json []byte) string {
	return w.encode(0, path, json)
}

func (arrayAdapter[L]) joinAndDiff(v *variable, state, delta L) (splices []string) {
	state.JoinTrace(delta, func(c crdt.ListChange[string]) {
		splices = append(splices, spliceJSON(c.Pos, len(c.Removed), v.renderList(c.Insert)))
	})
	return splices
}

func (arrayAdapter[L]) edits(w *write) (all []edit[L]) {
	w.objects("splices", func(path string, part *write) {
		span := part.span(path)
		insert := part.elements("insert", true)
		all = append(all, func(l L, dotGenerator *crdt.Minter) (delta L, _ error) {
			from, to, err := span.resolve(l.Len())
			if err != nil {
				return delta, err
			}

			delta, err = l.Splice(dotGenerator, from, to-from, insert...)
			return delta, editProblem(path, err)
		})
	})

	return all
}

type (
	plainList   = *crdt.List[string]
	movableList = *crdt.MovableList[string]
)

type listAdapter struct{ arrayAdapter[plainList] }

func (listAdapter) codec(v *variable) crdt.Codec[plainList] { return crdt.ListCodec(v.readableCodec()) }

func (listAdapter) build(s crdt.Shape[string]) (plainList, error) {
	return crdt.ListOf(s, verbatim)
}

type movableAdapter struct{ arrayAdapter[movableList] }

func (movableAdapter) codec(v *variable) crdt.Codec[movableList] {
	return crdt.MovableListCodec(v.readableCodec())
}

func (movableAdapter) build(s crdt.Shape[string]) (movableList, error) {
	return crdt.MovableListOf(s, verbatim)
}

func (f movableAdapter) edits(w *write) []edit[movableList] {
	all := f.arrayAdapter.edits(w)
	w.objects("moves", func(path string, part *write) {
		from, to := part.position("from"), part.position("to")
		if part.check() == nil && min(from, to) < 0 {
			w.fail(Wrong(path, "a move requires from and to"))
		}

		all = append(all, func(l movableList, dotGenerator *crdt.Minter) (movableList, error) {
			delta, err := l.Move(dotGenerator, from, to)
			return delta, editProblem(path, err)
		})
	})

	return all
}
