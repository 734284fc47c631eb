package filestorage

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/martinelli/template/list"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// Users copy these rules.
func TestTheTemplateBoundsIDsAndTexts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		ada := graintest.StartWith(t, graintest.Config{Grains: list.Grains(), Rules: list.Rules()}).Device("ada")
		longest := strings.Repeat("1", 196) + "-ada"
		require.NoError(t, list.Items.On(ada).Set(ctx, longest, list.Item{Text: strings.Repeat("x", 1000), Author: "ada"}))
		require.NoError(t, list.Items.On(ada).Update(ctx, longest, func(item *list.Item) {
			item.Text = strings.Repeat("y", 1000)
			item.Done = true
		}))

		require.NoError(t, ada.Flush(ctx))
		require.Zero(t, ada.Status().Refused)

		require.NoError(t, list.Items.On(ada).Set(ctx, "1"+longest, list.Item{Author: "ada"}))
		require.NoError(t, list.Items.On(ada).Set(ctx, "2-ada", list.Item{Text: strings.Repeat("x", 1001), Author: "ada"}))
		require.NoError(t, list.Items.On(ada).Set(ctx, "3-ada", list.Item{Author: "bob"}))
		require.NoError(t, list.Items.On(ada).Update(ctx, longest, func(item *list.Item) { item.Text += "y" }))
		require.NoError(t, list.Items.On(ada).Update(ctx, longest, func(item *list.Item) { item.Author = "bob" }))
		require.NoError(t, ada.Flush(ctx))
		require.Equal(t, 5, ada.Status().Refused)
	})
}

func TestTheTemplateAcceptsAUserWhoseNameHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var name atomic.Value
		name.Store("Ada Byron")
		claimsOf := func(string) grains.Claims { return grains.Claims{Name: name.Load().(string)} }
		ctx := t.Context()
		c := graintest.StartWith(t, graintest.Config{Grains: list.Grains(), Rules: list.Rules(), ClaimsOf: claimsOf})
		ada := c.Device("ada")
		for _, want := range []string{"Ada Byron", "Ada Lovelace"} {
			ada.Disconnect()
			require.NoError(t, list.Items.On(ada).Set(ctx, want+"-ada", list.Item{Author: "ada"}))
			name.Store(want)
			ada.Connect()
			require.NoError(t, ada.Flush(ctx))
			require.Zero(t, ada.Status().Refused)

			online, err := ada.Online(ctx)
			require.NoError(t, err)
			require.NoError(t, list.GetAccount(online, "ada").Refresh(ctx))
			stored, _, err := list.Names.At(c.Silo(0), "ada").Value(ctx)
			require.NoError(t, err)
			require.Equal(t, want, stored)
			require.ErrorIs(t, list.GetAccount(online, "bob").Refresh(ctx), grains.ErrDenied)
			require.ErrorIs(t, list.GetAccount(online, "bob").Delete(ctx), grains.ErrDenied)
		}
	})
}
