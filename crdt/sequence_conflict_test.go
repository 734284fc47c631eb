package crdt

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/internal/seeds"
)

func placedText(id, parent Dot, value string) *Text {
	placements := []Placement{{Run: runOf(id, len(value)), Parent: parent}}
	return sure(TextOf(Shape[string]{Places: placements, Contents: []Content[string]{{ID: id, Value: value}}}))
}

func repairTexts(a, b *Text) {
	for range 2 {
		a.Join(sure(b.Since(a.Digest())))
		b.Join(sure(a.Since(b.Digest())))
	}
}

func TestASecondPlaceHidesNothing(t *testing.T) {
	t.Parallel()
	x := Dot{5, 1}
	for name, parent := range map[string]Dot{"elsewhere": {1, 2}, "itself": x, "its child": {7, 2}, "one that never comes": {9, 1}} {
		here := textWith(&Minter{Actor: 1}, "ab")
		there := here.Clone()
		here.Join(placedText(x, Dot{1, 1}, "x"))
		sure(here.Splice(&Minter{Actor: 7}, 3, 0, "honest"))
		there.Join(placedText(x, parent, "x"))
		repairTexts(here, there)
		require.Equal(t, "abxhonest", here.Value(), name)
		require.Equal(t, here.Append(nil), there.Append(nil), name)
	}
}

// Another principal's device may show a device one place of an id, and the silos another.
func TestNothingIsAttachedToAHiddenPlace(t *testing.T) {
	t.Parallel()

	shown := placedText(Dot{5, 1}, Dot{}, "x")
	typed := sure(shown.Prepare(NewPen("", 1, 0).Draft(), Splice{1, 0, "honest"}))
	for _, parent := range []Dot{{5, 1}, {9, 1}} {
		state := placedText(Dot{5, 1}, parent, "x")
		refused := admissionOf(typed, state, Admission{}).Refused
		require.True(t, refused != nil && refused.Orphan)
		require.Nil(t, admissionOf(sure(shown.Prepare(nil, Splice{0, 1, ""})), state, Admission{}).Refused)

		state.Join(shown)
		require.Nil(t, admissionOf(typed, state, Admission{}).Refused)
	}
}

// If a difference of hashes outlasted other edits, a writer could add such differences up to 0.
func TestHashesOfSequencesDoNotAddUp(t *testing.T) {
	t.Parallel()

	a := placedText(Dot{5, 1}, Dot{}, "yes")
	b := placedText(Dot{5, 1}, Dot{}, "no!")
	before := a.Hash() - b.Hash()
	b.Join(sure(a.Splice(&Minter{Actor: 1}, 0, 0, "x")))
	require.NotEqual(t, before, a.Hash()-b.Hash())

	repairTexts(a, b)
	require.Equal(t, a.Value(), b.Value())
}

func TestTheHashFollowsEachChange(t *testing.T) {
	t.Parallel()
	hashBlock := int(char(0).hashBlockSize())
	for seed := range seeds.Of(t, 20) {
		r := rand.New(rand.NewPCG(seed, 0))
		text := NewText()
		states := map[uint64]string{}
		for range 60 {
			run := runOf(Dot{1, uint64((1+r.IntN(20))*hashBlock - 1 + r.IntN(3))}, max(1, r.IntN(3)*hashBlock-1+r.IntN(3)))
			text.Join(sure(TextOf([]Shape[string]{
				{Places: []Placement{{Run: run, Parent: Dot{1, run.From - 1 - uint64(r.IntN(8)/7)}}}},
				{Contents: []Content[string]{{ID: run.head(), Value: strings.Repeat("x", int(run.length()))}}},
				{Deleted: []Run{run}},
			}[r.IntN(3)])))

			saved := text.Append(nil)
			require.Equal(t, sure(DecodeText(saved)).Hash(), text.Hash())
			require.Contains(t, []string{"", string(saved)}, states[text.Hash()])

			states[text.Hash()] = string(saved)
		}
	}
}

func TestInsertedIsInTheOrderOfReading(t *testing.T) {
	t.Parallel()

	for seed := range seeds.Of(t, 100) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := &Minter{Actor: 1}
		text := textWith(m, "<>")
		l := movableWith(m, "<", ">")
		typed := NewText()
		added := NewMovableList(stringCodec())
		start := r.IntN(3)
		for letter := 'a'; letter <= 'z'; letter++ {
			pos := r.IntN(text.Len() - 1)
			word := string([]rune{letter, letter - 'a' + 'A'})
			remove := min(r.IntN(2), text.Len()-2-pos)
			typed.Join(sure(text.Splice(m, start+pos, remove, word)))
			added.Join(sure(l.Splice(m, start+pos, remove, word[:1], word[1:])))
		}

		require.Equal(t, strings.Trim(text.Value(), "<>"), typed.Inserted())
		require.Equal(t, typed.Inserted(), strings.Join(added.Inserted(), ""))
	}

	odd := placedText(Dot{1, 1}, Dot{1, 2}, "cycle ")
	odd.Join(sure(TextOf(Shape[string]{Contents: []Content[string]{{ID: Dot{2, 1}, Value: "adrift"}}})))
	odd.Join(placedText(Dot{3, 1}, Dot{9, 1}, "first "))
	odd.Join(placedText(Dot{3, 7}, Dot{8, 1}, "second "))
	require.Equal(t, "first second cycle adrift", odd.Inserted(), "rules see all")
}
