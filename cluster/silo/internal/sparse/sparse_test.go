package sparse

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// What strangers cause again and again does not fill the log, and hides nothing else.
func TestTheLogIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := slog.New(New(slog.NewTextHandler(&out, nil)))
		count := func(text string) int { return strings.Count(out.String(), text) }
		for range 3 {
			out.Reset()
			for i := range 1000 {
				log.With("from", i).Warn("refused")
			}
			log.Info("this silo serves")
			require.Equal(t, Lines, count("refused"))
			require.Equal(t, 1, count("this silo serves"))
			synctest.Wait() // the timer writes after these reads
			time.Sleep(sparseTime + time.Second)
			synctest.Wait()
			require.Equal(t, 1, count("like=refused count=980"))
			require.Equal(t, 1, count("left out"))
		}
		out.Reset()
		for i := range 100 * sparseTexts {
			log.Warn(fmt.Sprint("refused ", i))
		}
		require.Less(t, count("refused"), sparseTexts+Lines+1)
	})
}
