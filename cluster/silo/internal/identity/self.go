package identity

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// Config identifies an incarnation.
type Config struct {
	Store       *consensus.Store // the store in which the incarnation has begun
	Before      consensus.Run    // the previous incarnation of that store; zero if there was none
	Incarnation uint64
	Outlived    uint64 // the incarnation that is proven dead, or 0: see ProveCrash
	HasServed   bool   // an earlier incarnation of this process has served
	Addr        string
	Views       *view.Holder
	Log         *slog.Logger
}

// Self is one incarnation of a silo, as a node of the network. Its exported fields never change.
type Self struct {
	Config
	ID    view.SiloID
	Node  *actor.Node
	Peers link.Peers

	life        *lifetime.Life
	releases    *releaseCheck
	excluded    chan struct{}
	excludeOnce sync.Once
}

// Start starts a node that introduces itself as the incarnation.
func Start(life *lifetime.Life, c Config, nodeConfig actor.Config) (*Self, error) {
	releases := &releaseCheck{abortStart: life.Refuse, hasServed: c.HasServed}
	nodeConfig.Identity = identity{c.Store, releases}
	nodeConfig.FirstRelease = releases.refuseTooOld
	nodeConfig.Advertise = c.Addr
	nodeConfig.Incarnation = c.Incarnation
	nodeConfig.Logger = c.Log
	nodeConfig.Silo = true
	node, err := actor.Start(nodeConfig)
	if err != nil {
		return nil, err
	}

	s := &Self{
		Config: c, ID: view.SiloID(c.Store.ID()), Node: node, Peers: link.Peers{Node: node, Views: c.Views},
		life: life, releases: releases, excluded: make(chan struct{}),
	}

	life.Go(s.watchCopy)
	return s, nil
}

// Run identifies the incarnation in the membership.
func (s *Self) Run() view.Run { return view.Run{ID: s.ID, Incarnation: s.Incarnation} }

// Cluster returns the id of the cluster that this store belongs to or is about to join, if any.
func (s *Self) Cluster() string {
	a := s.Store.Answer()
	return cmp.Or(a.ClusterID, a.Joining)
}

// ErrSilosOnly refuses a request that clients must not make.
var ErrSilosOnly = actor.Refuse("only silos may ask this, and the caller has not proved that it is one")

// ErrStarting refuses a request that arrives before the silo is serving.
var ErrStarting = actor.Refuse("this silo is starting: try another replica, or again")

// HandleForSilos serves requests that clients must not make.
func (s *Self) HandleForSilos(service actor.Service, serve func(context.Context, []byte) ([]byte, error)) {
	s.Node.Handle(service, func(ctx context.Context, from actor.Peer, b []byte) ([]byte, error) {
		if !from.Silo {
			return nil, ErrSilosOnly
		}
		return serve(ctx, b)
	})
}

// SiloAt returns the silo that sent a message, or "" for a client.
func (s *Self) SiloAt(from actor.Peer) view.SiloID {
	v := s.Views.Current()
	if !from.Silo {
		return ""
	}

	if from.Store != "" {
		if m, ok := v.Member(view.SiloID(from.Store)); ok {
			return m.ID
		}
		return ""
	}

	silo, ok := v.At(from.Addr) // the sender's build does not report its store
	if !ok {
		return ""
	}

	return silo.ID
}

// AwaitView waits for a membership table with at least the given number, or until ctx ends.
func (s *Self) AwaitView(ctx context.Context, number uint64) {
	arrived := make(chan struct{}, 1) // capacity 1: one pending signal is enough
	cancel := s.Views.Subscribe(func(*view.Table) {
		select {
		case arrived <- struct{}{}:
		default:
		}
	})
	defer cancel()

	for s.Views.Current().Number < number {
		select {
		case <-arrived:
		case <-ctx.Done():
			return
		}
	}
}

// LeaderIn returns the silo that leads a group, as far as this silo knows.
func (s *Self) LeaderIn(group *consensus.Group) (link.LeaderAt, bool) {
	leader, ok := group.Leader()
	if !ok {
		return link.LeaderAt{}, false
	}

	addr, err := address.OfSilo(leader.Addr)
	if err != nil {
		s.Log.Error("invalid address of the ledger's leader", "error", err)
	}

	return link.LeaderAt{ID: view.SiloID(leader.ID), Addr: addr}, true
}

// Silos query each other before they rely on a log. A silo that is gone may not even refuse the connection.
const (
	// AskedAtOnce is how many silos are asked at the same time.
	AskedAtOnce = 16
	// AskTimeout is how long each silo may take to answer.
	AskTimeout = time.Second
)

// drainTimeout is how long a silo keeps answering requests after it has closed everything else. Other silos wait no longer than
// this for a silo that has left.
const drainTimeout = 2 * time.Second

// Stop closes the connections. By now, turns have ended and the logs are closed. So a request that is still being served may wait
// for something that never happens, and is cut off after drainTimeout. That is an error only if ctx has ended and the silo has
// not left the cluster.
func (s *Self) Stop(ctx context.Context, hasLeft bool) error {
	drainCtx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()

	err := s.Node.Stop(drainCtx)
	if err == nil || ctx.Err() != nil && !hasLeft {
		return err
	}

	s.Log.Warn("this silo stops, and may leave requests without an answer: their callers learn that from the end of the connection")
	return nil
}
