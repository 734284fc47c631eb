package flow_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
)

// spanIn draws a part of a sequence.
func spanIn(t *rapid.T, length int) (pos, n int) {
	pos = rapid.IntRange(0, length).Draw(t, "position")
	return pos, rapid.IntRange(0, min(length-pos, 4)).Draw(t, "count")
}

func spliceText(t *rapid.T, text *crdt.Text, m *crdt.Minter) *crdt.Text {
	pos, n := spanIn(t, text.Len())
	parts := rapid.SliceOfN(rapid.SampledFrom([]string{"a", "🍷", "\n", "\r\n", strings.Repeat("é", 70)}), 0, 4).Draw(t, "parts")
	delta, err := text.Splice(m, pos, n, strings.Join(parts, ""))
	require.NoError(t, err)
	return delta
}

func linesOf(text *crdt.Text) map[string]int64 {
	lines := eachOnce(strings.SplitSeq(strings.ReplaceAll(text.Value()+"\n", "\r\n", "\n"), "\n"))
	delete(lines, "")
	return lines
}

func TestFeedsFollowTextsAndLists(t *testing.T) {
	t.Parallel()

	for name, change := range map[string]func(*rapid.T, *crdt.Text, *crdt.Minter) *crdt.Text{
		"Text": spliceText,
		"whole Text": func(t *rapid.T, text *crdt.Text, m *crdt.Minter) *crdt.Text {
			spliceText(t, text, m)
			return text.Clone()
		},
		"Text whose ids are used twice": func(t *rapid.T, text *crdt.Text, m *crdt.Minter) *crdt.Text {
			if rapid.Bool().Draw(t, "honest") {
				return spliceText(t, text, m)
			}
			return spliceText(t, crdt.NewText(), &crdt.Minter{Actor: m.Actor})
		},
	} {
		t.Run(name, feeding[*crdt.Text, string]{flow.TextLines(textCodec), crdt.CodecOf(crdt.DecodeText), change, linesOf}.follow)
	}

	t.Run("List", feeding[*crdt.List[string], string]{
		flow.ListElements(textCodec), crdt.ListCodec(textCodec),
		func(t *rapid.T, l *crdt.List[string], m *crdt.Minter) *crdt.List[string] {
			pos, n := spanIn(t, l.Len())
			delta, err := l.Splice(m, pos, n, genWords.Draw(t, "words")...)
			require.NoError(t, err)
			return delta
		},
		func(l *crdt.List[string]) map[string]int64 { return eachOnce(slices.Values(l.Values())) },
	}.follow)

	t.Run("MovableList", feeding[*crdt.MovableList[string], string]{
		flow.MovableListElements(textCodec), crdt.MovableListCodec(textCodec),
		func(t *rapid.T, l *crdt.MovableList[string], m *crdt.Minter) (delta *crdt.MovableList[string]) {
			var err error
			if pos, n := spanIn(t, l.Len()); pos < l.Len() && rapid.Bool().Draw(t, "move") {
				delta, err = l.Move(m, pos, rapid.IntRange(0, l.Len()-1).Draw(t, "to"))
			} else {
				delta, err = l.Splice(m, pos, n, genWords.Draw(t, "words")...)
			}

			require.NoError(t, err)
			return delta
		},
		func(l *crdt.MovableList[string]) map[string]int64 { return eachOnce(slices.Values(l.Values())) },
	}.follow)
}

func TestAKeystrokeCostsAViewItsLine(t *testing.T) {
	t.Parallel()

	counting := textCodec
	encoded := 0
	counting.Append = func(b []byte, line string) []byte {
		encoded++
		return append(b, line...)
	}

	text := crdt.NewText()
	as := &crdt.Minter{Actor: 1}
	feed := flow.NewFeed(flow.TextLines(counting))
	insert := func(pos int, s string) map[string]int64 {
		delta, err := text.Splice(as, pos, 0, s)
		require.NoError(t, err)
		encoded = 0
		batch, err := feed.Join("", delta.Append(nil))
		require.NoError(t, err)
		told := map[string]int64{}
		addTo(t, told, textCodec, batch)

		return told
	}

	insert(0, strings.Repeat("wine\n", 1000))
	require.Equal(t, map[string]int64{"wine": -1, "whine": 1}, insert(2501, "h"))
	require.Equal(t, 2, encoded)

	full := strings.Repeat("€", 16<<10/len("€"))
	require.Equal(t, map[string]int64{full: 2, "€": 1}, insert(text.Len(), full+full+"€"), "a long line comes in pieces")
}
