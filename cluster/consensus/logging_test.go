package consensus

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

func TestOneFailingPeerHidesNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := bridgeLogger(slog.New(slog.NewTextHandler(&out, nil)))
		fails := func(peer string, times int) int {
			for range times {
				log.Error("failed to heartbeat to", "peer", peer)
				time.Sleep(time.Second)
			}
			return strings.Count(out.String(), "peer="+peer)
		}
		require.Equal(t, 6, fails("a", 1500), "at 0, 10, 50, 210, 810 and 1,410 seconds")
		require.Equal(t, 1, fails("b", 1))

		time.Sleep(throttleResetAfter)
		require.Equal(t, 7, fails("a", 1), "it fails again")
	})
}

func TestSentencesThatAreKeptBackAreBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var r logThrottle
		for i := range maxThrottled + 10 {
			require.Equal(t, i <= maxThrottled, r.shouldLog(fmt.Sprint(i)))
		}
		require.Len(t, r.messages, maxThrottled+1)
	})
}
