package crdt

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"unicode/utf8"
)

// A Text wraps a sequence of characters. sequence.go has the state and the join, sequence_edit.go creates deltas, and
// sequence_index.go finds positions. This file adds what is specific to characters: UTF-8 in the encoding, and positions in
// UTF-16.

// Text is a string that several writers edit at once. Every insertion and deletion survives. Runs (consecutive characters
// of one writer) that are typed at one position at the same time do not interleave, forwards or backwards. The zero Text is empty
// and ready for use.
//
// Positions count code points. Each character has an id, a [Dot] of its writer. A deleted character leaves the state. Its id and
// its place in the order stay, which takes a few bytes for each run. A character that arrives before the one at which it was typed is
// hidden until that character arrives.
//
// An edit or a join costs O(log n) for each run that it changes. The first read after Clone or DecodeText builds an index.
// Copy a Text with Clone: a copy of the struct shares its state.
//
// The order is that of Fugue (Weidner and Kleppmann, "The Art of the Fugue", 2023). A dishonest writer can give one insertion two
// positions, by sending each to a different replica. It then counts as typed into the empty text, and so appears before or after
// other runs. What others have attached to it moves with it, in its order. Nothing is hidden or lost.
type Text struct {
	s any // a *sequence[char], or nil; see charsIn
}

// Splice deletes Delete characters at Pos, and inserts Insert there.
type Splice struct {
	Pos, Delete int
	Insert      string
}

// TextEdit is an edit that refers to characters by their ids, so it remains valid after other writers have edited the text.
type TextEdit struct {
	// At is the position at which Insert is inserted. The cursor's character may have been deleted.
	At     Cursor
	Insert string
	// Delete is the characters to delete; see [Text.IDs].
	Delete []Run
}

// TextChange is a splice that has been applied. It either deletes or inserts.
type TextChange struct {
	Splice
	// PosUTF16 and DeleteUTF16 are Pos and Delete in UTF-16 code units.
	PosUTF16, DeleteUTF16 int
	// Removed is the characters that it deletes.
	Removed string
	// ID identifies the first inserted character. The others have the counters after it.
	ID Dot
}

// char is the element of a Text.
type char rune

// firstSupplementary is the first supplementary character. Such characters take two UTF-16 code units.
const firstSupplementary = 0x10000

func (c char) compare(o char) int                        { return cmp.Compare(c, o) }
func (c char) appendHashed(b []byte) []byte              { return utf8.AppendRune(b, rune(c)) }
func (char) hashBlockSize() uint64                       { return 64 }
func (char) movedElement() Dot                           { return Dot{} }
func (char) resolveMoves(*positionIndex, *spans[[]char]) {}

func (char) updateVisibility(o *positionIndex, _ *spans[[]char], r Run, chars []char, visible bool) {
	o.setVisible(r, visible, chars)
}

func (char) read(dest []char, live *spans[[]char], r Run) []char {
	live.inside(r, func(part Run, chunk *span[[]char]) { dest = append(dest, elementsOf(chunk, part)...) })
	return dest
}

// supplementaryBits returns a bitmap of the supplementary characters in chars, which has at most 64 characters.
func supplementaryBits(chars []char) (bitmap uint64) {
	for i, c := range chars {
		if c >= firstSupplementary {
			bitmap |= 1 << uint(i)
		}
	}

	return bitmap
}

func charsOf(text string) ([]char, error) {
	switch {
	case text == "":
		return nil, nil
	case len(text) == 1 && text[0] < utf8.RuneSelf: // most keystrokes; a conversion takes several times as long
		return []char{char(text[0])}, nil
	case !utf8.ValidString(text):
		return nil, badEdit("the text is not valid UTF-8: fix it with strings.ToValidUTF8")
	}

	return []char(text), nil
}

func appendChars(b []byte, chars []char) []byte {
	for _, c := range chars {
		if c < utf8.RuneSelf {
			b = append(b, byte(c))
		} else {
			b = utf8.AppendRune(b, rune(c))
		}
	}

	return b
}

// readChars fills a chunk from the start of a text, and returns how many bytes that took.
func readChars(chunk []char, text []byte) (offset int) {
	for i := range chunk {
		c := rune(text[offset])
		size := 1
		if c >= utf8.RuneSelf {
			c, size = utf8.DecodeRune(text[offset:])
		}

		chunk[i] = char(c)
		offset = offset + size
	}

	return offset
}

// NewText returns an empty text.
//
//go:noinline
func NewText() *Text { return textOf(&sequence[char]{}) }

func textOf(s *sequence[char]) *Text {
	if s == nil {
		return nil
	}
	return &Text{s}
}

// charsIn returns the sequence of a text for reading. t may be nil.
//
// Go compiles a generic type again in each package that can reach it. To avoid that, no field and no method signature of a
// text or a list names the type sequence. This function is not inlined, which keeps its callers from being inlined into
// other packages too.
//
//go:noinline
func charsIn(t *Text) *sequence[char] {
	if t == nil || t.s == nil {
		return &sequence[char]{}
	}
	return t.s.(*sequence[char])
}

// mutableChars returns the sequence of a text for modification, and creates it if necessary.
func mutableChars(t *Text) *sequence[char] {
	s := charsIn(t)
	if t.s == nil {
		t.s = s
	}
	return s
}

// Len returns the number of code points.
func (t *Text) Len() int { return charsIn(t).positionIndex().len() }

// Value returns the text.
func (t *Text) Value() string { return t.Slice(0, t.Len()) }

// Slice returns up to n characters, starting at pos.
func (t *Text) Slice(pos, n int) string {
	s := charsIn(t)
	b := make([]byte, 0, max(0, min(n, t.Len())))
	chunk := &span[[]char]{}
	s.positionIndex().each(pos, n, func(r Run) bool {
		for ; r.From <= r.To; r.From = chunk.To + 1 {
			if chunk.Actor != r.Actor || r.From < chunk.From || r.From > chunk.To {
				chunk = s.live.at(r.head())
			}
			b = appendChars(b, elementsOf(chunk, Run{r.Actor, r.From, min(r.To, chunk.To)}))
		}

		return true
	})

	return string(b)
}

// LenUTF16 returns the length in UTF-16 code units, as JavaScript counts.
func (t *Text) LenUTF16() int { return charsIn(t).positionIndex().total().units }

// ToUTF16 returns how many UTF-16 code units come before a position.
func (t *Text) ToUTF16(pos int) int { return charsIn(t).positionIndex().offsetAt(max(pos, 0)).units }

// FromUTF16 reverses ToUTF16. The error is a *BadEdit if the offset is outside the text, or inside a surrogate pair.
func (t *Text) FromUTF16(units int) (pos int, err error) {
	o := charsIn(t).positionIndex()
	found := o.total()
	if units >= 0 && units < found.units {
		leaf, d := o.find(units, true)
		found = o.offsetOf(leaf, d.Counter)
	}

	if found.units != units {
		return 0, badEdit("no character begins at unit %d of %d in UTF-16: use a position between characters", units, t.LenUTF16())
	}

	return found.pos, nil
}

// Splice deletes remove characters at pos, inserts a text there, and returns the delta. Each inserted character takes one
// dot of m. Errors: *BadEdit, and *DotReused if the text has one of these dots.
func (t *Text) Splice(m *Minter, pos, remove int, insert string) (*Text, error) {
	delta, err := t.Prepare(m, Splice{pos, remove, insert})
	if delta != nil {
		mutableChars(t).apply(charsIn(delta))
	}
	return delta, err
}

// Prepare returns the delta of splices, and does not change t. All positions refer to t as it is. The splices must ascend, and
// must not overlap. The errors are those of Splice.
func (t *Text) Prepare(m *Minter, splices ...Splice) (*Text, error) {
	e := charsIn(t).edit()
	end := 0
	for _, s := range splices {
		chars, err := charsOf(s.Insert)
		e.fail(err)
		e.splice(s.Pos, s.Delete, chars)

		if s.Pos < end {
			e.fail(badEdit("a splice at %d follows one that ends at %d: sort them, and merge those that overlap", s.Pos, end))
		}

		end = s.Pos + s.Delete
	}

	delta, err := e.finish(m)
	return textOf(delta), err
}

// PrepareEdits is Prepare for edits that were made against an earlier state. t must have the ids that they refer to.
func (t *Text) PrepareEdits(m *Minter, edits ...TextEdit) (*Text, error) {
	e := charsIn(t).edit()
	for _, edit := range edits {
		chars, err := charsOf(edit.Insert)
		e.fail(err)
		e.insert(edit.At, chars)

		for _, r := range edit.Delete {
			e.delete(r)
		}
	}

	delta, err := e.finish(m)
	return textOf(delta), err
}

// Inserted returns the characters that a delta holds, in reading order. A delta does not determine the order of runs that
// have older text between them. Such runs may come in a different order.
func (t *Text) Inserted() string { return t.charsAt(charsIn(t).inserted()) }

func (t *Text) appendLive(b []byte) []byte {
	b = slices.Grow(b, charsIn(t).numLive)
	for chunk := range charsIn(t).live.all {
		b = appendChars(b, chunk.v)
	}
	return b
}

// Removed returns the characters of t that a delta would delete, in their order. Characters that readers do not see yet come
// last.
func (t *Text) Removed(delta *Text) string { return t.charsAt(charsIn(t).deletedBy(charsIn(delta))) }

func (t *Text) charsAt(ids []Run) string {
	var chars []char
	for _, r := range ids {
		chars = charsIn(t).read(chars, r)
	}
	return string(chars)
}

// Join implements Lattice.
func (t *Text) Join(delta *Text) *Text { return t.JoinTrace(delta, nil) }

// JoinTrace is like Join, but also reports what has changed, after t has joined the delta. Each change refers to the result of
// those before it. onChange may be nil.
func (t *Text) JoinTrace(delta *Text, onChange func(TextChange)) (novelty *Text) {
	if onChange == nil {
		return textOf(mutableChars(t).join(charsIn(delta), nil))
	}

	var log changeLog[char]
	novelty = textOf(mutableChars(t).join(charsIn(delta), &log))

	for _, c := range log {
		onChange(textChange(c))
	}

	return novelty
}

// Changes returns the changes that turn t into any other state, in the form that JoinTrace reports. It costs O(n).
func (t *Text) Changes(target *Text) []TextChange {
	return slices.Collect(convertSeq(slices.Values(charsIn(t).changes(charsIn(target))), textChange))
}

func textChange(c loggedChange[char]) TextChange {
	out := TextChange{Splice: Splice{Pos: c.at.pos}, PosUTF16: c.at.units}
	if c.inserts {
		out.Insert, out.ID = string(c.elements), c.id
		return out
	}

	out.Removed = string(c.elements)
	for _, removed := range c.elements {
		out.Delete, out.DeleteUTF16 = out.Delete+1, out.DeleteUTF16+1+boolInt(removed >= firstSupplementary)
	}

	return out
}

// Append appends the canonical encoding, message Sequence of crdt.proto.
func (t *Text) Append(b []byte) []byte {
	b = charsIn(t).appendHead(b)
	if charsIn(t).numLive == 0 {
		return b
	}
	return appendNested(b, textField, t.appendLive)
}

// DecodeText decodes a text from all of b. Invalid input returns a *DecodeError.
func DecodeText(b []byte) (*Text, error) {
	var text []byte
	r := readSequence[char](b)
	for r.next() {
		if r.num != textField {
			r.readHeadField()
		} else {
			text = r.bytes()
			if len(text) == 0 || !utf8.Valid(text) {
				r.fail("the text is empty, or not valid UTF-8")
			}
		}
	}

	offset := 0
	r.elements(utf8.RuneCount(text), func(chunk []char) { offset += readChars(chunk, text[offset:]) })
	return finished(&r.reader, textOf(r.s))
}

// String prints the text in quotes, for logs. Use Value for the text itself.
func (t *Text) String() string { return strconv.Quote(t.Value()) }

// MarshalJSON writes the text as a string. The output is for display only, and cannot be decoded.
func (t *Text) MarshalJSON() ([]byte, error) { return json.Marshal(t.Value()) }

// IDs returns the ids of up to n characters, starting at pos.
func (t *Text) IDs(pos, n int) []Run { return charsIn(t).positionIndex().ids(pos, n) }

// Cursor returns a cursor at pos that stays attached to the preceding character. pos is clamped to the valid range.
func (t *Text) Cursor(pos int) Cursor { return charsIn(t).positionIndex().cursor(pos, false) }

// CursorBefore returns a cursor at pos that stays attached to the following character.
func (t *Text) CursorBefore(pos int) Cursor { return charsIn(t).positionIndex().cursor(pos, true) }

// Position returns where a cursor is now, or false if its character has not arrived.
func (t *Text) Position(c Cursor) (pos int, ok bool) { return charsIn(t).positionIndex().position(c) }

// LessOrEqual implements Lattice.
func (t *Text) LessOrEqual(o *Text) bool { return charsIn(t).lessOrEqual(charsIn(o)) }

// Equal implements Lattice.
func (t *Text) Equal(o *Text) bool { return charsIn(t).equal(charsIn(o)) }

// Clone implements Lattice.
func (t *Text) Clone() *Text { return textOf(charsIn(t).clone()) }

// IsEmpty implements Lattice. It is false after everything was deleted: use Len.
func (t *Text) IsEmpty() bool { return t == nil || charsIn(t).isEmpty() }

// Size implements Lattice. It counts the characters that are not deleted, or the runs of ids if those are more.
//
//go:noinline
func (t *Text) Size() int { return charsIn(t).size() }

// Hash implements Lattice. The first call reads the whole state, and later calls read only what has changed.
func (t *Text) Hash() uint64 { return charsIn(t).hash() }

// Digest implements Lattice. It has a few bytes for each writer, and for each run of deleted ids.
func (t *Text) Digest() []byte { return charsIn(t).digest() }

// Since implements Lattice. The returned delta is minimal. If a writer has used an id twice, repair takes a second digest, whose
// answer is the whole state.
func (t *Text) Since(digest []byte) (*Text, error) {
	missing, err := charsIn(t).since(digest)
	return textOf(missing), err
}

// Parts implements Lattice. With over 4,096 parts, or long deleted runs, it returns larger deltas whose join is the state.
func (t *Text) Parts() []*Text { return slices.Collect(convertSeq(charsIn(t).parts(64), textOf)) }

// Effect implements Operation. The ids stay as their writer assigned them; see [Pen].
func (t *Text) Effect(m *Minter, replicaState *Text) (*Text, error) {
	if t.IsEmpty() || admitOnly(t, replicaState, m) {
		return nil, nil
	}
	delta, err := charsIn(t).effect(m)
	return textOf(delta), err
}

// Signed gives a delta the signature of its writer, and returns it; see [Pen].
func (t *Text) Signed(s Signature) *Text {
	if !t.IsEmpty() {
		charsIn(t).signature = s
	}
	return t
}

func (t *Text) admit(state *Text, a *Admission) { charsIn(t).admit(charsIn(state), a) }

func (t *Text) divide(n func() int) iter.Seq[*Text] { return convertSeq(charsIn(t).divide(n), textOf) }
