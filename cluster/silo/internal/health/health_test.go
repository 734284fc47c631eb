package health

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
)

// A silo logs few lines of one message at a time.
func TestEachOfManyTroublesIsLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := warningLog{Logger: slog.New(sparse.New(slog.NewTextHandler(&out, nil)))}
		var all []trouble.Trouble
		for i := range 50 {
			all = append(all, trouble.Trouble{Name: fmt.Sprint(i)})
		}

		for _, now := range [][]trouble.Trouble{all, nil} {
			for range 12 {
				log.logChanges(now)
				time.Sleep(ExamineEvery)
			}
		}

		synctest.Wait()
		require.Equal(t, len(all), strings.Count(out.String(), `msg="a health warning persists"`))
		require.Equal(t, len(all), strings.Count(out.String(), `msg="a health warning has ended`))
	})
}
