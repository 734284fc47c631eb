package albums

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/martinelli/template/list"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// Users copy these rules.
func TestTheTemplateBoundsIDsAndTexts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		ada := graintest.StartWith(t, graintest.Config{Grains: list.Grains(), Rules: list.Rules()}).Device("ada")
		longest := strings.Repeat("1", 196) + "-ada"
		require.NoError(t, list.Items.On(ada).Set(ctx, longest, list.Item{Text: strings.Repeat("x", 1000)}))
		require.NoError(t, list.Items.On(ada).Update(ctx, longest, func(item *list.Item) { item.Text, item.Done = strings.Repeat("y", 1000), true }))
		require.NoError(t, ada.Flush(ctx))
		require.Zero(t, ada.Status().Refused)

		require.NoError(t, list.Items.On(ada).Set(ctx, "1"+longest, list.Item{}))
		require.NoError(t, list.Items.On(ada).Set(ctx, "2-ada", list.Item{Text: strings.Repeat("x", 1001)}))
		require.NoError(t, list.Items.On(ada).Update(ctx, longest, func(item *list.Item) { item.Text += "y" }))
		require.NoError(t, list.Items.On(ada).Update(ctx, longest, func(item *list.Item) { item.Author = "bob" }))
		require.NoError(t, ada.Flush(ctx))
		require.Equal(t, 4, ada.Status().Refused)
	})
}
