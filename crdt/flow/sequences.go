package flow

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/crdt"
)

// ListElements describes the elements of a list, without their order. The weight of an element is the number of times that the
// list contains it.
func ListElements[E comparable](elem crdt.Codec[E]) Elements[*crdt.List[E], E] {
	return listElements(crdt.ListCodec(elem), elem)
}

// MovableListElements is [ListElements] for a movable list. A move changes nothing.
func MovableListElements[E comparable](elem crdt.Codec[E]) Elements[*crdt.MovableList[E], E] {
	return listElements(crdt.MovableListCodec(elem), elem)
}

type anyList[L, E any] interface {
	crdt.Lattice[L]
	Values() []E
	JoinTrace(delta L, each func(crdt.ListChange[E])) L
}

func listElements[L anyList[L, E], E comparable](states crdt.Codec[L], elem crdt.Codec[E]) Elements[L, E] {
	return Elements[L, E]{
		states: states, elem: elem, hash: L.Hash,
		join: func(l, delta L, emit func(E, int64)) {
			l.JoinTrace(delta, func(c crdt.ListChange[E]) {
				for _, e := range c.Removed {
					emit(e, -1)
				}
				emitOnce(slices.Values(c.Insert), emit)
			})
		},
		each: func(l L, emit func(E, int64)) { emitOnce(slices.Values(l.Values()), emit) },
	}
}

// TextLines describes the lines of a text that are not empty, without their order and without "\n" or "\r\n". A line of more than
// 16 KiB is split into chunks. The cost of a delta is proportional to the lines from its first change to its last.
func TextLines(line crdt.Codec[string]) Elements[*crdt.Text, string] {
	return Elements[*crdt.Text, string]{
		states: crdt.CodecOf(crdt.DecodeText), elem: line, hash: (*crdt.Text).Hash, join: joinLines,
		each: func(t *crdt.Text, emit func(string, int64)) { emitLines(t.Value(), +1, emit) },
	}
}

// maxLineBytes bounds the size of an element. A line can grow larger than any message, even though each change to it fits into
// one.
const maxLineBytes = 16 << 10

func emitLines(text string, weight int64, emit func(string, int64)) {
	for line := range strings.Lines(text) {
		for line = strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r"); line != ""; {
			n := min(len(line), maxLineBytes)
			for n < len(line) && !utf8.RuneStart(line[n]) {
				n--
			}

			emit(line[:n], weight)
			line = line[n:]
		}
	}
}

// joinLines joins a delta into a text, and emits the changes of its lines. It finds the region that contains all changes, and
// widens it to whole lines. It emits the old lines of that region with weight -1, and the new lines with +1.
func joinLines(t, delta *crdt.Text, emit func(string, int64)) {
	length := t.Len()
	if length == 0 {
		t.Join(delta)
		emitLines(t.Value(), +1, emit)
		return
	}

	var changes []crdt.TextChange
	head, tail := length, length // characters at each end that no change touches

	// Each change refers to the text after the changes before it, whose length is length. t is the new text afterwards.
	t.JoinTrace(delta, func(c crdt.TextChange) {
		changes, head, tail = append(changes, c), min(head, c.Pos), min(tail, length-c.Pos-c.Delete)
		length += utf8.RuneCountInString(c.Insert) - c.Delete
	})

	if len(changes) == 0 {
		return
	}

	before := lineBefore(t, head)
	changed := t.Slice(head, length-tail-head)
	after := lineAfter(t, length-tail)
	emitLines(before+undoChanges(changed, head, changes)+after, -1, emit)
	emitLines(before+changed+after, +1, emit)
}

// undoChanges returns the region at pos as it was before the given changes, which must all lie within it.
func undoChanges(region string, pos int, changes []crdt.TextChange) string {
	// A scratch text undoes the changes in reverse order. Its dots are never sent anywhere, so any replica id (Actor) will do.
	old := crdt.NewText()
	minter := &crdt.Minter{Actor: 1}
	_, _ = old.Splice(minter, 0, 0, region) // these splices are in range, and their texts are valid

	for _, c := range slices.Backward(changes) {
		_, _ = old.Splice(minter, c.Pos-pos, utf8.RuneCountInString(c.Insert), c.Removed)
	}

	return old.Value()
}

// initialScanLength is how many characters the first search for the end of a line covers.
const initialScanLength = 64

// lineBefore returns the part of the line that precedes pos.
func lineBefore(t *crdt.Text, pos int) string {
	for n := initialScanLength; ; n *= 4 {
		text := t.Slice(max(0, pos-n), min(pos, n))
		if end := strings.LastIndexByte(text, '\n'); end >= 0 || n >= pos {
			return text[end+1:]
		}
	}
}

// lineAfter returns the rest of the line, starting at pos.
func lineAfter(t *crdt.Text, pos int) string {
	for n := initialScanLength; ; n *= 4 {
		if text, _, found := strings.Cut(t.Slice(pos, n), "\n"); found || pos+n >= t.Len() {
			return text
		}
	}
}
