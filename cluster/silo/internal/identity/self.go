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

// Config says who an incarnation is.
type Config struct {
	Store       *consensus.Store // in which the incarnation has begun
	Before      consensus.Run    // the last incarnation of that store; zero if there was none
	Incarnation uint64
	Outlived    uint64 // the incarnation that is proven dead, or 0: see ProveCrash
	HasServed   bool   // an earlier incarnation of this process has served
	Addr        string
	Views       *view.Holder
	Log         *slog.Logger
}

// Self is one incarnation of a silo among the other nodes. Its exported fields never change.
type Self struct {
	Config
	ID    view.SiloID
	Node  *actor.Node
	Peers link.Peers

	life       *lifetime.Life
	releases   *releaseCheck
	dismissed  chan struct{}
	dismissing sync.Once
}

// Start starts a node that introduces itself as the incarnation.
func Start(life *lifetime.Life, c Config, port actor.Config) (*Self, error) {
	releases := &releaseCheck{abortStart: life.Refuse, hasServed: c.HasServed}
	port.Identity = identity{c.Store, releases}
	port.FirstRelease = releases.tooOld
	port.Advertise = c.Addr
	port.Incarnation = c.Incarnation
	port.Logger = c.Log
	port.Silo = true
	node, err := actor.Start(port)
	if err != nil {
		return nil, err
	}

	s := &Self{
		Config: c, ID: view.SiloID(c.Store.ID()), Node: node, Peers: link.Peers{Node: node, Views: c.Views},
		life: life, releases: releases, dismissed: make(chan struct{}),
	}

	life.Go(s.watchCopy)
	return s, nil
}

// Run names the incarnation in the membership.
func (s *Self) Run() view.Run { return view.Run{ID: s.ID, Incarnation: s.Incarnation} }

// Cluster returns the id of the cluster that this store belongs to or is about to join, if any.
func (s *Self) Cluster() string {
	a := s.Store.Answer()
	return cmp.Or(a.ClusterID, a.Joining)
}

// ErrSilosOnly refuses a request that clients must not make.
var ErrSilosOnly = actor.Refuse("only silos may ask this, and who asks has not shown to be one")

// ErrStarting refuses a request that has come before the silo serves.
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

// SiloAt is the silo that a message came from, "" for a client.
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

	silo, ok := v.At(from.Addr) // of a build that does not say which store it has
	if !ok {
		return ""
	}

	return silo.ID
}

// AwaitView waits for a view with at least that number, or for ctx.
func (s *Self) AwaitView(ctx context.Context, number uint64) {
	arrived := make(chan struct{}, 1) // one: that there was any is enough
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

// LeaderIn is the silo that leads a group, as far as this one knows.
func (s *Self) LeaderIn(group *consensus.Group) (link.LeaderAt, bool) {
	leader, ok := group.Leader()
	if !ok {
		return link.LeaderAt{}, false
	}

	addr, err := address.OfSilo(leader.Addr)
	if err != nil {
		s.Log.Error("the address of the ledger's leader", "error", err)
	}

	return link.LeaderAt{ID: view.SiloID(leader.ID), Addr: addr}, true
}

// Silos ask each other before they rely on a log. One that is gone may not even refuse.
const (
	// AskedAtOnce is how many silos are asked at the same time.
	AskedAtOnce = 16
	// AskTimeout is how long one of them may take.
	AskTimeout = time.Second
)

// answeringTime is how long a silo that has closed all else goes on answering. Others wait no longer for one that has left.
const answeringTime = 2 * time.Second

// Stop closes the connections. Turns have ended by now, and the logs are closed. So a request that is still served may wait
// for something that never comes, and is cut off after answeringTime. That is an error only if ctx has ended and the silo
// has not left.
func (s *Self) Stop(ctx context.Context, left bool) error {
	answering, cancel := context.WithTimeout(ctx, answeringTime)
	defer cancel()

	err := s.Node.Stop(answering)
	if err == nil || ctx.Err() != nil && !left {
		return err
	}

	s.Log.Warn("this silo stops, and may leave requests without an answer: their callers learn that from the end of the connection")
	return nil
}
