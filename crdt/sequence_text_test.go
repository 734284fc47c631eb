package crdt

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/internal/seeds"
)

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func textWith(m *Minter, value string) *Text {
	text := NewText()
	sure(text.Splice(m, 0, 0, value))
	return text
}

func movableWith(m *Minter, values ...string) *MovableList[string] {
	l := NewMovableList(stringCodec())
	sure(l.Splice(m, 0, 0, values...))
	return l
}

func TestNilSequencesCanBeRead(t *testing.T) {
	t.Parallel()

	m := &Minter{Actor: 1}
	requireNilReads(t, textWith(m, "x"))
	requireNilReads(t, movableWith(m, "x"))
	requireNilReads(t, movableWith(m, "x").asList())
	requireJSON(t, `"a\n"`, textWith(m, "a\n"))
	requireJSON(t, `["a","b"]`, movableWith(m, "a", "b"))
	requireJSON(t, `[]`, NewList(stringCodec()))
}

func TestBadEditsChangeNothing(t *testing.T) {
	t.Parallel()

	m := &Minter{Actor: 1}
	text := textWith(m, "abc")
	l := movableWith(m, "a", "b")
	sure(l.Move(m, 0, 1))

	refused := func(_ any, err error) (bad *BadEdit) {
		t.Helper()
		require.ErrorAs(t, err, &bad)
		return bad
	}

	for _, s := range []Splice{{-1, 0, "x"}, {4, 0, "x"}, {0, -1, "x"}, {2, 2, "x"}, {1, math.MaxInt, ""}, {math.MinInt, 1, ""}} {
		refused(text.Splice(m, s.Pos, s.Delete, s.Insert))
		refused(l.Splice(m, s.Pos, s.Delete, s.Insert))
	}

	refused(text.Splice(m, 0, 1, "\xff"))
	refused(text.Splice(&Minter{Actor: 2, Next: maxCounter - 1}, 0, 0, "xy"))
	refused(text.Prepare(m, Splice{0, 2, "x"}, Splice{1, 0, "y"}))
	refused(text.PrepareEdits(m, TextEdit{Delete: []Run{{1, 1, math.MaxUint64}}}))
	require.True(t, refused(text.PrepareEdits(m, TextEdit{Delete: []Run{{1, 1, 4}}})).Unknown)
	require.True(t, refused(text.PrepareEdits(m, TextEdit{At: Cursor{ID: Dot{2, 1}}, Insert: "x"})).Unknown)

	refused(l.Move(m, 0, 2))
	refused(l.PrepareEdits(m, ListEdit[string]{Delete: []Dot{l.Cursor(2).ID}}))
	refused(l.asList().PrepareEdits(m, ListEdit[string]{Move: []Dot{{1, 4}}}))
	refused(ListOf(l.Shape(), stringCodec()))
	refused(TextOf(l.Shape()))
	refused(TextOf(Shape[string]{Places: []Placement{{Run: Run{1, 1, 1}, Left: true}}}))
	refused(TextOf(Shape[string]{Places: []Placement{{Run: Run{1, 1, 2}}, {Run: Run{1, 2, 2}}}}))
	refused(TextOf(Shape[string]{Deleted: []Run{{1, 1, maxCounter + 1}}}))
	_, err := text.Splice(&Minter{Actor: 1}, 0, 0, "x")
	require.ErrorAs(t, err, new(*DotReused))
	require.Equal(t, `"abc" [b a] 6`, fmt.Sprint(text, l, m.Next))
}

func TestCursorsAndEditsStayAtTheirCharacters(t *testing.T) {
	t.Parallel()

	m := &Minter{Actor: 1}
	text := textWith(m, "red wine")
	var cursors []Cursor
	sent := sure(json.Marshal([]Cursor{text.Cursor(-1), text.Cursor(2), text.Cursor(4), text.CursorBefore(4), text.CursorBefore(99)}))
	require.NoError(t, json.Unmarshal(sent, &cursors))
	require.Error(t, new(Cursor).UnmarshalText([]byte("1.2")))

	stale := []TextEdit{{At: cursors[1], Insert: ",", Delete: text.IDs(0, 5)}, {At: cursors[3], Insert: "v"}, {At: cursors[4], Insert: "s"}}

	text.Join(sure(text.Prepare(m, Splice{0, 3, "dry"}, Splice{4, 0, "o"}, Splice{4, 0, "ld "})))
	require.Equal(t, "dry old wine", text.Value())

	for i, want := range []int{0, 3, 4, 8, 12} {
		pos, ok := text.Position(cursors[i])
		require.True(t, ok)
		require.Equal(t, want, pos)
	}

	delta := sure(text.PrepareEdits(m, stale...))
	require.Equal(t, " w|,vs", text.Removed(delta)+"|"+delta.Inserted())
	text.Join(delta)
	require.Equal(t, "dry,old vines", text.Value())
	require.Equal(t, text.Value(), text.Removed(sure(text.Prepare(m, Splice{0, text.Len(), ""}))))
}

func TestPositionsInUTF16(t *testing.T) {
	t.Parallel()

	text := textWith(&Minter{Actor: 1}, strings.Repeat("é😀", 2000))
	require.Equal(t, 6000, text.LenUTF16())

	for pos := range text.Len() + 1 {
		require.Equal(t, pos+pos/2, text.ToUTF16(pos))
		require.Equal(t, pos, sure(text.FromUTF16(pos+pos/2)))
	}

	for _, units := range []int{-1, 2, 5999, 6001} {
		_, err := text.FromUTF16(units)
		require.Error(t, err)
	}
}

func TestDeletedTextLeavesTheState(t *testing.T) {
	t.Parallel()

	m := &Minter{Actor: 1}
	text := textWith(m, "<"+strings.Repeat("secret", 1000)+">")
	old := text.Clone()
	sure(text.Splice(m, 1, 6000, ""))
	require.Nil(t, text.Join(old))
	require.Equal(t, "<>", text.Inserted())
	require.Less(t, len(text.Append(nil)), 32)
}

func TestAKeystrokeIsSmall(t *testing.T) {
	t.Parallel()

	text := textWith(NewPen("", 1, 1e6).Draft(), "ab")
	m := NewPen("ann", 2, 1e6).Draft()
	for _, s := range []Splice{{1, 0, "x"}, {2, 0, "y"}, {0, 1, ""}} {
		op := sure(text.Splice(m, s.Pos, s.Delete, s.Insert))
		require.LessOrEqual(t, len(op.Append(nil)), 40+16)
		require.LessOrEqual(t, len(op.Signed(Signature{}).Append(nil)), 40)
	}
}

func TestConcurrentMovesLeaveAnElementOnce(t *testing.T) {
	t.Parallel()

	ann, bob := &Minter{Actor: 1}, &Minter{Actor: 2}
	l := movableWith(ann, "a", "b", "c")
	id, _ := l.ID(0)
	hers := sure(l.PrepareMove(ann, 0, 1))
	his := sure(l.PrepareMove(bob, 0, 2))
	require.Equal(t, []string{"a"}, l.Moved(hers))

	l.Join(his)
	l.Join(hers)
	require.Equal(t, "[b c a]", l.String())

	sure(l.Move(ann, 2, 1)) // a later move wins, although its id is less
	pos, _ := l.Index(id)
	require.Equal(t, 1, pos)

	move := sure(l.PrepareMove(bob, 1, 0))
	removal := sure(l.PrepareEdits(ann, ListEdit[string]{Delete: []Dot{id}}))
	require.Equal(t, "[] [a] []", fmt.Sprint(l.Removed(move), l.Removed(removal), l.Moved(removal)))

	l.Join(move)
	l.Join(removal)
	require.Equal(t, "[b c]", l.String())
	require.Nil(t, sure(l.PrepareEdits(ann, ListEdit[string]{Move: []Dot{id}})))
}

func TestUndoLeavesTheChangesOfOthers(t *testing.T) {
	t.Parallel()

	ann, bob := &Minter{Actor: 1}, &Minter{Actor: 2}
	text := textWith(bob, "wine")
	h := History[*Text]{Limit: 1}
	for i, s := range []Splice{{4, 0, "!"}, {0, 1, "reed v"}, {1, 1, ""}} {
		delta := sure(text.Prepare(ann, s))
		h.Record(text, delta, i == 2)
		text.Join(delta)
	}

	sure(text.Splice(bob, 1, 1, "A"))
	require.Equal(t, "rAd vine!", text.Value())
	text.Join(h.Undo(text, ann))
	require.Equal(t, "Awine!", text.Value())
	require.Nil(t, h.Undo(text, ann))

	text.Join(h.Redo(text, ann))
	require.Equal(t, "rAd vine!", text.Value())

	l := movableWith(ann, "a", "b", "c")
	var moves History[*MovableList[string]]
	for from := range 2 {
		delta := sure(l.PrepareMove(bob, from, from+1))
		moves.Record(l, delta, false)
		l.Join(delta)
	}

	sure(l.Move(ann, 2, 0))
	require.Nil(t, moves.Undo(l, bob))
}

// With recursion, or with a walk over siblings or ids, these would not end.
func TestHostileTreesAreCheap(t *testing.T) {
	t.Parallel()
	const n, huge = 20_000, maxCounter
	for name, c := range map[string]struct {
		place func(a Actor) Placement
		order int // of the writers in the text; 0: none is shown
	}{
		"siblings":   {func(a Actor) Placement { return Placement{Run: Run{a, 1, 1}} }, 1},
		"left spine": {func(a Actor) Placement { return Placement{Run{a, 1, 1}, Dot{a - 1, min(uint64(a-1), 1)}, a > 1} }, -1},
		"beyond 2^64": {func(a Actor) Placement {
			return Placement{Run{a, 1, huge}, Dot{a - 1, min(uint64(a-1), 1) * huge}, false}
		}, 1},
		"a long cycle": {func(a Actor) Placement { return Placement{Run{a, 1, huge}, Dot{a%n + 1, 7}, false} }, 0},
	} {
		text := NewText()
		add := func(p Placement) {
			shape := Shape[string]{Places: []Placement{p}, Contents: []Content[string]{{ID: Dot{p.Actor, p.To}, Value: "x"}}}
			text.JoinTrace(sure(TextOf(shape)), func(TextChange) {})
		}

		for a := Actor(n); a > 0; a-- {
			add(c.place(a))
		}

		add(Placement{Run: Run{n + 1, 1, 1}})
		ids := text.IDs(0, n+1)
		require.Len(t, ids, n*c.order*c.order+1, name)
		require.EqualValues(t, n+1, ids[len(ids)-1].Actor, name)
		require.True(t, slices.IsSortedFunc(ids[:len(ids)-1], func(a, b Run) int { return c.order * compareRuns(a, b) }), name)
		require.True(t, slices.Equal(ids, sure(DecodeText(text.Append(nil))).IDs(0, n+1)), name)
		require.Less(t, len(text.Parts()), n, name)
	}
}

// The right depth of 5000.1 is that of 5001.1, modulo 2^64.
func TestDepthsDoNotOverflow(t *testing.T) {
	t.Parallel()

	shape := Shape[string]{Places: []Placement{{Run: Run{1, 1, 1}}}}
	parent := Dot{1, 1}
	for a := Actor(2); a < 2+4096; a++ {
		shape.Places = append(shape.Places, Placement{Run{a, 1, 1 << 52}, parent, false})
		parent = Dot{a, 1 << 52}
	}

	shape.Places = append(shape.Places, Placement{Run{5000, 1, 1}, parent, false}, Placement{Run{5001, 1, 1}, Dot{1, 1}, false})
	shape.Contents = []Content[string]{{ID: Dot{5000, 1}, Value: "a"}, {ID: Dot{5001, 1}, Value: "b"}}
	require.Equal(t, "ab", sure(TextOf(shape)).Value())
}

func TestReadersShareAText(t *testing.T) {
	t.Parallel()

	text := textWith(&Minter{Actor: 1}, "shared").Clone()
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() { assert.Equal(t, "shared", text.Value()) })
	}

	readers.Wait()
}

func TestSequencesArePartsOfDrafts(t *testing.T) {
	t.Parallel()

	type card = *Pair[*Text, *MovableList[string]]
	codec := PairCodec(CodecOf(DecodeText), MovableListCodec(stringCodec()))
	as := NewPen("", 1, 0).Draft()
	state := EmptyState(codec)
	replica := &Minter{Actor: 9}

	admitted := func(draft card) bool {
		a := Admission{Stranger: true}
		Admit(draft, state, &a)
		return a.Refused == nil
	}

	text := NewText()
	l := NewMovableList(stringCodec())
	first := NewPair(sure(text.Splice(as, 0, 0, "ab")), sure(l.Splice(as, 0, 0, "a", "b")))
	later := []card{{a: sure(text.Splice(as, 2, 0, "c"))}, {a: sure(text.Splice(as, 0, 1, ""))}, {b: sure(l.Move(as, 0, 1))}}
	require.False(t, slices.ContainsFunc(later, admitted), "they build on the first")

	for _, draft := range append([]card{first, first}, later...) {
		draft = sure(codec.Decode(codec.Append(nil, draft)))
		require.NoError(t, CheckDraft(draft, state))
		require.True(t, admitted(draft))
		state.Join(sure(Effect(draft, replica, EmptyState(codec))))
	}

	require.Equal(t, codec.Append(nil, NewPair(text, l)), codec.Append(nil, state), "no signature is left")
	require.Nil(t, CloseGaps(state, replica))
	require.ErrorAs(t, CheckDraft(state, state), new(*ForeignChange))

	reused := &Pair[*Text, *MovableList[string]]{a: sure(NewText().Splice(NewPen("", 1, 0).Draft(), 0, 0, "aa"))}
	require.False(t, admitted(reused), "an id comes twice")
	unplaced := sure(TextOf(Shape[string]{Contents: []Content[string]{{ID: Dot{7, 1}, Value: "x"}}}))
	require.ErrorAs(t, CheckDraft(unplaced.Signed(Signature{Seed: 1}), nil), new(*ForeignChange))
}

// sampleSequences returns encodings with all fields.
func sampleSequences() map[string][]byte {
	m, n := &Minter{Actor: 1}, &Minter{Actor: 300, Next: 1000}
	text := textWith(m, "red wine")
	l := movableWith(m, "a", "", "c")
	sure(text.Splice(n, 1, 2, "osé"))
	sure(text.Splice(m, 0, 0, "🍷"))
	list := l.Append(nil)
	sure(l.Move(n, 0, 2))
	sure(l.Splice(n, 1, 1, "d"))
	sure(l.Move(m, 0, 1))

	return map[string][]byte{
		"text": text.Append(nil), "text-digest": text.Digest(), "list": list, "moves": l.Append(nil), "moves-digest": l.Digest(),
		"operation": sure(text.Splice(NewPen("ann", 7, 0).Draft(), 2, 1, "x")).Append(nil),
		"unplaced":  sure(TextOf(Shape[string]{Contents: text.Shape().Contents[:2]})).Append(nil),
	}
}

func TestGoldenSequences(t *testing.T) {
	t.Parallel()
	for name, b := range sampleSequences() {
		requireGolden(t, "Sequence-"+name, b)
	}
}

// denseSequences adds the inputs of dense for sequences.
func denseSequences(out map[string][]byte, n int) {
	m := &Minter{Actor: 1}
	holes := textWith(m, strings.Repeat("x", 2*n))
	backwards := NewText()
	writers := NewText()
	l := movableWith(&Minter{Actor: 1}, make([]string, n)...)
	out["List"], out["Text"] = l.Append(nil), holes.Append(nil)

	for i := range n {
		sure(holes.Splice(m, i, 1, ""))
		sure(backwards.Splice(m, 0, 0, "x"))
		sure(writers.Splice(&Minter{Actor: Actor(i + 1)}, 0, 0, "x"))
		sure(l.Move(m, 0, n-1))
	}

	out["Text of holes"], out["Text of runs"], out["Text of writers"] = holes.Append(nil), backwards.Append(nil), writers.Append(nil)
	out["MovableList"], out["SequenceDigest"] = l.Append(nil), holes.Digest()
}

// requireCanonical checks what the decoders of sequences accept.
func requireCanonical(t *testing.T, b []byte) {
	if text, err := DecodeText(b); err == nil {
		require.Equal(t, b, text.Append(nil))
		require.Len(t, []rune(text.Value()), text.Len())
	}

	if l, err := DecodeMovableList(b, stringCodec()); err == nil {
		require.Equal(t, b, l.Append(nil))
		require.Len(t, l.Values(), l.Len())
	}
}

func TestSequencesHaveOneEncoding(t *testing.T) {
	t.Parallel()
	samples := sampleSequences()
	for seed := range seeds.Of(t, 5000) {
		for _, b := range samples {
			r := rand.New(rand.NewPCG(seed, 0))
			b := slices.Clone(b)
			for range 1 + r.IntN(3) {
				b[r.IntN(len(b))] = byte(r.IntN(1 << r.IntN(9)))
			}

			requireCanonical(t, b)
		}
	}
}

func FuzzDecodeSequence(f *testing.F) {
	for _, b := range sampleSequences() {
		f.Add(b)
	}
	f.Fuzz(requireCanonical)
}
