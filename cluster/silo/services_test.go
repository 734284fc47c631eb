package silo_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// logged is a log that a test reads.
type logged struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logged) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *logged) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func serving(t *testing.T, log *logged, all ...silo.Service) *silo.Silo {
	t.Helper()

	s, err := silo.Start(t.Context(), silo.Config{
		Grains: bank.Grains(), Advertise: "a:1", Network: silo.NewNetwork(), Logger: slog.New(slog.NewTextHandler(log, nil)), Services: all,
	})
	require.NoError(t, err)
	return s
}

func TestStartupTasksRunWhenTheSiloServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runs := 0
		done := make(chan error, 1)
		s := serving(t, &logged{}, silo.Service{Name: "opening", Run: func(ctx context.Context, c grains.Caller) error {
			runs++
			_, err := bank.GetAccount(c, "house").Deposit(ctx, 5)
			done <- err
			return nil
		}})

		require.NoError(t, <-done)
		time.Sleep(2 * time.Minute) // of the test's clock
		require.Equal(t, 1, runs)
		require.NoError(t, s.Stop(t.Context()))
	})
}

func TestGrainServicesStopBeforeTheSilo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var last error
		s := serving(t, &logged{}, silo.Service{Name: "pump", Run: func(ctx context.Context, c grains.Caller) error {
			<-ctx.Done()
			_, last = bank.GetAccount(c, "house").Deposit(context.WithoutCancel(ctx), 5)
			return ctx.Err()
		}})
		require.NoError(t, s.Stop(t.Context()))
		require.NoError(t, last, "the silo still serves")
	})
}

func TestAServiceThatFailsIsRunAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var began []time.Time
		log := &logged{}
		s := serving(t, log, silo.Service{Name: "pump", Run: func(ctx context.Context, _ grains.Caller) error {
			began = append(began, time.Now())
			switch len(began) {
			case 1:
				panic("no water")
			case 2:
				return errors.New("no power")
			case 3:
				runtime.Goexit()
			}

			<-ctx.Done()
			return nil
		}})

		time.Sleep(time.Minute) // of the test's clock
		synctest.Wait()
		require.Len(t, began, 4)

		for i, pause := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
			require.Equal(t, pause, began[i+1].Sub(began[i]))
		}

		for _, text := range []string{"service=pump", "no water", "services_test.go", "no power", "Goexit"} {
			require.Contains(t, log.String(), text)
		}

		_, err := bank.GetAccount(s, "house").Deposit(t.Context(), 5)
		require.NoError(t, err)
		require.NoError(t, s.Stop(t.Context()))
	})
}

func TestAServiceThatHangsDoesNotKeepTheSiloFromStopping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &logged{}
		let := make(chan struct{})
		s := serving(t, log, silo.Service{Name: "deaf", Run: func(context.Context, grains.Caller) error {
			<-let
			return nil
		}})

		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()

		began := time.Now()
		require.NoError(t, s.Stop(ctx))
		require.Less(t, time.Since(began), 15*time.Second)
		require.Contains(t, log.String(), "service=deaf")

		close(let)
	})
}

func TestStopInAService(t *testing.T) {
	t.Parallel()

	told := make(chan error, 1)
	var s *silo.Silo
	ready := make(chan struct{})
	s = serving(t, &logged{}, silo.Service{Name: "closer", Run: func(ctx context.Context, _ grains.Caller) error {
		<-ready
		told <- s.Stop(ctx)
		return nil
	}})

	close(ready)
	require.ErrorIs(t, <-told, grains.ErrCycle)
	require.NoError(t, s.Stop(t.Context()))
}

func TestServicesThatCannotRunAreRefused(t *testing.T) {
	t.Parallel()
	run := func(context.Context, grains.Caller) error { return nil }
	for want, all := range map[string][]silo.Service{
		`has a service without a name at index 0. Give it one for the log: Name: "mailer"`: {{Run: run}},
		`has the service "mailer" without a function Run`:                                  {{Name: "mailer"}},
		`has two services with the name "mailer"`:                                          {{Name: "mailer", Run: run}, {Name: "mailer", Run: run}},
	} {
		_, err := silo.Start(t.Context(), silo.Config{Services: all})
		var wrong *silo.ConfigError
		require.ErrorAs(t, err, &wrong)
		require.Equal(t, "Services", wrong.Field)
		require.ErrorContains(t, err, want)
	}
}
