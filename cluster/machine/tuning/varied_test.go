//go:build faults

package tuning

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChoices(t *testing.T) {
	of := func(choice string) Values {
		require.NoError(t, Set(choice))
		return *Get()
	}

	off := of("off MaxHeld=3")
	require.Equal(t, []any{false, 0, 3, defaults.AskTime}, []any{off.Patches, off.PlannedTries, off.MaxHeld, off.AskTime})

	for seed := range 50 {
		choice := fmt.Sprint("random=", seed)
		require.Equal(t, of(choice), of(choice))
		require.NotEqual(t, of(choice), of(choice+"1"))
	}

	require.Equal(t, defaults, of(""))
	for _, wrong := range []string{"on", "off random", "Nothing=1", "MaxHeld=3s", "AskTime=3", "CutTries=256"} {
		require.Error(t, Set(wrong), wrong)
		require.Equal(t, defaults, *Get())
	}
}
