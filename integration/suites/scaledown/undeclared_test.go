package scaledown

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/martinelli-go/martinelli/grains/graintest"
)

// A deployment drops a family, and the cluster shrinks before that deployment is rolled back. The last silo still has the old build.
func TestUndeclaredVariablesSurviveAScaleDown(t *testing.T) {
	const silos, staying, keys = 6, 3, 100

	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, silos, kinds())
		fill(t.Context(), t, c.Silo(0), banned, keys)

		withoutBanned := kinds()[:1]
		for i := range silos - 1 {
			c.Upgrade(i, withoutBanned)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()

		var stopping sync.WaitGroup
		for i := staying; i < silos; i++ {
			stopping.Go(func() { assert.NoError(t, c.Stop(ctx, i)) })
		}
		stopping.Wait()

		c.UpgradeWith(graintest.Config{Grains: kinds()}, 0, 1, 2)
		time.Sleep(10 * time.Second)
		requireFilled(t, c.Silo(0), banned, keys)
	})
}
