package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestAFieldNamesTheGroupThatItsValueNamesAsAKey(t *testing.T) {
	t.Parallel()

	type key struct{ First, Second, Third string }
	codec := MustKeyCodec[key]()
	text := rapid.StringOf(rapid.SampledFrom([]rune(`ab,\é`)))
	rapid.Check(t, func(t *rapid.T) {
		k := key{text.Draw(t, "first"), text.Draw(t, "second"), text.Draw(t, "third")}
		for at, value := range []string{k.First, k.Second, k.Third} {
			require.Equal(t, value, Grouping(at+1).Of(codec.Text(k)))
			require.Equal(t, value, ByWholeKey.Of(value))
		}
	})
}

func TestATextThatIsNoKeyHasAGroup(t *testing.T) {
	t.Parallel()
	require.Equal(t, "a,b", Grouping(3).Of("a,b"))
	require.Equal(t, `b\`, Grouping(2).Of(`a,b\`))
}
