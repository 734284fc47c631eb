package crdttest

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/internal/seeds"
)

var histories = flag.Int("histories", 150, "how many random histories of each sequence are compared with the model")

type sequence[L any] interface {
	crdt.Sequence[L]
	Len() int
	Cursor(pos int) crdt.Cursor
	Position(crdt.Cursor) (int, bool)
	Append([]byte) []byte
	Shape() crdt.Shape[string]
}

// sequenceType treats each of the sequences as a text.
type sequenceType[L sequence[L]] struct {
	codec  crdt.Codec[L]
	of     func(crdt.Shape[string]) (L, error)
	value  func(L) string
	splice func(l L, m *crdt.Minter, pos, n int, insert string) (L, error)
	move   func(l L, m *crdt.Minter, from, to int) (L, error) // may be nil
	// follow applies what JoinTrace or Changes reports to the value of l.
	follow func(t *testing.T, l, other L, join bool) string
}

func textType() sequenceType[*crdt.Text] {
	return sequenceType[*crdt.Text]{
		codec: crdt.CodecOf(crdt.DecodeText), of: crdt.TextOf, value: (*crdt.Text).Value,
		splice: func(l *crdt.Text, m *crdt.Minter, pos, n int, insert string) (*crdt.Text, error) {
			return l.Prepare(m, crdt.Splice{Pos: pos, Delete: n, Insert: insert})
		},
		follow: func(t *testing.T, l, other *crdt.Text, join bool) string {
			points := []rune(l.Value())
			units := utf16.Encode(points)
			for _, c := range reported(l.JoinTrace, l.Changes, other, join) {
				points = slices.Replace(points, c.Pos, c.Pos+c.Delete, []rune(c.Insert)...)
				units = slices.Replace(units, c.PosUTF16, c.PosUTF16+c.DeleteUTF16, utf16.Encode([]rune(c.Insert))...)
			}

			require.Equal(t, string(points), string(utf16.Decode(units)))
			return string(points)
		},
	}
}

func reported[L, C any](trace func(L, func(C)) L, changes func(L) []C, other L, join bool) (all []C) {
	if !join {
		return changes(other)
	}
	trace(other, func(c C) { all = append(all, c) })
	return all
}

func anyListType[L interface {
	sequence[L]
	Values() []string
	Prepare(*crdt.Minter, int, int, ...string) (L, error)
	JoinTrace(L, func(crdt.ListChange[string])) L
	Changes(L) []crdt.ListChange[string]
}](codec func(crdt.Codec[string]) crdt.Codec[L], of func(crdt.Shape[string], crdt.Codec[string]) (L, error)) sequenceType[L] {
	return sequenceType[L]{
		codec: codec(crdt.StringCodec[string]()),
		of:    func(s crdt.Shape[string]) (L, error) { return of(s, crdt.StringCodec[string]()) },
		value: func(l L) string { return strings.Join(l.Values(), "") },
		splice: func(l L, m *crdt.Minter, pos, n int, insert string) (L, error) {
			return l.Prepare(m, pos, n, strings.Split(insert, "")...)
		},
		follow: func(t *testing.T, l, other L, join bool) string {
			values := l.Values()
			for _, c := range reported(l.JoinTrace, l.Changes, other, join) {
				require.True(t, slices.Equal(values[c.Pos:c.Pos+len(c.Removed)], c.Removed))
				values = slices.Replace(values, c.Pos, c.Pos+len(c.Removed), c.Insert...)
			}

			return strings.Join(values, "")
		},
	}
}

func listType() sequenceType[*crdt.List[string]] {
	return anyListType(crdt.ListCodec[string], crdt.ListOf[string])
}

func movableType() sequenceType[*crdt.MovableList[string]] {
	s := anyListType(crdt.MovableListCodec[string], crdt.MovableListOf[string])
	s.move = (*crdt.MovableList[string]).PrepareMove
	return s
}

// edit prepares a random change, and returns how a model makes the same.
func (s sequenceType[L]) edit(t require.TestingT, draw choose, l L, m *crdt.Minter, most int) (L, func(fugue) fugue) {
	m.Next += uint64(draw("gap", 8) / 7)
	before, length := *m, l.Len()
	if s.move != nil && length > 1 && draw("move", 3) == 0 {
		from := draw("from", length)
		to := (from + 1 + draw("to", length-1)) % length
		delta, err := s.move(l, m, from, to)
		require.NoError(t, err)
		if to > from {
			to++
		}

		return delta, func(f fugue) fugue { return f.edit(before, from, 1, to, true, nil) }
	}

	pos := []int{0, length, draw("pos", length+1), draw("pos", length+1)}[draw("where", 4)]
	n := min(length-pos, draw("deletes", 2)*draw("delete", most))
	insert := letters(draw, draw("insert", most))
	delta, err := s.splice(l, m, pos, n, string(insert))
	require.NoError(t, err)
	return delta, func(f fugue) fugue { return f.edit(before, pos, n, pos, false, insert) }
}

func (s sequenceType[L]) made(t require.TestingT, f fugue) L {
	l, err := s.of(f.shape())
	require.NoError(t, err)
	return l
}

func (s sequenceType[L]) laws(t *testing.T) {
	t.Parallel()
	Laws(t, Subject[L]{
		New: func() L { return crdt.EmptyState(s.codec) }, Append: s.codec.Append, Decode: s.codec.Decode,
		Begin: func() func(*rapid.T, int, L) L {
			ms := minters()
			return func(t *rapid.T, replica int, l L) L {
				delta, _ := s.edit(t, drawnBy(t), l, ms[replica], 4)
				l.Join(delta)
				return delta
			}
		},
	})
}

func TestTextLaws(t *testing.T)        { textType().laws(t) }
func TestListLaws(t *testing.T)        { listType().laws(t) }
func TestMovableListLaws(t *testing.T) { movableType().laws(t) }

// history has replicas edit, and hear of changes late, twice, out of order or never.
func (s sequenceType[L]) history(t *testing.T, draw choose, steps, most int, hostile bool) {
	type both struct {
		l L
		f fugue
	}

	var replicas, sent []both
	for range Replicas {
		replicas = append(replicas, both{crdt.EmptyState(s.codec), fugue{}})
	}

	copied := func(l L) L {
		out, err := s.codec.Decode(l.Append(nil))
		require.NoError(t, err)
		return out
	}

	ms := minters()
	all := fugue{}
	for range steps {
		i := draw("replica", Replicas)
		r, other := &replicas[i], replicas[draw("other", Replicas)]
		var delta both
		switch step := draw("step", 12); {
		case step < 4 && hostile:
			delta.f = invented(draw, s.move != nil)
			delta.l = s.made(t, delta.f)
			sent = append(sent, delta)
		case step < 6 || len(sent) == 0:
			l, model := s.edit(t, draw, r.l, ms[i], 1+draw("most", most))
			delta = both{l, model(r.f)}
			sent = append(sent, delta)
		case step < 10:
			delta = sent[draw("delta", len(sent))]
		case step == 10:
			delta = other
		default:
			require.Equal(t, s.value(other.l), s.follow(t, r.l, other.l, false))
			r.l = copied(r.l)
		}

		var before []crdt.Dot
		if hostile {
			before = r.f.walk()
			r.l.Hash() // it is kept from now on
		}

		r.f.join(delta.f)
		all.join(delta.f)
		places, want := r.f.shown()
		require.Equal(t, string(want), s.follow(t, r.l, copied(delta.l), true))
		require.Equal(t, string(want), s.value(r.l))

		for _, id := range before {
			if _, ok := r.l.Position(crdt.Cursor{ID: id}); !ok {
				t.Fatalf("a join has taken %v out of the order", id)
			}
		}

		if pos := draw("cursor", len(want)+1); pos > 0 {
			at, ok := r.l.Position(crdt.Cursor{ID: places[pos-1]})
			require.True(t, ok && at == pos && r.l.Cursor(pos).ID == places[pos-1])
		}
	}

	for i := range 4 * Replicas {
		to := replicas[(i+1)%Replicas].l
		chunks, err := crdt.Pieces(replicas[i%Replicas].l, to.Digest(), s.codec, 200)
		require.NoError(t, err)

		for b := range chunks {
			chunk, err := s.codec.Decode(b)
			require.NoError(t, err)
			require.LessOrEqual(t, len(b), 200)
			to.Join(chunk)
		}
	}

	_, want := all.shown()
	whole, err := s.of(s.made(t, all).Shape())
	require.NoError(t, err)

	for _, r := range replicas {
		require.Equal(t, string(want), s.value(r.l))
		require.Equal(t, whole.Append(nil), r.l.Append(nil))
		require.Equal(t, whole.Hash(), r.l.Hash())
	}
}

func (s sequenceType[L]) meansFugue(t *testing.T) {
	t.Parallel()
	n := 0
	for seed := range seeds.Of(t, *histories) {
		n++
		switch n % 1000 {
		case 1: // trees of several levels
			s.history(t, random(seed), 600, 5, false)
		case 2, 3: // runs of several chunks
			s.history(t, random(seed), 30, 700, false)
		default:
			s.history(t, random(seed), 30, 6, n%3 == 0)
		}
	}
}

func TestTextMeansFugue(t *testing.T)        { textType().meansFugue(t) }
func TestListMeansFugue(t *testing.T)        { listType().meansFugue(t) }
func TestMovableListMeansFugue(t *testing.T) { movableType().meansFugue(t) }

// undoes checks that a writer who is alone goes back and forth through the values that there were.
func (s sequenceType[L]) undoes(t *testing.T) {
	t.Parallel()
	for seed := range seeds.Of(t, *histories) {
		draw := random(seed)
		l := crdt.EmptyState(s.codec)
		m := &crdt.Minter{Actor: 1}
		var h crdt.History[L]
		values := []string{""}
		at := 0
		for range 60 {
			switch step := draw("step", 7); {
			case step < 3:
				if delta, _ := s.edit(t, draw, l, m, 5); !delta.IsEmpty() {
					h.Record(l, delta, false)
					l.Join(delta)
					values = append(values[:at+1], s.value(l))
					at = at + 1
				}
			case step < 5:
				l.Join(h.Undo(l, m))
				at = max(at-1, 0)
			default:
				l.Join(h.Redo(l, m))
				at = min(at+1, len(values)-1)
			}

			require.Equal(t, values[at], s.value(l))
			require.True(t, h.CanUndo() == (at > 0) && h.CanRedo() == (at < len(values)-1))
		}

		for at--; at >= 0; at-- {
			l.Join(h.Undo(l, m))
			require.Equal(t, values[at], s.value(l))
		}
	}
}

func TestTextUndoes(t *testing.T)        { textType().undoes(t) }
func TestListUndoes(t *testing.T)        { listType().undoes(t) }
func TestMovableListUndoes(t *testing.T) { movableType().undoes(t) }

func TestConcurrentTypingDoesNotInterleave(t *testing.T) {
	t.Parallel()
	words := []string{"ABCD", "KLMN", "WXYZ"}
	for seed := range seeds.Of(t, *histories) {
		draw := random(seed)
		base := crdt.NewText()
		ms := minters()
		for range draw("edits", 8) {
			delta, _ := textType().edit(t, draw, base, ms[draw("writer", Replicas)], 4)
			base.Join(delta)
		}

		pos := draw("pos", base.Len()+1)
		merged := base.Clone()
		for i, word := range words {
			mine := base.Clone()
			backwards := draw("backwards", 2) == 0
			for n := range word {
				at := pos + n
				letter := word[n]
				if backwards {
					at = pos
					letter = word[len(word)-1-n]
				}

				delta, err := mine.Splice(ms[i], at, 0, string(letter))
				require.NoError(t, err)
				merged.Join(delta)
			}
		}

		for _, word := range words {
			require.Contains(t, merged.Slice(pos, 12), word)
		}
	}
}
