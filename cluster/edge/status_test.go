package edge

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A user interface calls Status whenever anything has changed. It would keep showing the pending change if Watch stayed silent.
func TestWatchYieldsAfterAChangeThatOnlyStatusHasReturned(t *testing.T) {
	inPage(t, func(p page) {
		statuses := make(chan Status)
		resume := make(chan struct{})
		go func() {
			for status := range p.Watch(p.t.Context()) {
				statuses <- status
				<-resume
			}
		}()

		require.Zero(p.t, (<-statuses).Pending)

		// The status changes and changes back while the watcher is busy.
		p.write(1)
		synctest.Wait()
		require.Equal(p.t, 1, p.Status().Pending)
		p.answer()

		close(resume)
		synctest.Wait()
		select {
		case status := <-statuses:
			require.Zero(p.t, status.Pending)
		default:
			require.Fail(p.t, "Watch has not yielded again")
		}

		// Neither a read of the same status nor an unrelated event makes it yield.
		p.Status()
		p.wake()
		synctest.Wait()
		select {
		case status := <-statuses:
			require.Failf(p.t, "Watch has yielded without a change", "%+v", status)
		default:
		}
	})
}
