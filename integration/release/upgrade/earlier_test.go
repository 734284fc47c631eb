package upgrade

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
)

const advice = "upgrade to 0.5 first, or stop all silos"

// house is a cluster of theatre processes. It has addresses for two more silos than it was bootstrapped with.
type house struct {
	*testing.T
	dir     string
	addrs   []string
	running []*child.Process
	loads   int
}

func foundHouse(t *testing.T, release []string) *house {
	addrs, err := child.SiloAddrs(silos + 2)
	require.NoError(t, err)
	h := &house{T: t, dir: t.TempDir(), addrs: addrs, running: make([]*child.Process, len(addrs))}
	t.Cleanup(func() {
		for _, s := range h.running {
			if s != nil {
				s.Kill()
			}
		}
	})

	require.NoError(t, h.start(t.Context(), release, 0, 1, 2))
	_, err = finish(child.SpawnCommand(t.Context(), release, "found", h.join()))
	require.NoError(t, err)
	return h
}

func (h *house) join() string { return strings.Join(h.addrs[:silos], ",") }

// start starts some silos together, and returns when they serve.
func (h *house) start(ctx context.Context, command []string, some ...int) error {
	return child.Together(len(some), func(n int) (err error) {
		i := some[n]
		h.running[i], err = child.SpawnCommand(ctx, command, "silo", h.addrs[i], h.join(), filepath.Join(h.dir, fmt.Sprint("silo-", i)))
		return err
	})
}

func (h *house) stop(i int) {
	require.NoError(h, h.running[i].Stop())
	h.running[i] = nil
}

// serves has a client make some calls, and then look at all that was written.
func (h *house) serves(client []string) {
	h.loads++
	load, err := child.SpawnCommand(h.Context(), client, "load", h.join(), fmt.Sprint("load", h.loads))
	require.NoError(h, err)
	defer load.Kill()

	require.NoError(h, callMore(h.Context(), []*child.Process{load}, 100))
	require.NoError(h, load.Stop())
	_, err = finish(child.SpawnCommand(h.Context(), client, "audit", h.join()))
	require.NoError(h, err)
}

// keepsOut starts a silo, and ends it when one of the others has logged the advice about it. It must not serve.
func (h *house) keepsOut(command []string, i int) {
	others := slices.DeleteFunc(slices.Clone(h.running), func(s *child.Process) bool { return s == nil })
	said := func() (n int) {
		for _, s := range others {
			n += strings.Count(s.Log(), advice)
		}
		return n
	}

	before := said()
	ctx, end := context.WithCancel(h.Context())
	defer end()

	started := make(chan error, 1) // one: nobody may wait for it
	go func() { started <- h.start(ctx, command, i) }()
	require.Eventually(h, func() bool { return said() > before }, time.Minute, 50*time.Millisecond, "no silo says why silo %d is kept out", i)

	end()
	require.Error(h, <-started)
}

// This build does not start beside silos of a release before the last, and keeps them out. It starts on their directories
// once they have all stopped, in order or not, and it serves their clients.
func TestSilosOfEarlierReleasesStopFirst(t *testing.T) {
	t.Parallel()
	for _, commit := range releases.Earlier {
		t.Run(commit, func(t *testing.T) {
			turn(t)
			ctx := t.Context()
			old := commandOf(t, commit)
			this := thisBuild(t)
			h := foundHouse(t, old)
			h.serves(old)
			h.stop(0)
			require.ErrorContains(t, h.start(ctx, this, 0), advice, "on the directory of a member")
			require.ErrorContains(t, h.start(ctx, this, 3), advice, "as a new silo")
			require.NoError(t, h.start(ctx, old, 0), "the release gets its directory back")

			// The membership goes on listing the last two as alive.
			h.stop(0)
			h.running[1].Kill()
			h.running[2].Kill()
			require.NoError(t, h.start(ctx, this, 0, 1))
			h.keepsOut(old, 2)
			h.stop(1)
			require.NoError(t, h.start(ctx, this, 1), "while a member of the release is still down")
			require.NoError(t, h.start(ctx, this, 2))

			h.keepsOut(old, 4)
			for _, client := range [][]string{old, this} {
				h.serves(client)
			}
		})
	}
}

// Silos of the last release would let one of an earlier release back in while it has a vote. So this build waits until that
// upgrade is finished.
func TestTheUpgradeToTheLastReleaseIsFinishedFirst(t *testing.T) {
	turn(t)
	ctx := t.Context()
	this := thisBuild(t)
	old := commandOf(t, releases.Earlier[len(releases.Earlier)-1])
	last := commandOf(t, releases.Release)
	h := foundHouse(t, old)
	for i := range 2 {
		h.stop(i)
		require.NoError(t, h.start(ctx, last, i))
	}

	h.running[2].Kill()
	h.running[0].Kill()
	err := h.start(ctx, this, 0)
	require.ErrorContains(t, err, "silo "+h.addrs[2]+" has a release before")
	require.ErrorContains(t, err, advice)

	require.NoError(t, h.start(ctx, last, 2, 0))
	h.stop(0)
	require.NoError(t, h.start(ctx, this, 0))
	h.serves(this)
}
