package filestorage

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/filestorage/callers"
	"github.com/martinelli-go/martinelli/txn"
)

type listener struct{}

func (listener) Heard(context.Context) {}

// Callers wrap the silo's engine, and a wrapper hides each capability that it does not forward.
func TestEachCallerWithEachCapability(t *testing.T) {
	capabilities := []struct {
		name      string
		refusedTo string
		use       func(ctx context.Context, c grains.Caller, key string) error
	}{
		{"call a grain", "process", func(ctx context.Context, c grains.Caller, key string) error {
			return callers.GetWorker(c, key).Run(ctx)
		}},
		{"make a durable call", "process", func(ctx context.Context, c grains.Caller, key string) error {
			return callers.GetWorker(c, key).Later(ctx)
		}},
		{"set a reminder", "process", func(ctx context.Context, c grains.Caller, key string) error {
			return callers.SetWorkerWake(ctx, callers.GetWorker(c, key), grains.In(time.Hour))
		}},
		{"run a transaction", "process", func(ctx context.Context, c grains.Caller, key string) error {
			count := callers.Counts.At(c, key)
			_ = txn.Atomic(ctx, c, func(ctx context.Context) error { return errors.Join(count.Add(ctx, 5), errors.New("aborted")) })
			if err := txn.Atomic(ctx, c, func(ctx context.Context) error { return count.Add(ctx, 1) }); err != nil {
				return err
			}

			n, err := count.Value(ctx)
			assert.EqualValues(t, 1, n, key)
			return err
		}},
		{"start a saga", "process", func(ctx context.Context, c grains.Caller, key string) error {
			return callers.Steps.At(c, key).Start(ctx, callers.Order{})
		}},
		{"use a variable", "", func(ctx context.Context, c grains.Caller, key string) error {
			_, err := callers.Counts.At(c, key).Value(ctx)
			return errors.Join(err, callers.Counts.At(c, key).Add(ctx, 1))
		}},
		{"delete a variable", "process client", func(ctx context.Context, c grains.Caller, key string) error {
			return callers.Counts.Delete(ctx, c, key)
		}},
		{"learn the limit of a change", "process", func(_ context.Context, c grains.Caller, _ string) error {
			if wire.MaxChangeOf(wire.Of(c)) == 0 {
				return wire.ErrUnsupported
			}
			return nil
		}},
		{"publish an event", "process", func(ctx context.Context, c grains.Caller, key string) error {
			return callers.News.At(c, key).Publish(ctx, 1)
		}},
		{"read a stream", "process", func(ctx context.Context, c grains.Caller, key string) error {
			_, err := callers.News.At(c, key).Last(ctx)
			return err
		}},
		{"delete events", "process client", func(ctx context.Context, c grains.Caller, key string) error {
			return callers.News.At(c, key).Delete(ctx)
		}},
		{"use files", "process client", func(ctx context.Context, c grains.Caller, key string) error {
			f := callers.Notes.At(c, key)
			if _, err := f.Put(ctx, strings.NewReader("text"), files.Options{If: files.Absent}); err != nil {
				return err
			}

			r, err := f.Open(ctx)
			if err != nil {
				return err
			}

			return errors.Join(iotest.TestReader(r, []byte("text")), r.Close(), f.Delete(ctx))
		}},
		{"observe", "process", func(_ context.Context, c grains.Caller, _ string) error {
			_, stop, err := callers.ObserveListener(c, listener{})
			if err == nil {
				stop()
			}
			return err
		}},
		{"revoke a principal", "process client", grains.Revoke},
	}

	simulated(t, func(t *testing.T) {
		forService := make(chan callers.Job)
		service := silo.Service{Name: "jobs", Run: func(ctx context.Context, c grains.Caller) error {
			select {
			case job := <-forService:
				job(ctx, c)
			case <-ctx.Done():
			}

			return nil
		}}

		c := graintest.StartWith(t, graintest.Config{Grains: callers.Grains(), Services: []silo.Service{service}})
		ctx := t.Context()
		for caller, start := range map[string]func(callers.Job) error{
			"grain":   func(callers.Job) error { return callers.GetWorker(c, "grain").Run(ctx) },
			"step":    func(callers.Job) error { return callers.Steps.At(c, "step").Start(ctx, callers.Order{Job: "step"}) },
			"trigger": func(callers.Job) error { return callers.Triggered.At(c, "trigger").Add(ctx, 1) },
			"process": func(callers.Job) error { return callers.Processed.At(c, "process").Add(ctx, 1) },
			"service": func(job callers.Job) error {
				forService <- job
				return nil
			},
			"client": func(job callers.Job) error {
				job(ctx, c)
				return nil
			},
		} {
			results := make(chan error, len(capabilities))
			job := func(ctx context.Context, c grains.Caller) {
				for _, capability := range capabilities {
					results <- capability.use(ctx, c, caller+"-"+strings.ReplaceAll(capability.name, " ", "-"))
				}
			}

			callers.Jobs.Store(caller, job)
			require.NoError(t, start(job), caller)

			for _, capability := range capabilities {
				err := <-results
				if slices.Contains(strings.Fields(capability.refusedTo), caller) {
					assert.True(t, errors.Is(err, wire.ErrUnsupported) || errors.Is(err, grains.ErrDenied), "a %s cannot %s: %v", caller, capability.name, err)
				} else {
					assert.NoError(t, err, "a %s can %s", caller, capability.name)
				}
			}
		}
	})
}

// The events of a test cluster are in memory, so a silo that is cut off still reaches them.
func TestAnActionThatHasLostItsKeyPublishesNothing(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 3, callers.Grains())
		resume, result := make(chan struct{}), make(chan error, 1) // one: the job runs once
		callers.Jobs.Store("lost", func(ctx context.Context, c grains.Caller) {
			resume <- struct{}{}
			<-resume
			result <- callers.News.At(c, "k").Publish(context.WithoutCancel(ctx), 1)
		})

		require.NoError(t, callers.Triggered.At(c, "lost").Add(t.Context(), 1))
		<-resume
		owner, _ := c.View().Owner(wire.NewID("trigger", "lost"))
		c.Partition(slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Silo(i).Addr() == owner.Addr }))
		time.Sleep(20 * time.Second)
		close(resume)
		assert.ErrorContains(t, <-result, "process trigger")

		c.Heal()
	})
}
