package core

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// powered is a cluster whose silos lose their power at the same moment.
type powered struct {
	t     *testing.T
	kinds []grains.Kind
	net   *silo.Network
	disk  *silo.Disk
	addrs []string
	silos []*silo.Silo
}

func (p *powered) start(ctx context.Context) {
	p.t.Helper()
	c := rig.New(silo.Config{Grains: p.kinds, Network: p.net, Disk: p.disk, DataDir: "."}, p.addrs...)
	p.silos = c.Silos
	require.NoError(p.t, c.Start(ctx))
}

func (p *powered) stop() {
	over, cancel := context.WithCancel(context.Background())
	cancel()
	var stops sync.WaitGroup
	for _, s := range p.silos {
		if s != nil {
			stops.Go(func() { _ = s.Stop(over) })
		}
	}

	stops.Wait()
}

// All silos lose their power at once, under load, again and again. What was acknowledged is there.
func TestPowerCut(t *testing.T) {
	t.Parallel()

	ctx := within(t, 120*time.Second)
	p := &powered{t: t, kinds: bank.Grains(), net: silo.NewNetwork(), disk: silo.NewDisk(), addrs: []string{"a:100", "b:100", "c:100"}}
	p.start(ctx)
	defer func() { p.stop() }()

	const callers = 6
	var deposits, tried, notes [callers]int
	id := func(n int) bank.AccountID { return bank.AccountID(fmt.Sprint("power-", n)) }
	for round, unsynced := range []int{0, 50, 10} {
		var done atomic.Int64
		loading, end := context.WithCancel(ctx)
		var load sync.WaitGroup
		for n := range callers {
			load.Go(func() {
				at := p.silos[n%len(p.silos)]
				for loading.Err() == nil {
					tried[n]++
					if _, err := bank.GetAccount(at, id(n)).Deposit(loading, 1); err == nil {
						deposits[n]++
						done.Add(1)
					}

					if err := bank.Journal.At(at, id(n)).Add(loading, fmt.Sprint(notes[n])); err == nil {
						notes[n]++
					}
				}
			})
		}

		require.Eventually(t, func() bool { return done.Load() > 200 }, 60*time.Second, time.Millisecond)
		after := p.disk.CutPower(unsynced, uint64(round))

		select { // whoever leads has to write
		case err := <-p.silos[0].Failed():
			require.ErrorContains(t, err, "no power")
		case err := <-p.silos[1].Failed():
			require.ErrorContains(t, err, "no power")
		case err := <-p.silos[2].Failed():
			require.ErrorContains(t, err, "no power")
		case <-ctx.Done():
			require.Fail(t, "no silo says that its disk has failed")
		}

		for _, addr := range p.addrs {
			p.net.Kill(addr)
		}

		end()
		load.Wait()
		p.stop()
		p.disk = after
		p.start(ctx)

		for n := range callers {
			balance, err := bank.GetAccount(p.silos[0], id(n)).Balance(ctx)
			require.NoError(t, err)
			require.GreaterOrEqual(t, balance, int64(deposits[n]), "round %d: acknowledged and lost", round)
			require.LessOrEqual(t, balance, int64(tried[n]))

			// Each write was on the disk of one silo at least, which brings it to the others.
			for _, s := range p.silos {
				require.EventuallyWithT(t, func(t *assert.CollectT) {
					all, err := bank.Journal.At(s, id(n)).All(ctx)
					require.NoError(t, err)
					kept := map[string]bool{}
					for note := range all {
						kept[note] = true
					}

					for i := range notes[n] {
						require.True(t, kept[fmt.Sprint(i)], "round %d: note %d of %d is lost", round, i, notes[n])
					}
				}, 30*time.Second, 10*time.Millisecond)
			}
		}
	}
}

// One wrong byte anywhere in a silo's files, and it has all that it had, or says by type that it is damaged.
func TestAnyByteIsWrong(t *testing.T) {
	t.Parallel()

	ctx := within(t, 240*time.Second)
	p := &powered{t: t, kinds: bank.Grains(), net: silo.NewNetwork(), disk: silo.NewDisk(), addrs: []string{"a:100"}}
	for round := range 2 { // the first round's variables are in a table then
		p.start(ctx)
		for i := range 15 {
			_, err := bank.GetAccount(p.silos[0], "alice").Deposit(ctx, 1)
			require.NoError(t, err)
			require.NoError(t, bank.Journal.At(p.silos[0], "alice").Add(ctx, fmt.Sprint(15*round+i)))
		}

		stopping, cancel := context.WithTimeout(ctx, 20*time.Second)
		require.NoError(t, p.silos[0].Stop(stopping))
		cancel()
	}

	var refused, served atomic.Int64
	t.Run("seeds", func(t *testing.T) {
		for seed := range uint64(24) {
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel() // a silo waits until the lease of its run before is over

				ctx := within(t, 120*time.Second)  // the wait for a turn does not count
				disk := p.disk.CutPower(100, seed) // a copy of all that is there
				what, err := disk.Damage("silo-0", seed)
				require.NoError(t, err)
				starting, cancel := context.WithTimeout(ctx, 60*time.Second)
				defer cancel()

				s, err := silo.Start(starting, silo.Config{
					Grains: bank.Grains(), Network: silo.NewNetwork(), Advertise: "a:100", Disk: disk, DataDir: "silo-0", Logger: slog.New(slog.DiscardHandler),
				})
				if err != nil {
					require.True(t, errors.As(err, new(*consensus.Damaged)) || errors.As(err, new(*variablehost.StoreError)), "%s: %v", what, err)
					refused.Add(1)
					return
				}

				over, end := context.WithCancel(ctx)
				end()
				defer func() { _ = s.Stop(over) }()

				balance, err := bank.GetAccount(s, "alice").Balance(ctx)
				require.NoError(t, err, what)
				require.EqualValues(t, 30, balance, what)

				notes, err := bank.Journal.At(s, "alice").All(ctx)
				require.NoError(t, err, what)
				n := 0
				for range notes {
					n++
				}

				require.Equal(t, 30, n, what)
				served.Add(1)
			})
		}
	})

	t.Logf("%d refused, %d served", refused.Load(), served.Load())
	require.NotZero(t, refused.Load())
	require.NotZero(t, served.Load())
}
