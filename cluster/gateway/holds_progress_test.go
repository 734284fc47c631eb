package gateway

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/session"
)

func TestLargeTransferMustMakeProgress(t *testing.T) {
	t.Parallel()
	for perMinute, want := range map[int]error{minProgressBytes / 2: errSlow, 2 * minProgressBytes: nil} {
		synctest.Test(t, func(t *testing.T) {
			ours, theirs := session.Pipe()
			s := session.New(ours, session.Config{})
			device := session.New(theirs, session.Config{})
			device.HandleNotify(session.ServiceSync, func([]byte) error { return nil })
			s.Start()
			device.Start()
			stop := (&deviceSession{node: &Guest{Session: s}}).requireProgress()

			for range 3 * 4 {
				_ = s.Notify(t.Context(), session.ServiceSync, session.Bulk, make([]byte, perMinute/4))
				time.Sleep(progressInterval / 4)
			}

			stop()
			time.Sleep(2 * progressInterval)
			require.Equal(t, want, context.Cause(s.Context()))

			s.Close(nil)
			device.Close(nil)
			time.Sleep(time.Minute)
		})
	}
}
