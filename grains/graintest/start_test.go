package graintest

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest/purse"
)

// A cluster serves when Start returns. The real time that Start takes is reported to make bench-grains.
func TestStartOfThreeSilos(t *testing.T) {
	took := make([]time.Duration, 21)
	for i := range took {
		began := time.Now()
		started := make(chan struct{})
		go func() { // outside of synctest, where the clock is real
			<-started
			took[i] = time.Since(began)
			started <- struct{}{}
		}()

		synctest.Test(t, func(t *testing.T) {
			c := Start(t, 3, purse.Grains())
			started <- struct{}{}
			<-started
			require.NoError(t, purse.GetPurse(c, 1).Change(t.Context(), 1))
		})
	}

	slices.Sort(took)
	t.Attr("seconds", fmt.Sprint(took[len(took)/2].Seconds()))
}
