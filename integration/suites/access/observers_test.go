package access

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

const patience, tick = 30 * time.Second, 10 * time.Millisecond

type ear struct{ heard atomic.Int64 }

func (e *ear) Hear(context.Context) { e.heard.Add(1) }

func observe(t *testing.T, c grains.Caller) (*ear, EarRef) {
	e := new(ear)
	ref, stop, err := ObserveEar(c, e)
	require.NoError(t, err)
	t.Cleanup(stop)
	return e, ref
}

func TestAReferenceLeadsToNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		bob := must(c.Device("bob").Online(ctx))
		hers, secret := observe(t, must(c.Device("alice").Online(ctx)))

		his, ref := observe(t, bob)
		for step := range uint64(64) {
			near := ref
			near.Number += step - 32
			_ = GetBell(bob, "bob").Ring(ctx, near)
		}

		synctest.Wait()
		assert.Zero(t, hers.heard.Load())
		assert.EqualValues(t, 1, his.heard.Load())
		assert.NotContains(t, secret.String(), strconv.FormatUint(secret.Number, 10), "errors carry this text")
	})
}

func TestSilosDialOnlyMembersAndClients(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	addrs := []string{porttest.Addr(t), porttest.Addr(t), porttest.Addr(t)}
	silos := make([]*silo.Silo, len(addrs))
	kinds := slices.DeleteFunc(Grains(), func(k grains.Kind) bool { return k.Name() != "doors.Bell" })
	var started sync.WaitGroup
	for i, addr := range addrs {
		started.Go(func() {
			var err error
			silos[i], err = silo.Start(ctx, silo.Config{
				Grains: kinds, Listen: addr, Join: strings.Join(addrs, ","), Secret: "the secret of this cluster alone", DataDir: t.TempDir(), Logger: quiet,
			})
			assert.NoError(t, err)
		})
	}

	started.Wait()
	for _, s := range silos {
		require.NotNil(t, s)
		t.Cleanup(func() { _ = s.Stop(ctx) }) // That has ended: nobody waits for grains to move.
	}

	client := must(cluster.Connect(ctx, cluster.Config{Silos: addrs[0], Logger: quiet}))
	defer client.Close()

	require.Eventually(t, func() bool { return len(client.View().Living()) == 3 && client.View().Settled() }, patience, tick)

	l := must(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()

	var dialled atomic.Bool
	go func() {
		if c, err := l.Accept(); err == nil {
			dialled.Store(true)
			_ = c.Close()
		}
	}()

	var madeUp EarRef
	madeUp.Node, madeUp.Run, madeUp.Number = l.Addr().String(), 1, 1

	// The client calls no grain, so some of the silos have never heard from it.
	const bells = 20
	ofClient, toClient := observe(t, client)
	ofSilo, toSilo := observe(t, silos[2])
	for i := range bells {
		for _, ref := range []EarRef{madeUp, toClient, toSilo} {
			require.NoError(t, GetBell(silos[0], fmt.Sprint(i)).Ring(ctx, ref))
		}
	}

	require.Eventually(t, func() bool { return ofClient.heard.Load() == bells && ofSilo.heard.Load() == bells }, patience, tick)
	assert.False(t, dialled.Load(), "the address that is no node's")
}
