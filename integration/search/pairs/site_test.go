package pairs_test

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

var quiet = slog.New(slog.DiscardHandler)

// site is silos with directories, on a network in memory.
type site struct {
	*testing.T
	config silo.Config // what all share
	dir    string
	silos  []*silo.Silo // nil while one is down

	mu       sync.Mutex
	refusals map[int]error
}

func newSite(t *testing.T, size int, config silo.Config) *site {
	if config.Network == nil {
		config.Network = silo.NewNetwork()
	}

	var all []string
	for i := range size {
		all = append(all, addr(i))
	}

	config.Join = strings.Join(all, ",")
	config.Logger = quiet
	s := &site{T: t, config: config, dir: t.TempDir(), silos: make([]*silo.Silo, size), refusals: map[int]error{}}
	t.Cleanup(func() {
		s.kill(s.all()...)
		time.Sleep(time.Minute)
	})

	return s
}

func addr(i int) string { return fmt.Sprintf("silo-%d:7000", i) }

func (s *site) dataDir(i int) string { return filepath.Join(s.dir, fmt.Sprint(i)) }

func (s *site) all() (all []int) {
	for i := range s.silos {
		all = append(all, i)
	}
	return all
}

// try starts a silo, and notes a refusal. One that waits in vain for the others has not refused.
func (s *site) try(i int) {
	ctx, cancel := context.WithTimeout(context.Background(), 40*time.Second)
	defer cancel()

	config := s.config
	config.Advertise = addr(i)
	config.DataDir = s.dataDir(i)
	config.Network.Wake()
	one, err := silo.Start(ctx, config)

	s.mu.Lock()
	defer s.mu.Unlock()

	s.silos[i] = one
	if err != nil && ctx.Err() == nil {
		s.refusals[i] = err
	}
}

func (s *site) tryAll(which ...int) {
	var starting sync.WaitGroup
	for _, i := range which {
		starting.Go(func() { s.try(i) })
	}
	starting.Wait()
}

func (s *site) start(which ...int) {
	s.Helper()
	s.tryAll(which...)
	for _, i := range which {
		require.NotNil(s, s.silos[i], "silo %d has not started: %v", i, s.refusals[i])
	}
}

// running returns the silos that have not failed. One that has counts as a refusal.
func (s *site) running() (all []*silo.Silo) {
	for i, one := range s.silos {
		if one == nil {
			continue
		}

		select {
		case s.refusals[i] = <-one.Failed():
			s.kill(i)
		default:
			all = append(all, one)
		}
	}

	return all
}

func (s *site) kill(which ...int) {
	dead, cancel := context.WithCancel(context.Background())
	cancel()

	for _, i := range which {
		if s.silos[i] != nil {
			s.config.Network.Kill(addr(i))
		}
	}

	for _, i := range which {
		if s.silos[i] != nil {
			_ = s.silos[i].Stop(dead)
		}
		s.silos[i] = nil
	}
}

func (s *site) stop(i int) {
	s.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	s.config.Network.Wake()
	require.NoError(s, s.silos[i].Stop(ctx))
	s.silos[i] = nil
}

func (s *site) clientConfig() cluster.Config {
	return cluster.Config{Silos: s.config.Join, Network: s.config.Network.Messages, Logger: quiet}
}
