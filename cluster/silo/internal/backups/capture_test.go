package backups

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A silo that stops during a backup drops its capture. The operator must try again, and not take it for an old build.
func TestADroppedCaptureIsAnError(t *testing.T) {
	t.Parallel()

	stayed, err := new(captures).confirm(1, 7, true)
	require.False(t, stayed)
	require.ErrorIs(t, err, errNoCapture)
}
