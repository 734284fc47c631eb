package flow

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/crdt"
)

// ListElements describes the elements of a list, without their order. The weight of each is how often the list has it.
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
		join: func(l, delta L, tell func(E, int64)) {
			l.JoinTrace(delta, func(c crdt.ListChange[E]) {
				for _, e := range c.Removed {
					tell(e, -1)
				}
				once(slices.Values(c.Insert), tell)
			})
		},
		each: func(l L, tell func(E, int64)) { once(slices.Values(l.Values()), tell) },
	}
}

// TextLines describes the lines of a text that are not empty, without their order and without "\n" or "\r\n". A line of more
// than 16 KiB comes in pieces. A delta costs as much as the lines from its first change to its last.
func TextLines(line crdt.Codec[string]) Elements[*crdt.Text, string] {
	return Elements[*crdt.Text, string]{
		states: crdt.CodecOf(crdt.DecodeText), elem: line, hash: (*crdt.Text).Hash, join: joinLines,
		each: func(t *crdt.Text, tell func(string, int64)) { weighLines(t.Value(), +1, tell) },
	}
}

// longestLine bounds the bytes of an element. A line can grow beyond any message, although each change of it fits one.
const longestLine = 16 << 10

func weighLines(text string, weight int64, tell func(string, int64)) {
	for line := range strings.Lines(text) {
		for line = strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r"); line != ""; {
			n := min(len(line), longestLine)
			for n < len(line) && !utf8.RuneStart(line[n]) {
				n--
			}

			tell(line[:n], weight)
			line = line[n:]
		}
	}
}

// joinLines joins a delta into a text, and tells how its lines change. It finds the passage that has all changes, and widens
// it to whole lines. It tells the old lines of that passage with -1, and the new ones with +1.
func joinLines(t, delta *crdt.Text, tell func(string, int64)) {
	length := t.Len()
	if length == 0 {
		t.Join(delta)
		weighLines(t.Value(), +1, tell)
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
	weighLines(before+undone(changed, head, changes)+after, -1, tell)
	weighLines(before+changed+after, +1, tell)
}

// undone returns what the passage at pos was before some changes, which all lie in it.
func undone(passage string, pos int, changes []crdt.TextChange) string {
	// A scratch text undoes the changes, the last one first. Its dots go nowhere, so any actor will do.
	old := crdt.NewText()
	as := &crdt.Minter{Actor: 1}
	_, _ = old.Splice(as, 0, 0, passage) // these splices fit, and their texts are valid

	for _, c := range slices.Backward(changes) {
		_, _ = old.Splice(as, c.Pos-pos, utf8.RuneCountInString(c.Insert), c.Removed)
	}

	return old.Value()
}

// firstLook is how many characters are searched for a line's end at first.
const firstLook = 64

// lineBefore returns the line of pos up to there.
func lineBefore(t *crdt.Text, pos int) string {
	for n := firstLook; ; n *= 4 {
		text := t.Slice(max(0, pos-n), min(pos, n))
		if end := strings.LastIndexByte(text, '\n'); end >= 0 || n >= pos {
			return text[end+1:]
		}
	}
}

// lineAfter returns the line of pos from there on.
func lineAfter(t *crdt.Text, pos int) string {
	for n := firstLook; ; n *= 4 {
		if text, _, ends := strings.Cut(t.Slice(pos, n), "\n"); ends || pos+n >= t.Len() {
			return text
		}
	}
}
