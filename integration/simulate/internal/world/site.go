package world

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
)

// site is one cluster with its network, its client and its administrator.
type site struct {
	w       *world
	name    string
	size    int // at the bootstrap
	network *network
	events  grains.EventProvider
	client  *cluster.Client
	admin   *cluster.Operator

	supervisors sync.WaitGroup
	maintenance sync.Mutex // The administrator removes or upgrades one silo at a time.
	scalesDown  atomic.Bool
	started     atomic.Int64
	machines    list[*node]
	callFaults  callFaults

	build      atomic.Pointer[build] // that of the next process; nil unless the plan has region-builds
	everSecond atomic.Bool           // it has been the second build
}

// spareNodes is how many silos may join after the bootstrap.
const spareNodes = 2

const clientAddr, adminAddr = "client:1", "admin:1"

func (w *world) newSite(name string, size int) *site {
	return &site{w: w, name: name, size: size, network: newNetwork(w.micros("latency-us")), events: stream.NewMemory()}
}

func (s *site) start() {
	for range s.size {
		s.addNode()
	}
}

func (s *site) addr(i int) string { return fmt.Sprintf("%s%d:7000", s.name, i) }

// addrs lists the first n addresses, for Config.Join.
func (s *site) addrs(n int) string {
	all := make([]string, n)
	for i := range all {
		all[i] = s.addr(i)
	}
	return strings.Join(all, ",")
}

func (s *site) addNode() {
	if i := int(s.started.Add(1)) - 1; i < s.size+spareNodes {
		n := newNode(s, i)
		s.machines.add(n)
		s.supervisors.Go(n.supervise)
	}
}

// nodes returns those that were not taken away.
func (s *site) nodes() []*node {
	return slices.DeleteFunc(slices.Clone(s.machines.all()), func(n *node) bool { return n.retired.Load() })
}

// connect opens the administrator and the client, unless they are open.
func (s *site) connect(ctx context.Context) (err error) {
	if s.client != nil {
		return nil
	}

	config := cluster.Config{Silos: s.addrs(s.size + spareNodes), MaxMessage: s.w.plan.Value("max-message"), Logger: s.w.logger(s.name + "-client")}
	if s.admin == nil {
		config.Listen = adminAddr
		config.Network = s.network.Messages
		s.admin, err = cluster.Operate(ctx, config, "")
		if err != nil {
			return err
		}
	}

	config.Listen = clientAddr
	config.Grains = s.w.kinds(nil, false, s.w.clientBuild())
	s.client, err = s.network.Connect(ctx, config)

	return err
}

func (s *site) clientPlace() *place { return &place{Caller: s.client, name: s.name + "-client"} }

// serving returns the processes that have started, and were not told to end.
func (s *site) serving() (all []*process) {
	for _, n := range s.nodes() {
		if p := n.serving.Load(); p != nil {
			all = append(all, p)
		}
	}

	return all
}

// places returns the client and the silos that serve.
func (s *site) places() []*place {
	all := []*place{s.clientPlace()}
	for _, p := range s.serving() {
		all = append(all, &p.place)
	}
	return all
}

func (s *site) anyPlace() *place {
	if oneIn(4) {
		return s.clientPlace()
	}
	return pick(s.places()...)
}

func (s *site) anySilo() (*process, error) {
	silos := s.serving()
	if len(silos) == 0 {
		return nil, fmt.Errorf("no silo of %s serves", s.name)
	}
	return pick(silos...), nil
}

// atEachPlace returns the first error that a request has at any place.
func (s *site) atEachPlace(ctx context.Context, r request) error {
	for _, at := range s.places() {
		if err := r(ctx, at.Caller); err != nil {
			return fmt.Errorf("at %s: %w", at.name, err)
		}
	}

	return nil
}

func (s *site) allServe(context.Context) error {
	for _, n := range s.nodes() {
		if n.serving.Load() == nil {
			return fmt.Errorf("%s does not serve", n.addr)
		}
	}

	return nil
}

func (s *site) healthy(ctx context.Context) error {
	status, err := s.admin.Inspect(ctx, cluster.Inspection{})
	if err == nil && !status.Healthy() {
		err = errors.New(strings.Join(status.Problems, "; "))
	}
	return errors.Join(s.allServe(ctx), err)
}

func (s *site) shutDown() {
	s.w.verify("shutdown", s.w.within("the shutdown", 2*time.Minute, func(context.Context) error {
		for _, n := range s.nodes() {
			n.retired.Store(true)
			close(n.orders)
		}

		err := errors.Join(s.client.Close(), s.admin.Close())
		s.supervisors.Wait()
		return err
	}))
}
