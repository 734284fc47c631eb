package list

import (
	"testing"
	"testing/synctest"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/stretchr/testify/require"
)

func TestAnItemFromOfflineIsSwept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		cluster := graintest.StartWith(t, graintest.Config{Grains: Grains(), Rules: Rules()})
		ada := cluster.Device("ada")
		ada.Disconnect()
		require.NoError(t, Items.On(ada).Set(ctx, "1-ada", Item{Text: "milk", Author: "ada"}))
		require.NoError(t, Items.On(ada).Set(ctx, "2-bob", Item{Text: "not hers", Author: "ada"}))
		ada.Connect()
		require.NoError(t, Items.On(ada).Update(ctx, "1-ada", func(item *Item) { item.Done = true }))
		require.NoError(t, ada.Flush(ctx))
		require.Equal(t, 1, ada.Status().Refused)
		report, err := GetJanitor(cluster.Silo(0), "main").Sweep(ctx)
		require.NoError(t, err)
		require.Contains(t, report, ": 1")
	})
}
