package migrations

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/board"
)

var mixedTime = flag.Duration("mixed", time.Hour, "how much simulated time the first and the second version run side by side")

// Two builds run side by side for an hour, half of it with one new silo and half with two. Then the upgrade is finished,
// and the next one follows.
func TestAnHourOfMixedBuilds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const longPause = 20 * time.Second
		s := newSimulation(t)
		d := deploy(t, s, 10*time.Second)
		d.throughAllBuilds(func() {
			d.pause.Store(int64(longPause))
			for began := time.Now(); time.Since(began) < *mixedTime/2; {
				d.more(1)
			}

			d.pause.Store(int64(shortPause))
			time.Sleep(longPause) // the next step is under full load again
		})
	})
}

// simulation has its silos and stores in memory.
type simulation struct {
	t       *testing.T
	network *silo.Network
	addrs   []string
	disks   [silos]*silo.Memory
	builds  [silos]board.Build
	running [silos]atomic.Pointer[silo.Silo]
	stores  [devices]*store.Memory

	watchers sync.WaitGroup // of failures, until the test ends
}

func newSimulation(t *testing.T) *simulation {
	s := &simulation{t: t, network: silo.NewNetwork()}
	for i := range silos {
		s.addrs, s.disks[i] = append(s.addrs, fmt.Sprintf("silo-%d:7000", i)), silo.NewMemory()
	}

	t.Cleanup(func() {
		s.watchers.Wait()
		dead, cancel := context.WithCancel(context.Background())
		cancel()

		for i, addr := range s.addrs {
			s.network.Kill(addr)
			if one := s.running[i].Swap(nil); one != nil {
				_ = one.Stop(dead) // it is cut off
			}
		}
	})

	return s
}

func (s *simulation) start(i int, b board.Build) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()

	one, err := silo.Start(ctx, silo.Config{
		Grains: b.Grains(), Advertise: s.addrs[i], Join: strings.Join(s.addrs, ","), Network: s.network, Memory: s.disks[i], Logger: quiet,
	})
	if err != nil {
		return err
	}

	s.builds[i] = b
	s.running[i].Store(one)

	s.watchers.Go(func() {
		select {
		case err := <-one.Failed():
			s.t.Errorf("silo %d of version %d has failed: %v", i, b.Version(), err)
		case <-s.t.Context().Done():
		}
	})

	return nil
}

func (s *simulation) stop(i int) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	return s.running[i].Swap(nil).Stop(ctx)
}

func (s *simulation) read(ctx context.Context, i int, key string) (board.Board, error) {
	return s.builds[i].Read(ctx, s.running[i].Load(), key)
}

func (s *simulation) client(name string) cluster.Config {
	return cluster.Config{Silos: strings.Join(s.addrs, ","), Listen: name + ":1", Network: s.network.Messages}
}

func (s *simulation) device(i int) edge.Config {
	if s.stores[i] == nil {
		s.stores[i] = store.NewMemory()
	} else if err := s.stores[i].Open(); err != nil {
		s.t.Fatal(err)
	}

	return edge.Config{Store: s.stores[i], Sync: "wss://silos/edge", Dial: func(context.Context, string) (session.Conn, error) {
		for n := range silos {
			if one := s.running[(i+n)%silos].Load(); one != nil {
				return one.EdgePipe("ann"), nil
			}
		}

		return nil, errors.New("no silo runs")
	}}
}
