package mesh_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/grains/variable"
)

func TestTextsMerge(t *testing.T) {
	t.Parallel()
	essay := variable.Text("essay")
	simulate(t, mesh.Config{Grains: app(variable.TextKind(essay))}, func(ctx context.Context, t *testing.T, w *world) {
		w.Grow(3)
		one, two := essay.On(w.Node(1)), essay.On(w.Node(2))
		require.NoError(t, one.Append(ctx, "[?]"))
		w.sim.RunFor(10 * time.Second)
		require.NoError(t, errors.Join(one.Splice(ctx, 1, 0, "a"), two.Splice(ctx, 1, 1, "x"), one.Splice(ctx, 2, 0, "b"), two.Splice(ctx, 2, 0, "y")))
		w.Add(1)
		w.sim.RunFor(10 * time.Second)

		texts := map[string]bool{}
		for _, id := range w.sim.Nodes() {
			text, err := essay.On(w.Node(id)).Value(ctx)
			require.NoError(t, err)
			require.Contains(t, []string{"[abxy]", "[xyab]"}, text)
			texts[text] = true
		}

		require.Len(t, texts, 1)
	})
}
