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
