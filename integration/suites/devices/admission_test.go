package devices

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// applicant is a device whose principal may read only while it is a member. A refusal takes a second to arrive.
type applicant struct {
	*graintest.Device
	cluster  *graintest.Cluster
	isMember atomic.Bool
	refusing chan struct{} // has a value after the hook has decided to refuse
}

func newApplicant(t *testing.T) *applicant {
	a := &applicant{refusing: make(chan struct{}, 1)}
	a.cluster = graintest.StartWith(t, graintest.Config{Silos: 1, Grains: Grains(), AuthorizeRead: a.mayRead})
	a.Device = a.cluster.DeviceWith("ada", edge.Config{Grains: Shared()})
	require.NoError(t, Notes.At(a.cluster.Silo(0), "team/a").Add(t.Context(), "hello"))
	return a
}

func (a *applicant) mayRead(ctx context.Context, r grains.Reading) error {
	if r.Principal != "ada" || a.isMember.Load() {
		return nil
	}

	select {
	case a.refusing <- struct{}{}:
	default:
	}

	backoff.Sleep(ctx, time.Second)
	return errors.New("only members read")
}

// hasCopy checks, after all has settled, that the device can hold something without a silo.
func (a *applicant) hasCopy(t *testing.T, h edge.Holdable) {
	t.Helper()
	time.Sleep(10 * time.Second)
	a.Disconnect()
	require.NoError(t, a.Hold(t.Context(), h))
}

// withEachHoldable runs a test for a variable, a range and a view.
func withEachHoldable(t *testing.T, test func(*testing.T, *applicant, edge.Holdable)) {
	for name, holdable := range map[string]func(*applicant) edge.Holdable{
		"variable": func(a *applicant) edge.Holdable { return Notes.At(a, "team/a") },
		"range":    func(a *applicant) edge.Holdable { return edge.Prefix(a.Node, Notes, "team/") },
		"view":     func(a *applicant) edge.Holdable { return dataflow.On(a, Popular) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				a := newApplicant(t)
				test(t, a, holdable(a))
			})
		})
	}
}

func TestANewMemberHoldsWhileItsSiloRestarts(t *testing.T) {
	t.Parallel()
	withEachHoldable(t, func(t *testing.T, a *applicant, h edge.Holdable) {
		require.ErrorIs(t, a.Hold(t.Context(), h), grains.ErrDenied)
		a.isMember.Store(true)
		require.NoError(t, a.cluster.Stop(t.Context(), 0))
		synctest.Wait()

		err := a.Hold(t.Context(), h)
		require.ErrorIs(t, err, edge.ErrNotHeld)
		require.NotErrorIs(t, err, grains.ErrDenied)
		a.cluster.Restart(0)
		a.hasCopy(t, h)
	})
}

func TestARefusalThatIsUnderWayDoesNotAnswerALaterHold(t *testing.T) {
	t.Parallel()
	withEachHoldable(t, func(t *testing.T, a *applicant, h edge.Holdable) {
		go func() { _ = a.Hold(t.Context(), h) }() // Either result is right for this one.
		<-a.refusing
		a.isMember.Store(true)
		require.NoError(t, a.Hold(t.Context(), h))
	})
}

func TestARefusalThatIsUnderWayDoesNotAnswerALaterRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := newApplicant(t)
		notes := Notes.At(a, "team/a")
		earlier := make(chan error, 1)
		go func() {
			_, err := notes.Len(t.Context())
			earlier <- err
		}()

		<-a.refusing
		a.isMember.Store(true)
		n, err := notes.Len(t.Context())
		require.NoError(t, err)
		require.Equal(t, 1, n)

		<-earlier
	})
}

// Hold returns at once here, because the device still has its copy. Nobody would be told if the refusal ended that hold.
func TestARefusalThatIsUnderWayDoesNotEndALaterHold(t *testing.T) {
	t.Parallel()
	for name, byRecheck := range map[string]bool{"Recheck": true, "the periodic check": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				a := newApplicant(t)
				notes := Notes.At(a, "team/a")
				a.isMember.Store(true)
				require.NoError(t, a.Hold(t.Context(), notes))
				a.isMember.Store(false)

				if byRecheck {
					require.NoError(t, a.cluster.Silo(0).Recheck(t.Context(), notes.ID()))
				}

				<-a.refusing
				a.isMember.Store(true)
				require.NoError(t, a.Hold(t.Context(), notes))
				a.hasCopy(t, notes)
			})
		})
	}
}
