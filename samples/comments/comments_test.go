package comments

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
)

func TestBothSidesOfACutTakeComments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := graintest.StartRegions(t, graintest.Config{Silos: 1, Grains: Grains()}, "eu", "us", "asia")
		rioja := func(region string) Wine { return GetWine(r.Region(region), "rioja") }
		comment := func(region, text, answers string) string {
			id, err := rioja(region).Comment(t.Context(), text, answers)
			require.NoError(t, err)
			r.Region(region).Advance(5 * time.Second)
			return id
		}
		shows := func(region string, want ...string) {
			t.Helper()
			page, err := rioja(region).Page(t.Context())
			require.NoError(t, err)
			var texts []string
			for _, c := range page.Comments {
				texts = append(texts, c.Text)
			}
			require.Equal(t, want, texts)
			require.EqualValues(t, len(want), page.Count)
		}

		first := comment("eu", "Too young?", "")
		r.Cut("asia")
		second := comment("us", "Decant it.", first)
		comment("asia", "Wait a year.", first)
		shows("eu", "Too young?", "Decant it.")
		shows("asia", "Too young?", "Wait a year.")
		_, err := rioja("asia").Comment(t.Context(), "For how long?", second)
		require.ErrorIs(t, err, ErrNoComment)

		r.Heal()
		r.Region("eu").Advance(5 * time.Second)
		for _, region := range []string{"eu", "us", "asia"} {
			shows(region, "Too young?", "Decant it.", "Wait a year.")
		}
	})
}
