package dataflow_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// highWater records the values that jobs read from inputs that only grow, and counts those that are lower than an earlier one.
type highWater struct {
	mu      sync.Mutex
	highest map[string]int
	falls   int
}

func (h *highWater) note(job string, value int) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.highest == nil {
		h.highest = map[string]int{}
	}
	if value < h.highest[job] {
		h.falls++
	}
	h.highest[job] = max(h.highest[job], value)
}

// await waits until so many jobs have read a value.
func (h *highWater) await(t *testing.T, jobs, value int) {
	t.Helper()

	require.Eventually(t, func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()

		reached := 0
		for _, highest := range h.highest {
			if highest == value {
				reached++
			}
		}

		return reached == jobs
	}, 20*time.Second, 50*time.Millisecond)
}

func (h *highWater) requireNoFall(t *testing.T) {
	t.Helper()

	h.mu.Lock()
	defer h.mu.Unlock()

	require.Zero(t, h.falls, "runs that have read an older input than an earlier run")
}

// inParallel calls write for all keys at once.
func inParallel(t *testing.T, keys []string, write func(key string) error) {
	var writers sync.WaitGroup
	for _, key := range keys {
		writers.Go(func() { assert.NoError(t, write(key)) })
	}
	writers.Wait()
}

var (
	readers  = variable.By[string](variable.Set[string]("readers"))
	invoices = variable.By[string](variable.Set[string]("invoices"))
	drafts   = variable.By[string](variable.Set[string]("drafts"))
	invoiced = flow.Map("invoiced", flow.Each(invoices), func(e flow.Entry[string, string]) string { return e.Key })
)

func invoiceKinds(more ...grains.Kind) []grains.Kind {
	return append(more,
		variable.SetKindBy(readers, textCodec), variable.SetKindBy(invoices, textCodec), variable.SetKindBy(drafts, textCodec),
		wire.NewNode(invoiced, textCodec, 1),
	)
}

// A silo misses writes, and gets jobs back before its replicas and its views have caught up.
func TestAProcessNeverReadsAnOlderInput(t *testing.T) {
	t.Parallel()

	keys := numbered("k", 24)
	viewLen := func(ctx context.Context, turn *dataflow.Turn) (int, error) {
		return dataflow.On(turn, invoiced).Len(ctx)
	}
	inputs := map[string]struct {
		read  func(ctx context.Context, turn *dataflow.Turn, key string) (int, error)
		final int
	}{
		"own key": {func(ctx context.Context, turn *dataflow.Turn, key string) (int, error) {
			return invoices.At(turn, key).Len(ctx)
		}, 1},
		"other key": {func(ctx context.Context, turn *dataflow.Turn, _ string) (int, error) {
			return invoices.At(turn, keys[0]).Len(ctx)
		}, 1},
		"emptied keys": {func(ctx context.Context, turn *dataflow.Turn, _ string) (int, error) {
			emptied := len(keys)
			for _, err := range drafts.Keys(ctx, turn) {
				if err != nil {
					return 0, err
				}
				emptied--
			}

			return emptied, nil
		}, len(keys)},
		"view": {func(ctx context.Context, turn *dataflow.Turn, _ string) (int, error) {
			return viewLen(ctx, turn)
		}, len(keys)},
		"shared value": {func(ctx context.Context, turn *dataflow.Turn, _ string) (int, error) {
			return dataflow.Shared(ctx, turn, "invoiced", viewLen)
		}, len(keys)},
	}

	absences := map[string]struct{ begin, end func(c *graintest.Cluster) }{
		"restart": {
			begin: func(c *graintest.Cluster) { c.Kill(2) },
			end: func(c *graintest.Cluster) {
				slowDown(c, 2)
				c.Restart(2)
			},
		},
		"partition": {
			begin: func(c *graintest.Cluster) { c.Partition(2) },
			end: func(c *graintest.Cluster) {
				c.Heal()
				slowDown(c, 2)
			},
		},
	}

	for inputName, input := range inputs {
		for absenceName, absence := range absences {
			t.Run(inputName+" after a "+absenceName, func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					var seen highWater
					output := variable.By[string](variable.Register[string]("output"))
					process := dataflow.ForEach("reader", readers, func(ctx context.Context, turn *dataflow.Turn, key string) error {
						value, err := input.read(ctx, turn, key)
						if err == nil {
							err = output.At(turn, key).Set(ctx, fmt.Sprint(value))
						}
						if err == nil {
							seen.note(key, value)
						}

						return err
					})

					c := graintest.Start(t, 3, invoiceKinds(process.Kind(), variable.RegisterKindBy(output, textCodec)))
					here := c.Silo(0)
					everywhere := variable.WithLevel(t.Context(), variable.All)
					inParallel(t, keys, func(key string) error { return drafts.At(here, key).Add(everywhere, "draft") })
					inParallel(t, keys, func(key string) error { return readers.At(here, key).Add(everywhere, "reader") })
					seen.await(t, len(keys), 0)

					absence.begin(c)
					time.Sleep(8 * time.Second)
					inParallel(t, keys, func(key string) error {
						majority := variable.WithLevel(t.Context(), variable.Majority)
						return errors.Join(drafts.At(here, key).Remove(majority, "draft"), invoices.At(here, key).Add(majority, "paid"))
					})
					seen.await(t, len(keys), input.final)

					absence.end(c)
					time.Sleep(15 * time.Second)
					seen.requireNoFall(t)

					// The jobs that have returned run too.
					require.True(t, slices.ContainsFunc(keys, func(key string) bool { return holder(c, "reader", key) == 2 }))
					seen.mu.Lock()
					clear(seen.highest)
					seen.mu.Unlock()
					inParallel(t, keys, func(key string) error { return readers.At(here, key).Add(everywhere, "again") })
					seen.await(t, len(keys), input.final)
				})
			})
		}
	}
}

// With many keys, the returning silo catches up with whole families.
func TestManyKeysNeverReadAnOlderInput(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var seen highWater
		process := dataflow.ForEach("reader", readers, func(ctx context.Context, turn *dataflow.Turn, key string) error {
			n, err := invoices.At(turn, key).Len(ctx)
			if err == nil {
				seen.note(key, n)
			}

			return err
		})

		c := graintest.Start(t, 3, invoiceKinds(process.Kind()))
		keys := numbered("k", 900)
		addAll := func(to variable.Family[string, *variable.SetHandle[string]], level variable.Level, element string) {
			for some := range slices.Chunk(keys, 100) {
				inParallel(t, some, func(key string) error {
					return to.At(c.Silo(0), key).Add(variable.WithLevel(t.Context(), level), element)
				})
			}
		}

		addAll(readers, variable.All, "reader")
		seen.await(t, len(keys), 0)
		c.Partition(2)
		time.Sleep(8 * time.Second)
		addAll(invoices, variable.Majority, "first")
		seen.await(t, len(keys), 1)

		c.Heal()
		slowDown(c, 2)
		time.Sleep(15 * time.Second)
		c.Heal()
		addAll(invoices, variable.Majority, "second")
		seen.await(t, len(keys), 2)
		seen.requireNoFall(t)
	})
}

// Grains share their slots with processes, and must not wait for a run that has nothing to finish.
func TestARunThatWaitsToCatchUpDoesNotDelayAMove(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var waited atomic.Int64
		process := dataflow.ForEach("reader", readers, func(ctx context.Context, turn *dataflow.Turn, key string) error {
			began := time.Now()
			var err error
			for i := 0; i < 20 && err == nil; i++ { // Each variable takes a slow round trip.
				_, err = invoices.At(turn, fmt.Sprint(key, "-", i)).Len(ctx)
			}
			if errors.Is(ctx.Err(), context.Canceled) {
				waited.Store(max(waited.Load(), int64(time.Since(began))))
			}

			return err
		})

		c := graintest.Start(t, 3, invoiceKinds(process.Kind()))
		time.Sleep(2 * time.Second)
		slowDown(c, 0)
		inParallel(t, numbered("k", 30), func(key string) error { return readers.At(c.Silo(0), key).Add(t.Context(), "reader") })
		time.Sleep(10 * time.Millisecond)
		require.NoError(t, c.Stop(t.Context(), 0))

		require.Positive(t, waited.Load(), "some run was cancelled")
		require.Less(t, time.Duration(waited.Load()), 2*time.Second, "it was not given the two seconds of other runs")
	})
}

// The process adds what is missing, so it would add twice if it missed its own write. The silo that has made the write leaves
// while that is still on its way to the others.
func TestAProcessSeesItsWritesAfterAGracefulStop(t *testing.T) {
	t.Parallel()

	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				var seen highWater
				made := variable.By[string](variable.Counter("made"))
				process := dataflow.ForEach("make", readers, func(ctx context.Context, turn *dataflow.Turn, key string) error {
					if _, err := readers.At(turn, key).Len(ctx); err != nil {
						return err
					}

					n, err := made.At(turn, key).Value(ctx)
					if err != nil {
						return err
					}

					seen.note(key, int(n))
					if n > 0 {
						return nil
					}

					return made.At(turn, key).Add(ctx, 1)
				})

				c := graintest.StartWith(t, graintest.Config{
					Silos: 3, Lag: 500 * time.Millisecond, Seed: seed, Grains: invoiceKinds(process.Kind(), variable.CounterKindBy(made)),
				})
				keys := numbered("k", 30)
				inParallel(t, keys, func(key string) error { return readers.At(c.Silo(2), key).Add(t.Context(), "reader") })
				time.Sleep(time.Duration(seed) * 200 * time.Millisecond)
				require.NoError(t, c.Stop(t.Context(), 0))
				time.Sleep(20 * time.Second)

				seen.await(t, len(keys), 1)
				seen.requireNoFall(t)
			})
		})
	}
}

// slowDown delays the messages that a silo gets from the two others.
func slowDown(c *graintest.Cluster, silo int) {
	c.Delay((silo+1)%3, silo, 300*time.Millisecond)
	c.Delay((silo+2)%3, silo, 300*time.Millisecond)
}

// The writes of a silo are held up until its jobs have run elsewhere, on newer inputs.
func TestLateWritesOfAProcessDoNotCount(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var (
			source = variable.By[string](variable.Register[string]("source", variable.Everywhere))
			mirror = variable.By[string](variable.Register[string]("mirror"))
		)
		process := dataflow.ForEach("mirror-source", source, func(ctx context.Context, turn *dataflow.Turn, key string) error {
			value, _, err := source.At(turn, key).Value(ctx)
			if err != nil {
				return err
			}

			time.Sleep(10 * time.Millisecond)

			return mirror.At(turn, key).Set(ctx, value)
		})

		c := graintest.Start(t, 5, []grains.Kind{variable.RegisterKindBy(source, textCodec), variable.RegisterKindBy(mirror, textCodec), process.Kind()})
		keys := numbered("k", 100)
		setAll := func(value string) {
			inParallel(t, keys, func(key string) error { return source.At(c.Silo(1), key).Set(t.Context(), value) })
		}

		setAll("first")
		time.Sleep(5 * time.Second)
		setAll("second")
		time.Sleep(5 * time.Millisecond)
		c.Pause(0)
		time.Sleep(6 * time.Second)
		setAll("third")
		time.Sleep(2 * time.Second)
		c.Resume(0)
		time.Sleep(300 * time.Millisecond)
		c.Kill(0)
		time.Sleep(20 * time.Second)

		for _, key := range keys {
			value, _, err := mirror.At(c.Silo(1), key).Value(variable.WithLevel(t.Context(), variable.Majority))
			require.NoError(t, err)
			require.Equal(t, "third", value, key)
		}
	})
}

func TestBindNeverWritesAnOlderView(t *testing.T) {
	t.Parallel()

	for away := range 3 {
		t.Run(fmt.Sprint("silo ", away), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				kinds := invoiceKinds()
				var bound []variable.Var[*variable.SetHandle[string]]
				for _, name := range numbered("bound", 8) {
					set := variable.Set[string](name)
					bound = append(bound, set)
					kinds = append(kinds, variable.SetKind(set, textCodec), dataflow.Bind("bind-"+name, invoiced, set).Kind())
				}

				c := graintest.Start(t, 3, kinds)
				here := c.Silo((away + 1) % 3)
				var removed atomic.Int64
				for _, set := range bound {
					go func() {
						for change := range set.On(here).Watch(t.Context(), nil) {
							removed.Add(int64(len(change.Removed)))
						}
					}()
				}
				becomes(t, dataflow.On(c.Silo(away), invoiced).All)

				c.Partition(away)
				time.Sleep(6 * time.Second)
				keys := numbered("k", 10)
				inParallel(t, keys, func(key string) error {
					return invoices.At(here, key).Add(variable.WithLevel(t.Context(), variable.Majority), "paid")
				})
				time.Sleep(5 * time.Second)
				c.Heal()
				slowDown(c, away)
				time.Sleep(20 * time.Second)
				require.Zero(t, removed.Load())

				require.NoError(t, invoices.At(here, "last").Add(t.Context(), "paid"))
				for _, set := range bound {
					becomes(t, set.On(here).All, append(keys, "last")...)
				}
			})
		})
	}
}

// A link between two silos stays broken. That must not stop the processes of new keys.
func TestProcessesOutliveABrokenLink(t *testing.T) {
	t.Parallel()

	for _, replicas := range []int{2, 3} {
		t.Run(fmt.Sprint(replicas, " replicas"), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				var seen highWater
				input := variable.By[string](variable.Set[string]("input", variable.Replicas(replicas)))
				keysOfInput := flow.Map("keys", flow.Each(input), func(e flow.Entry[string, string]) string { return e.Key })
				process := dataflow.ForEach("reader", readers, func(ctx context.Context, turn *dataflow.Turn, key string) error {
					if _, err := dataflow.On(turn, keysOfInput).Len(ctx); err != nil {
						return err
					}

					n, err := input.At(turn, key).Len(ctx)
					if err == nil {
						seen.note(key, n)
					}

					return err
				})

				c := graintest.Start(t, 3, invoiceKinds(process.Kind(), variable.SetKindBy(input, textCodec), wire.NewNode(keysOfInput, textCodec, 1)))
				// A silo that is no replica may have to read across that link, like any other reader.
				keys := slices.DeleteFunc(numbered("k", 30), func(key string) bool {
					owner, _ := c.View().Owner(wire.NewID("reader", key))
					return !c.View().IsReplica(wire.NewID("input", key), replicas, owner.ID)
				})
				inParallel(t, keys, func(key string) error {
					return input.At(c, key).Add(variable.WithLevel(t.Context(), variable.All), "x")
				})
				inParallel(t, numbered("old", 30), func(key string) error { return readers.At(c, key).Add(t.Context(), "reader") })
				seen.await(t, 30, 0)
				time.Sleep(time.Minute)

				c.Drop(1, 2)
				c.Drop(2, 1)
				inParallel(t, keys, func(key string) error { return readers.At(c.Silo(0), key).Add(t.Context(), "reader") })
				seen.await(t, len(keys), 1)
			})
		})
	}
}

// A silo returns, and takes over writes from replicas whose messages reach it late. The process reads nothing of its output.
// A removal affects only the additions that its replica has seen.
func TestAProcessReplacesItsWritesAtAnotherReplica(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var (
			source = variable.By[string](variable.Register[string]("source", variable.Everywhere))
			mirror = variable.By[string](variable.Set[string]("mirror"))
			added  sync.Map // by key, the element of the last run
		)
		process := dataflow.ForEach("mirror-source", source, func(ctx context.Context, turn *dataflow.Turn, key string) error {
			value, _, err := source.At(turn, key).Value(ctx)
			if err != nil {
				return err
			}

			previous, _ := added.LoadOrStore(key, value)
			if previous != value {
				err = mirror.At(turn, key).Remove(ctx, previous.(string))
			}
			if err != nil {
				return err
			}

			added.Store(key, value)

			return mirror.At(turn, key).Add(ctx, value)
		})

		c := graintest.Start(t, 5, []grains.Kind{variable.RegisterKindBy(source, textCodec), variable.SetKindBy(mirror, textCodec), process.Kind()})
		keys := numbered("k", 50)
		writer := c.Silo(4)

		require.NoError(t, c.Stop(t.Context(), 0))
		c.Delay(1, 0, 300*time.Millisecond)
		c.Delay(2, 0, 300*time.Millisecond)

		var writing sync.WaitGroup
		for _, key := range keys {
			writing.Go(func() {
				for round := range 60 {
					assert.NoError(t, source.At(writer, key).Set(t.Context(), fmt.Sprint(round)))
					time.Sleep(100 * time.Millisecond)
				}

				assert.NoError(t, source.At(writer, key).Set(t.Context(), "last"))
			})
		}
		c.Restart(0)
		writing.Wait()
		c.Heal()
		time.Sleep(20 * time.Second)

		for _, key := range keys {
			values, err := mirror.At(writer, key).All(variable.WithLevel(t.Context(), variable.All))
			require.NoError(t, err)
			require.Equal(t, []string{"last"}, slices.Collect(values), key)
		}
	})
}

// These writes read their variable, and always change it.
func TestAProcessDoesNotRunAgainForItsOwnWrites(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var (
			source      = variable.Register[string]("source")
			mirror      = variable.MVRegister[string]("mirror")
			enableWins  = variable.EWFlag("enable-wins")
			disableWins = variable.DWFlag("disable-wins")
			runs        atomic.Int32
		)
		process := dataflow.Process("mirror-source", func(ctx context.Context, turn *dataflow.Turn) error {
			value, set, err := source.On(turn).Value(ctx)
			if err != nil || !set {
				return err
			}

			runs.Add(1)
			time.Sleep(100 * time.Millisecond)

			return errors.Join(
				mirror.On(turn).Set(ctx, value), enableWins.On(turn).Enable(ctx), disableWins.On(turn).Disable(ctx), disableWins.On(turn).Enable(ctx),
			)
		})

		c := graintest.Start(t, 3, []grains.Kind{
			variable.RegisterKind(source, textCodec), variable.MVRegisterKind(mirror, textCodec),
			variable.EWFlagKind(enableWins), variable.DWFlagKind(disableWins), process.Kind(),
		})
		require.NoError(t, source.On(c).Set(t.Context(), "value"))
		time.Sleep(5 * time.Second)

		values, err := mirror.On(c).Values(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{"value"}, values)
		require.LessOrEqual(t, runs.Load(), int32(2))
	})
}
