package crdt

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func admissionOf[L Lattice[L]](draft, state L, a Admission) Admission {
	a.Stranger = true
	Admit(draft, state, &a)
	return a
}

func TestStrangersInsertNothingThatCannotBeDeleted(t *testing.T) {
	t.Parallel()

	signature := Signature{Seed: 1}
	one := Dot{signature.Name(), 1}
	two := Dot{signature.Name(), 2}
	for name, placements := range map[string][]Placement{
		"an element without a place": {{Run: two.run()}},
		"its own parent":             {{runOf(one, 2), one, false}},
		"a cycle":                    {{one.run(), two, true}, {two.run(), one, true}},
	} {
		t.Run(name, func(t *testing.T) {
			shape := Shape[string]{Places: placements, Contents: []Content[string]{{ID: one, Value: "x"}, {ID: two, Moved: one}}}
			a := admissionOf(sure(MovableListOf(shape, stringCodec())).Signed(signature), nil, Admission{})
			require.NotNil(t, a.Refused)
			require.Equal(t, Hopeless, a.Refused.Fault)
		})
	}

	text := NewText()
	joined := NewText()
	as := NewPen("", 1, 0).Draft()
	for _, s := range []Splice{{0, 0, "ab"}, {0, 0, "c"}, {2, 1, "de"}} {
		joined.Join(sure(text.Splice(as, s.Pos, s.Delete, s.Insert)))
	}

	require.Nil(t, admissionOf(joined, nil, Admission{}).Refused)
}

// Friends know the signature of a device.
func TestABlockCannotDeleteWhatADeviceWillType(t *testing.T) {
	t.Parallel()
	for principal, admitted := range map[string]bool{"": true, "ann": false} {
		first, signature := NewPen(principal, 1, 0).Take(0)
		draft := sure(TextOf(Shape[string]{Deleted: []Run{runOf(first, 1000)}})).Signed(signature)
		require.Equal(t, admitted, admissionOf(draft, nil, Admission{InBlock: true}).Refused == nil, principal)
	}
}

func TestSmallChangesCountTheWorkThatTheyCause(t *testing.T) {
	t.Parallel()

	const n = 500
	text := NewText()
	idSource := NewPen("", 1, 0)
	for range n {
		sure(text.Splice(idSource.Draft(), 0, 0, "x"))
	}

	next, signature := idSource.Take(0)
	all := Run{next.Actor, 1, n}
	for _, shape := range []Shape[string]{{Deleted: []Run{all}}, {Places: []Placement{{Run: all}}}} {
		require.GreaterOrEqual(t, admissionOf(sure(TextOf(shape)).Signed(signature), text, Admission{}).Work, n)
	}

	typed := func(pos int) *Text { return sure(text.Prepare(NewPen("", 2, 0).Draft(), Splice{pos, 0, "y"})) }
	first := admissionOf(typed(1), text, Admission{Earlier: &Context{}})
	require.Less(t, first.Work, 10)
	require.GreaterOrEqual(t, admissionOf(typed(2), text, Admission{Earlier: &first.Made}).Work, n, "one id has two places")
}

// A footprint joins such contexts. If each run moved all those behind it, this would take minutes.
func TestAJoinOfManyRunsIsCheap(t *testing.T) {
	t.Parallel()

	const few, many = 1 << 16, 1 << 20
	var all Context
	for i := range uint64(few + many) {
		all.push(Dot{1, 2*i + 1}.run())
	}

	c := (&Context{runs: all.runs[few:]}).Clone()
	c.Join(&Context{runs: all.runs[:few]})
	require.True(t, c.Equal(&all))
}

func TestAFewBytesHaveFewParts(t *testing.T) {
	t.Parallel()
	text := sure(TextOf(Shape[string]{Places: []Placement{{Run: Run{1, 1, 4000}}}}))
	require.Len(t, text.Parts(), 1)
	require.True(t, text.Parts()[0].Equal(text))
}
