package scaledown

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

const (
	// stopTime is what silo.Serve allows after SIGTERM.
	stopTime = 15 * time.Second
	forget   = 40 * time.Second
)

// site is a cluster in simulated time. Its first three silos have bootstrapped it.
type site struct {
	*rig.Cluster
	t        *testing.T
	operator *cluster.Operator
}

func simulate(t *testing.T, silos int, test func(*testing.T, *site)) {
	simulateWithLedgers(t, silos, 0, test)
}

func simulateWithLedgers(t *testing.T, silos, ledgers int, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		addrs := rig.Addrs(silos, "silo-%d:7000")
		s := &site{t: t, Cluster: rig.New(silo.Config{Grains: kinds(), Join: strings.Join(addrs[:3], ","), Forget: forget, Ledgers: ledgers}, addrs...)}
		t.Cleanup(func() {
			s.Kill()
			time.Sleep(2 * time.Minute) // for the messages that are delayed
		})

		require.NoError(t, s.Start(t.Context(), 0, 1, 2))
		for i := 3; i < silos; i++ {
			require.NoError(t, s.Start(t.Context(), i))
		}
		time.Sleep(5 * time.Second)

		var err error
		config := cluster.Config{Silos: strings.Join(addrs, ","), Listen: "operator:1", Network: s.Network.Messages, Logger: rig.Quiet}
		s.operator, err = cluster.Operate(t.Context(), config, "")
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, s.operator.Close()) })

		test(t, s)
	})
}

func (s *site) addr(i int) string { return s.Configs[i].Advertise }

// terminate stops silos at once, as SIGTERM does.
func (s *site) terminate(silos ...int) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), stopTime)
	defer cancel()

	return s.Stop(ctx, silos...)
}

// drain drains silos at once, and then stops them.
func (s *site) drain(silos ...int) error {
	return child.Together(len(silos), func(n int) error {
		if err := s.operator.Drain(s.t.Context(), s.addr(silos[n]), nil); err != nil {
			return err
		}

		<-s.Silos[silos[n]].Failed()

		return s.terminate(silos[n])
	})
}

// slowTransfers delays the transfers of variables that a silo sends.
func (s *site) slowTransfers(i int, delay time.Duration) {
	s.Network.Messages.Tamper(func(from, _ string, service actor.Service) (bool, time.Duration) {
		if from == s.addr(i) && service == link.ServiceRepairs {
			return false, delay
		}

		return false, 0
	})
}

func (s *site) status() *cluster.Report {
	report, err := s.operator.Inspect(s.t.Context(), cluster.Inspection{})
	require.NoError(s.t, err)

	return report
}

// reportOf returns what the status says of a silo. A silo that it does not list is in no log.
func (s *site) reportOf(i int) cluster.SiloReport {
	for _, report := range s.status().Silos {
		if report.Addr == s.addr(i) {
			return report
		}
	}

	return cluster.SiloReport{Log: cluster.LogNone}
}

// hasStore reports whether the store of a silo still belongs to the cluster.
func (s *site) hasStore(i int) bool { return s.reportOf(i).Log != cluster.LogNone }

func TestEightSilosBecomeThreeUnderLoad(t *testing.T) {
	const n = 1500

	ways := map[string]func(*site, ...int) error{"SIGTERM": (*site).terminate, "drain": (*site).drain}
	for name, leave := range ways {
		for _, leaving := range [][]int{{3, 4, 5, 6, 7}, {1, 2, 3, 4, 5}} {
			t.Run(fmt.Sprint(name, leaving), func(t *testing.T) {
				simulate(t, 8, func(t *testing.T, s *site) {
					stays, all := s.Silos[0], variable.WithLevel(t.Context(), variable.All)
					fill(all, t, stays, carts, n)
					fill(all, t, stays, banned, n)

					// At this distance, one request for each variable would take longer than a stop may.
					s.Network.Delay(func(string, string) time.Duration { return 20 * time.Millisecond })
					load := startLoad(t, stays, n)
					require.NoError(t, leave(s, leaving...))
					time.Sleep(2 * time.Second)
					load.stop()

					s.Network.Delay(func(string, string) time.Duration { return 0 })
					time.Sleep(forget + 20*time.Second)
					requireFilled(t, stays, carts, n)
					requireFilled(t, stays, banned, n)
					load.requireAcknowledged(t, stays)
					require.Empty(t, s.status().Problems)
					require.False(t, s.hasStore(leaving[0]))
				})
			})
		}
	}
}

// untilExecuted repeats a call while it is refused. A silo that has left remains a replica until it has lost its vote.
func untilExecuted(call func() error) error {
	for deadline := time.Now().Add(2 * forget); ; time.Sleep(50 * time.Millisecond) {
		if err := call(); !errors.Is(err, grains.ErrNotExecuted) || time.Now().After(deadline) {
			return err
		}
	}
}

// A removal observes the replica that it reaches. At one that lacked the element, it would have no effect.
func TestReadsAndRemovalsAreRightWhileSilosStop(t *testing.T) {
	const n = 200

	for _, leaving := range [][]int{{3}, {3, 4, 5}} {
		t.Run(fmt.Sprint(leaving), func(t *testing.T) {
			simulate(t, 6, func(t *testing.T, s *site) {
				stays := s.Silos[0]
				fill(t.Context(), t, stays, banned, n)
				s.Network.Delay(func(from, _ string) time.Duration {
					if from == s.addr(3) {
						return 15 * time.Millisecond
					}

					return time.Millisecond
				})

				var users sync.WaitGroup
				for key := range int64(n) {
					users.Go(func() {
						for range key {
							assert.NoError(t, untilExecuted(func() error { return checkHas(t.Context(), stays, banned, key, "first") }))
							time.Sleep(10 * time.Millisecond)
						}
						assert.NoError(t, untilExecuted(func() error { return banned.At(stays, key).Remove(t.Context(), "first") }))
					})
				}
				require.NoError(t, s.terminate(leaving...))
				users.Wait()

				time.Sleep(2 * forget)
				for key := range int64(n) {
					has, err := banned.At(stays, key).Contains(t.Context(), "first")
					require.NoError(t, err)
					require.False(t, has, "key %d", key)
				}
			})
		})
	}
}

// A silo of four needs more than stopTime to hand over its share of slowKeys variables, if each request takes slowDelay.
const slowKeys, slowDelay = 16_000, 2900 * time.Millisecond

func TestADrainContinuesWhileItMakesProgress(t *testing.T) {
	simulate(t, 4, func(t *testing.T, s *site) {
		const n = slowKeys
		fill(t.Context(), t, s.Silos[0], banned, n)
		s.slowTransfers(3, slowDelay)

		began := time.Now()
		require.NoError(t, s.drain(3))
		require.Greater(t, time.Since(began), stopTime)

		requireFilled(t, s.Silos[0], banned, n)
	})
}

// strand stops silo 3, which runs out of time, and requires that the cluster keeps its store and says so.
func (s *site) strand(n int) {
	t := s.t
	fill(t.Context(), t, s.Silos[0], banned, n)
	s.slowTransfers(3, time.Minute)

	began := time.Now()
	err := s.terminate(3)
	require.ErrorIs(t, err, silo.ErrNotHandedOver)
	require.ErrorContains(t, err, "siloctl drain "+s.addr(3))
	require.LessOrEqual(t, time.Since(began), stopTime)
	s.Network.Messages.Tamper(nil)

	time.Sleep(3 * forget)
	require.True(t, s.hasStore(3))

	status := s.status()
	require.Regexp(t, "silo-3:7000 is dead", status.Problems)
	require.Regexp(t, "silo-3:7000 has stopped without handing its variables over.*siloctl drain.*siloctl remove", status.Warnings)
	require.ErrorIs(t, s.operator.Drain(t.Context(), s.addr(3), nil), cluster.ErrNotHandedOver, "a script must not go on to remove it")
}

func TestSoleCopiesAreKeptUntilTheirSiloIsDrained(t *testing.T) {
	simulate(t, 4, func(t *testing.T, s *site) {
		const n = 100
		s.strand(n)

		require.NoError(t, s.Start(t.Context(), 3))
		require.NoError(t, s.drain(3))

		time.Sleep(2 * forget)
		require.False(t, s.hasStore(3))
		require.Empty(t, s.status().Problems)
		requireFilled(t, s.Silos[0], banned, n)
	})
}

func TestAnOperatorCanGiveUpSoleCopies(t *testing.T) {
	simulate(t, 4, func(t *testing.T, s *site) {
		s.strand(100)

		require.NoError(t, s.operator.Remove(t.Context(), s.addr(3), false, nil))
		time.Sleep(10 * time.Second)
		require.False(t, s.hasStore(3))
		require.Empty(t, s.status().Problems)
	})
}

// SIGTERM comes while a drain is still copying. The silo keeps serving its variables until the copy is complete.
func TestAStopContinuesADrain(t *testing.T) {
	simulate(t, 4, func(t *testing.T, s *site) {
		const n = 100
		fill(t.Context(), t, s.Silos[0], banned, n)
		s.slowTransfers(3, 2*time.Second)

		var operators sync.WaitGroup
		operators.Go(func() { assert.NoError(t, s.operator.Drain(t.Context(), s.addr(3), nil)) })
		time.Sleep(time.Second)
		operators.Go(func() { assert.NoError(t, s.terminate(3)) })
		defer operators.Wait()

		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		requireFilled(t, s.Silos[0], banned, n)
		require.Less(t, time.Since(began), time.Second)

		operators.Wait()
		time.Sleep(5 * time.Second)
		requireFilled(t, s.Silos[0], banned, n)
	})
}

// After a power cut, one silo is admitted before the others, and gets SIGTERM at once. That is not a whole cluster that stops.
func TestASiloThatStopsWhileTheOthersStartLosesNothing(t *testing.T) {
	simulate(t, 3, func(t *testing.T, s *site) {
		const n = 100
		fill(t.Context(), t, s.Silos[0], banned, n)
		s.Kill()

		// Requests to join are lost, so only the leader of the membership log is admitted.
		s.Network.Messages.Tamper(func(_, _ string, service actor.Service) (bool, time.Duration) { return service == link.ServiceAsk, 0 })
		admitted := make(chan int, len(s.Silos))
		for i := range s.Silos {
			go func() {
				assert.NoError(t, s.Start(t.Context(), i))
				admitted <- i
			}()
		}
		first := <-admitted
		time.Sleep(10 * time.Second)

		time.AfterFunc(100*time.Millisecond, func() { s.Network.Messages.Tamper(nil) })
		require.NoError(t, s.terminate(first))
		<-admitted
		stays := s.Silos[<-admitted]

		time.Sleep(2 * forget)
		requireFilled(t, stays, banned, n)
	})
}

// The signals of a whole cluster never arrive at the same moment. A script may also wait for each silo before it stops the next.
func TestAWholeClusterStopsSoonAndWithoutAnError(t *testing.T) {
	const n = 100

	for _, silos := range []int{3, 5} {
		for _, gap := range []time.Duration{0, 30 * time.Millisecond, 200 * time.Millisecond, 5 * time.Second} {
			t.Run(fmt.Sprint(silos, " silos, ", gap, " apart"), func(t *testing.T) {
				simulate(t, silos, func(t *testing.T, s *site) {
					fill(t.Context(), t, s.Silos[0], banned, n)
					s.Network.Delay(func(string, string) time.Duration { return time.Millisecond })

					require.NoError(t, child.Together(silos, func(i int) error {
						time.Sleep(time.Duration(i) * gap)
						began := time.Now()
						err := s.terminate(i)
						assert.Less(t, time.Since(began), 3*time.Second, "silo %d", i)

						return err
					}))

					require.NoError(t, s.Start(t.Context()))
					time.Sleep(5 * time.Second)
					requireFilled(t, s.Silos[0], banned, n)
				})
			})
		}
	}
}
