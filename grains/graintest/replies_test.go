package graintest

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
	"github.com/martinelli-go/martinelli/txn"
)

// depositing is the example of docs/testing.md, with a deposit that retries.
func depositing(faults Fault, deposit func(ctx context.Context, to purse.Purse, cents int64) error) exploration {
	var given, spent int64

	return exploration{
		config: Config{Silos: 3, Grains: purse.Grains()},
		faults: faults,
		program: func(ctx context.Context, c *Cluster, r *rand.Rand) {
			given = 0
			spent = 0
			alice := purse.GetPurse(c, 1)

			for range 50 {
				cents := 1 + r.Int64N(100)
				given += cents
				if deposit(ctx, alice, cents) == nil && alice.Change(ctx, -cents) == nil {
					spent += cents
				}
				time.Sleep(100 * time.Millisecond)
			}
		},
		invariant: func(ctx context.Context, c *Cluster) error {
			if purse.GetPurse(c, 1).Change(ctx, spent-given-1) == nil {
				return errors.New("alice has spent more than she was given")
			}

			return nil
		},
	}
}

func TestABlindRetryFailsWithinTenSeeds(t *testing.T) {
	t.Parallel()

	blind := func(ctx context.Context, to purse.Purse, cents int64) error {
		err := to.Change(ctx, cents)
		for errors.Is(err, grains.ErrUnknown) && ctx.Err() == nil {
			time.Sleep(10 * time.Millisecond)
			err = to.Change(ctx, cents)
		}

		return err
	}

	found := depositing(AllFaults|Shutdowns|LostReplies, blind).search(t, seeds(10))
	require.NotNil(t, found)
	require.ErrorContains(t, found.err, "more than she was given")
	require.Contains(t, strings.Join(found.history, "\n"), "replies to the client are lost")
	require.Contains(t, found.text(t), "it must use txn.Retry")
	t.Log("seed", found.seed)
}

func TestASafeRetrySurvivesLostRepliesAndShutdowns(t *testing.T) {
	t.Parallel()

	retries := 0
	safe := func(ctx context.Context, to purse.Purse, cents int64) error {
		err := to.Change(ctx, cents)
		for id, unknown := txn.IDOf(err); unknown && ctx.Err() == nil; id, unknown = txn.IDOf(err) {
			retries++
			time.Sleep(10 * time.Millisecond)
			err = to.Change(txn.Retry(ctx, id), cents)
		}

		return err
	}

	require.Nil(t, depositing(Shutdowns|LostReplies, safe).search(t, seeds(3)))
	require.Positive(t, retries)
}

// faultsOf returns the history of a seed's faults without their times, which depend on how long a silo takes to start.
func faultsOf(t *testing.T, faults Fault, seed uint64) (history []string) {
	e := exploration{
		config:    Config{Silos: 3, Grains: purse.Grains()},
		faults:    faults,
		program:   func(context.Context, *Cluster, *rand.Rand) { time.Sleep(20 * time.Second) },
		invariant: func(context.Context, *Cluster) error { return errors.New("show the history") },
	}

	for _, line := range e.search(t, []uint64{seed}).history {
		history = append(history, strings.Join(strings.Fields(line)[1:], " "))
	}

	return history
}

func TestASeedKeepsItsFaults(t *testing.T) {
	t.Parallel()

	require.EqualValues(t, 63, AllFaults)

	want := []string{ // as in 0.5
		"messages from silo 2 to silo 0 are lost", "the fault ends",
		"silo 2 dies", "silo 2 starts again",
		"silo 0 is paused", "the fault ends",
	}
	require.Equal(t, want, faultsOf(t, AllFaults, 3)[:6])

	isAboutReplies := func(line string) bool { return strings.Contains(line, "replies") || strings.Contains(line, "reset") }
	require.Equal(t, want, slices.DeleteFunc(faultsOf(t, AllFaults|LostReplies, 3), isAboutReplies)[:6])

	require.Contains(t, faultsOf(t, Shutdowns, 3)[0], "shuts down")
}

// awaitNote waits until the history has a line that ends with text.
func (d *faultInjector) awaitNote(text string) {
	noted := func() bool {
		d.historyMu.Lock()
		defer d.historyMu.Unlock()

		return slices.ContainsFunc(d.history, func(line string) bool { return strings.HasSuffix(line, text) })
	}

	for !noted() {
		time.Sleep(time.Millisecond)
	}
}

func TestOverlappingDropsEndIndependently(t *testing.T) {
	t.Parallel()

	for name, endOne := range map[string]func(d *faultInjector){
		"a drop outlasts lost replies": func(d *faultInjector) { d.awaitNote("the connections of silo 1 are reset") },
		"lost replies outlast a drop":  func(d *faultInjector) { d.Heal() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := Start(t, 3, purse.Grains())
				remote := purse.GetPurse(c.Silo(1), c.keyAt(0))
				require.NoError(t, remote.Change(t.Context(), 1))

				d := &faultInjector{Cluster: c}
				stop := make(chan struct{})
				var losing sync.WaitGroup
				losing.Go(func() { d.loseReplies(rand.New(rand.NewPCG(0, 3)), stop) })

				d.awaitNote("replies to silo 1 are lost")
				c.Drop(0, 1)
				endOne(d)
				synctest.Wait()

				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				err := remote.Change(ctx, 1)

				close(stop)
				losing.Wait()
				require.ErrorIs(t, err, grains.ErrUnknown)

				c.Heal()
				c.Settle()
				require.NoError(t, remote.Change(t.Context(), 1))
			})
		})
	}
}

// failedTest is a test that has failed. It keeps what is written to its output.
type failedTest struct {
	*testing.T
	output strings.Builder
}

func (f *failedTest) Failed() bool      { return true }
func (f *failedTest) Output() io.Writer { return &f.output }

func TestAFailedTestDoesNotShowTheShutdownOfItsCluster(t *testing.T) {
	t.Parallel()

	failed := &failedTest{}
	synctest.Test(t, func(t *testing.T) {
		failed.T = t
		c := Start(failed, 3, purse.Grains())
		c.logger.Warn("the last line")
	})

	require.Regexp(t, `the last line"\n$`, failed.output.String())
}
