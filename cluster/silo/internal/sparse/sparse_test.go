package sparse

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// transcript is a log that the test reads while a timer may write.
type transcript struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *transcript) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// take returns what was written since the last call.
func (l *transcript) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

// What strangers cause again and again does not fill the log, and hides nothing else.
func TestTheLogIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out transcript
		log := slog.New(New(slog.NewTextHandler(&out, nil)))
		var logged string
		count := func(text string) int {
			logged += out.take()
			return strings.Count(logged, text)
		}

		for range 3 {
			logged = ""
			for i := range 1000 {
				log.With("from", i).Warn("refused")
			}

			log.Info("this silo serves")
			require.Equal(t, Lines, count("refused"))
			require.Equal(t, 1, count("this silo serves"))

			time.Sleep(rateWindow + time.Second)
			synctest.Wait()
			require.Equal(t, 1, count("like=refused count=980"))
			require.Equal(t, 1, count("left out"))
		}

		logged = ""
		for i := range 100 * maxMessages {
			log.Warn(fmt.Sprint("refused ", i))
		}

		require.Less(t, count("refused"), maxMessages+Lines+1)
	})
}
