package view

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAnUnreachableLeaderRemovesOnlyWhoIsExpelled(t *testing.T) {
	t.Parallel()

	r := newRig(t, 5, hooks{})
	r.step(Expel{r.runs[4]})
	for range 40 {
		r.pass(250*ms, r.runs[0])
		r.step(Unreachable{})
	}
	require.True(t, r.removed(r.runs[4]))

	// The network heals. The next renewals take a moment.
	r.pass(time.Second, r.runs[0])
	require.Len(t, r.Table().Living(), 4)

	r.pass(5*time.Second, r.runs[:3]...)
	require.True(t, r.removed(r.runs[3]))
	require.Len(t, r.Table().Living(), 3)
}
