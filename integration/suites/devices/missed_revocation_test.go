package devices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// Revoke and Recheck do not wait for a silo that the others have declared dead, and its sessions outlast the fault.
func TestASiloThatHasMissedARevocationSendsNoLaterChange(t *testing.T) {
	t.Parallel()

	for _, c := range []missedRevocation{
		{silos: 3},
		{silos: 3, lag: 100 * time.Millisecond},
		{silos: 3, isRecheck: true},
		{silos: 3, isPaused: true},
		{silos: 5},
		{silos: 5, isRecheck: true, lag: 100 * time.Millisecond},
		{silos: 5, isRecheck: true, isPaused: true},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) { synctest.Test(t, c.run) })
	}
}

type missedRevocation struct {
	silos               int
	lag                 time.Duration
	isRecheck, isPaused bool
}

// allowMembers reads a variable, so a silo with an outdated replica would admit a former member again.
func allowMembers(ctx context.Context, r grains.Reading) error {
	isMember, err := Notes.At(grains.HookOf(ctx), "members").Contains(ctx, r.Principal)
	if err == nil && !isMember {
		err = errors.New("not a member")
	}
	return err
}

func (m missedRevocation) run(t *testing.T) {
	c := graintest.StartWith(t, graintest.Config{Silos: m.silos, Grains: Grains(), Lag: m.lag, AuthorizeRead: allowMembers})
	ctx := t.Context()
	s := c.Silo(2)
	require.NoError(t, Notes.At(s, "members").Add(variable.WithLevel(ctx, variable.All), "bob"))

	// With five silos, the device's silo has replicas of only some of these.
	keys := []string{"a", "b", "c", "d"}
	bob := c.Device("bob") // at silo 0
	online := must(bob.Online(ctx))
	require.NoError(t, bob.Hold(ctx, dataflow.On(bob, Popular)))

	var leaked atomic.Bool
	levels := []variable.Level{variable.One, variable.Majority}
	for i, key := range keys {
		require.NoError(t, bob.Hold(ctx, Notes.At(bob, key)))
		go func() {
			for backoff.Sleep(ctx, 20*time.Millisecond) {
				if count, _ := Notes.At(online, key).Len(variable.WithLevel(ctx, levels[i%len(levels)])); count > 0 {
					leaked.Store(true)
				}
			}
		}()
	}

	if m.isPaused {
		c.Pause(0)
	} else {
		c.Partition(0)
	}

	require.Eventually(t, func() bool { return Notes.At(s, "members").Remove(ctx, "bob") == nil }, time.Minute, time.Second)
	if m.isRecheck {
		for _, key := range keys {
			require.NoError(t, s.Recheck(ctx, Notes.At(s, key).ID()))
		}
	} else {
		require.NoError(t, s.Revoke(ctx, "bob"))
	}

	// The first change arrives by the ledger, and the others by replication.
	require.NoError(t, txn.Atomic(ctx, s, func(ctx context.Context) error { return Notes.At(s, keys[0]).Add(ctx, "secret") }))
	for _, key := range keys[1:] {
		require.NoError(t, Notes.At(s, key).Add(ctx, "secret"))
	}

	c.Heal()
	c.Resume(0)

	require.Eventually(t, func() bool {
		rows, err := dataflow.On(bob, Popular).All(ctx)
		hasSecret := err == nil && slices.ContainsFunc(slices.Collect(rows), func(row flow.Entry[string, int64]) bool { return row.Key == "secret" })
		isDenied := errors.Is(err, grains.ErrDenied)
		for _, key := range keys {
			count, err := Notes.At(bob, key).Len(ctx)
			hasSecret = hasSecret || count > 0
			isDenied = isDenied && errors.Is(err, grains.ErrDenied)
		}

		return !assert.False(t, hasSecret, "a copy has a later change") || isDenied
	}, time.Minute, 10*time.Millisecond)
	require.False(t, leaked.Load(), "a read has returned a later change")
}

// A silo ends the sessions of all principals when it may have missed a revocation. The others must get new ones.
func TestSessionsResumeAfterASiloWasCutOff(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains()})
		ctx := t.Context()
		s := c.Silo(2)
		ann := c.Device("ann") // at silo 0
		require.NoError(t, ann.Hold(ctx, Notes.At(ann, "a")))

		c.Partition(0)
		require.Eventually(t, func() bool { return s.Revoke(ctx, "bob") == nil }, time.Minute, time.Second)
		require.NoError(t, txn.Atomic(ctx, s, func(ctx context.Context) error { return Notes.At(s, "a").Add(ctx, "later") }))
		c.Heal()

		require.Eventually(t, func() bool {
			hasChange, err := Notes.At(ann, "a").Contains(ctx, "later")
			return err == nil && hasChange && ann.Status().Online()
		}, time.Minute, 100*time.Millisecond)
	})
}

// After an election the ledger may deliver changes before the leases are renewed. Each silo is killed once, so each leader is.
func TestAnElectionEndsNoSession(t *testing.T) {
	t.Parallel()

	for victim := range 3 {
		t.Run(fmt.Sprint("silo ", victim, " is killed"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { killBesideSessions(t, victim) })
		})
	}
}

// killBesideSessions kills one of three silos, while transactions change a variable that devices hold at the other two.
func killBesideSessions(t *testing.T, victim int) {
	c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), Lag: 20 * time.Millisecond})
	ctx := t.Context()
	devices := []*graintest.Device{c.Device("ann"), c.Device("bob"), c.Device("eve")} // at silos 0, 1 and 2
	devices = slices.Delete(devices, victim, victim+1)

	var wasOffline atomic.Bool
	for _, d := range devices {
		require.NoError(t, d.Hold(ctx, Notes.At(d, "a")))
		go func() {
			for status := range d.Watch(ctx) {
				if !status.Online() {
					wasOffline.Store(true)
				}
			}
		}()
	}

	s := c.Silo((victim + 1) % 3)
	go func() {
		for i := 0; backoff.Sleep(ctx, 100*time.Millisecond); i++ {
			// A transaction may fail while there is no leader.
			_ = txn.Atomic(ctx, s, func(ctx context.Context) error { return Notes.At(s, "a").Add(ctx, fmt.Sprint(i)) })
		}
	}()

	c.Kill(victim)
	time.Sleep(10 * time.Second)

	for _, d := range devices {
		before := must(Notes.At(d, "a").Len(ctx))
		time.Sleep(time.Second)
		require.Greater(t, must(Notes.At(d, "a").Len(ctx)), before)
	}

	require.False(t, wasOffline.Load(), "a session has ended")
}
