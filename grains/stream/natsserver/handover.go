package natsserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// This file is the part of a scale-down that runs on a stopping silo. The meta leader's part is in retire.go: it retires servers,
// which means that it moves their replicas and removes their votes.

const (
	// handOverInterval is how often a stopping silo checks whether the other servers still need it.
	handOverInterval = 100 * time.Millisecond
	// handOverListTimeout leaves time for a second request within gracePeriod. Nobody answers a request that arrives while the meta
	// leader changes, and a retirement causes such a change. It exceeds the four seconds for which NATS waits for stream leaders.
	handOverListTimeout = gracePeriod / 2
)

// HandOver is for silos, which call it when they begin to stop. It returns when the servers that stay can continue without this
// one. An ordinary restart moves nothing, and waits only for replicas that lag. It also returns if fewer than three servers
// stay, as when the whole cluster stops. It fails when ctx ends, or when the servers have not answered for ten seconds.
func (s *supervisor) HandOver(ctx context.Context) error {
	s.stopping.Store(true)

	lastAnswer := time.Now()
	for {
		needed, err := s.requestRetirement(ctx)
		switch {
		case err == nil && !needed:
			return nil
		case err == nil:
			lastAnswer = time.Now()
		case time.Since(lastAnswer) > gracePeriod:
			return err
		}

		if !backoff.Sleep(ctx, handOverInterval) {
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

// requestRetirement reports whether this silo's server must keep running. If the servers that stay cannot continue by themselves,
// it marks all other servers as retiring.
func (s *supervisor) requestRetirement(ctx context.Context) (needed bool, err error) {
	self := s.site.Store
	local := s.serving.Load()
	if local == nil || !local.JetStreamEnabled() || !local.JetStreamIsClustered() { // it is standalone or non-voting, or has lost its vote
		return false, nil
	}

	// Wait until the membership shows that this silo is leaving. It then also shows all silos that began to leave earlier.
	staying, _ := s.silos()
	if len(intersect(*s.servers.Load(), without(staying, []string{self}))) < minRemaining {
		return false, nil
	}
	if slices.Contains(staying, self) {
		return true, nil
	}

	set, replace, err := s.readSetContext(ctx)
	if err != nil {
		return true, fmt.Errorf("read the list of servers: %w", err)
	}
	remaining := intersect(set.Servers, staying)
	if !slices.Contains(set.Servers, self) || len(remaining) < minRemaining {
		return false, nil
	}

	streams, allListed, err := s.listPeers(ctx, local)
	if err == nil && !allListed {
		err = errors.New("some streams have no leader")
	}
	if slices.Contains(set.Retiring, self) {
		return true, err
	}

	lacksMajority := func(servers []string) bool {
		return slices.Contains(servers, self) && 2*len(intersect(servers, remaining)) <= len(servers)
	}
	if lacksMajority(set.Servers) || slices.ContainsFunc(streams, func(p peers) bool { return lacksMajority(p.all) }) {
		set.Retiring = without(set.Servers, remaining)
		return true, replace(set)
	}

	// A replica on a server that stays may still be catching up, as after an earlier retirement. A stream without a leader is not
	// listed, and may have a replica here.
	isCatchingUp := func(p peers) bool { return slices.Contains(p.all, self) && !p.isCompleteOn(remaining) }

	return err != nil || slices.ContainsFunc(streams, isCatchingUp), err
}

// listPeers returns the servers of each stream, and whether all streams have answered.
func (s *supervisor) listPeers(ctx context.Context, local *server.Server) (result []peers, allListed bool, err error) {
	c, err := s.connect(local, siloUser)
	if err != nil {
		return nil, false, err
	}
	defer c.Close()

	// Closing the connection cancels a pending request.
	stop := context.AfterFunc(ctx, c.Close)
	defer stop()

	streams, allListed, err := s.listStreams(c, handOverListTimeout)
	for _, info := range streams {
		if info.Cluster != nil {
			result = append(result, peersOfStream(info))
		}
	}

	return result, allListed, err
}
