package host

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// If all silos passed a write on to all others, it would be sent 25 times. A silo that stands still for a moment asks for a
// copy, so the bound is not five.
func TestAWriteThatIsEverywhereIsNotPassedOnByAll(t *testing.T) {
	t.Parallel()

	const silos, size = 6, 8 << 10
	w := newWorld(t, silos, 1)
	hosts := w.startAll()
	w.synced()

	sent := func() int {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.notified
	}

	before := sent()
	for i, h := range hosts {
		require.NoError(t, h.Mutate(t.Context(), wire.NewID("test.Bag", ""), add(fmt.Sprint(i, strings.Repeat("x", size)))))
		w.synced()
	}

	w.equal("test.Bag")
	copies := float64(sent()-before) / (silos * size)
	t.Logf("%.2f copies of each write", copies)
	require.Less(t, copies, 2.5*(silos-1))
}
