//go:build faults

package tuning

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChoices(t *testing.T) {
	of := func(settings string) Values {
		require.NoError(t, Set(settings))
		return *Get()
	}

	off := of("off MaxHeld=3")
	require.Equal(t, []any{false, 0, 3, defaults.AskTime}, []any{off.Patches, off.PlannedTries, off.MaxHeld, off.AskTime})

	for seed := range 50 {
		settings := fmt.Sprint("random=", seed)
		require.Equal(t, of(settings), of(settings))
		require.NotEqual(t, of(settings), of(settings+"1"))
	}

	require.Equal(t, defaults, of(""))
	for _, wrong := range []string{"on", "off random", "Nothing=1", "MaxHeld=3s", "AskTime=3", "CutTries=256"} {
		require.Error(t, Set(wrong), wrong)
		require.Equal(t, defaults, *Get())
	}
}
