package disk

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// At whatever moment the power is cut, a file that is replaced holds the old bytes or the new ones.
func TestReplaceSurvivesAPowerCut(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		on := NewMemory()
		require.NoError(t, MakeDir(on, "a/b"))
		require.NoError(t, Replace(on, "a/b/c", []byte("old")))
		after := on.Cut(0, seed)
		b, err := Read(after, "a/b/c", 10)
		require.NoError(t, err, "what was replaced is durable")
		require.Equal(t, "old", string(b))

		f, err := after.Create("a/b/c"+tempSuffix, Category) // a crash in the middle of the next time
		require.NoError(t, err)
		_, err = f.Write([]byte("ne"))
		require.NoError(t, err)
		again := after.Cut(50, seed)
		b, err = Read(again, "a/b/c", 10)
		require.NoError(t, err)
		require.Equal(t, "old", string(b))
		require.NoError(t, Replace(again, "a/b/c", []byte("new")))

		b, err = Read(again, "a/b/c", 10)
		require.NoError(t, err)
		require.Equal(t, "new", string(b))
	}
}

func TestNothingIsWrittenWithoutPower(t *testing.T) {
	t.Parallel()

	on := NewMemory()
	f, err := on.Create("f", Category)
	require.NoError(t, err)
	on.Cut(0, 1)
	_, err = f.Write([]byte("x"))
	require.ErrorIs(t, err, ErrNoPower)
	require.ErrorIs(t, f.Sync(), ErrNoPower)
	require.ErrorIs(t, Replace(on, "g", nil), ErrNoPower)
	require.ErrorIs(t, MakeDir(on, "h"), ErrNoPower)
	require.NoError(t, f.Close())
}

func TestSums(t *testing.T) {
	t.Parallel()

	const text = "{\n}\n"
	whole := WithSum([]byte(text))
	for _, data := range []string{text, string(whole)} { // the first release wrote none
		b, err := WithoutSum([]byte(data), "}\n")
		require.NoError(t, err)
		require.Equal(t, text, string(b))
	}

	for i := range whole {
		spoilt := []byte(string(whole))
		spoilt[i] ^= 4
		_, err := WithoutSum(spoilt, "}\n")
		require.ErrorIs(t, err, ErrSum, "byte %d", i)
	}
}

func TestMarks(t *testing.T) {
	t.Parallel()

	on := NewMemory()
	m := OpenMarks(on, "marks")
	require.Zero(t, m.Of("a"))

	m.Set("a", Mark{10, 1})
	m.Set(strings.Repeat("b", 255), Mark{20, 2})
	m.Set("c", Mark{30, 3})
	m.Drop("a")
	require.NoError(t, m.Close())
	m = OpenMarks(on, "marks")
	require.ElementsMatch(t, []string{strings.Repeat("b", 255), "c"}, m.All())
	require.Equal(t, Mark{30, 3}, m.Of("c"))

	b, err := Read(on, "marks", maxMarksBytes)
	require.NoError(t, err)
	b[len(b)/2] ^= 1
	require.NoError(t, Replace(on, "marks", b))
	require.Empty(t, OpenMarks(on, "marks").All(), "damaged marks say nothing")
}
