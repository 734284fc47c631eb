package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
)

// This file asks other silos what they know about their stores (link.ServiceFounding). probeSeeds finds the silos that are worth
// sending a join request to. CheckForOldCopy uses the same request to give other silos the chance to refuse this directory.

// seedGrace is how long other seeds may still answer after the first seed that belongs to a cluster. The quickest seed may be cut
// off from its cluster.
const seedGrace = 200 * time.Millisecond

// probeSeeds returns the seeds that answer, with those that belong to a cluster first. clusterExists reports whether there is
// such a seed. If cluster is not empty, only that cluster counts, and seeds of other clusters are returned only if no other seed
// answers.
//
// It asks in random order, and stops seedGrace after the first seed of a cluster, so that dead seeds do not delay it. If no seed
// answers, the error is a *consensus.NotJoined, or an *actor.Foreign if a seed has refused this silo as foreign.
func (s *Joiner) probeSeeds(ctx context.Context, seeds []string, cluster string) (_ []string, clusterExists bool, _ error) {
	type probeResult struct {
		addr   string
		answer consensus.Answer
		err    error
	}

	probeCtx, stopProbing := context.WithCancel(ctx)
	defer stopProbing()

	results := make(chan probeResult, len(seeds)) // buffered, so that no sender blocks
	go func() {
		defer close(results)

		var group errgroup.Group
		group.SetLimit(identity.AskedAtOnce)

		for _, i := range rand.Perm(len(seeds)) {
			group.Go(func() error {
				requestCtx, cancel := context.WithTimeout(probeCtx, identity.AskTimeout)
				defer cancel()

				result := probeResult{addr: seeds[i], err: probeCtx.Err()}
				if result.err == nil {
					result.answer, result.err = s.askSeed(requestCtx, seeds[i])
				}

				results <- result
				return nil
			})
		}

		_ = group.Wait() // the results are in the channel
	}()

	var members, others, otherClusters []string
	var foreign *actor.Foreign
	reasons := map[string]string{}
	for result := range results {
		switch {
		case result.err != nil:
			reasons[result.addr] = "does not answer (" + result.err.Error() + ")"
			_ = errors.As(result.err, &foreign)
		case result.answer.ClusterID != "" && cluster != "" && result.answer.ClusterID != cluster:
			otherClusters = append(otherClusters, result.addr)
		case result.answer.ClusterID != "":
			members = append(members, result.addr)
			if len(members) == 1 {
				time.AfterFunc(seedGrace, stopProbing) // unless all seeds have answered before
			}
		default:
			others = append(others, result.addr)
		}
	}

	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	switch {
	case len(members)+len(others) > 0:
		return append(members, others...), len(members) > 0, nil
	case len(otherClusters) > 0:
		return otherClusters, false, nil // their refusals will tell why this silo cannot join
	case foreign != nil && ctx.Err() == nil:
		return nil, false, foreign
	}

	return nil, false, &consensus.NotJoined{Reasons: reasons, Cause: errNoSeed}
}

var errNoSeed = errors.New("none of them answers")

// askSeed asks a seed for the state of its store.
func (s *Joiner) askSeed(ctx context.Context, addr string) (consensus.Answer, error) {
	b, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceFounding, nil)
	if err != nil {
		return consensus.Answer{}, err
	}

	answer, err := consensus.DecodeAnswer(b)
	if err == nil {
		// Remember the address at which that store answers.
		s.Self.Store.Seen(answer.StoreID, addr)
	}

	return answer, err
}

// CheckForOldCopy asks whether the data directory is an old or second copy, such as a restored disk snapshot, before any log is
// opened. Such a copy lacks entries that its store has acknowledged. A silo that does not know that would accept the copy's vote,
// and could be elected without those entries.
//
// The check itself is part of each connection's handshake (package identity): a silo that knows of a newer state of this store
// than the directory has refuses, and Store.OldCopy then returns an error. So any request will do. It goes to the silos that the
// store knows (Store.Places), and to the address of its last incarnation, from where it may have been copied a moment ago. Those
// silos also report whether the schemas have changed meanwhile, and JudgeByOthers checks this build against them.
func (s *Joiner) CheckForOldCopy(ctx context.Context) error {
	addrs := append(s.Self.Store.Places(identity.AskedAtOnce), s.Self.Before.Addr)
	addrs = slices.DeleteFunc(addrs, func(addr string) bool { return addr == "" || addr == s.Self.Addr })
	s.Self.Node.Resolve(ctx, addrs...) // each silo is asked only once

	ctx, cancel := context.WithTimeout(ctx, identity.AskTimeout)
	defer cancel()

	var wg sync.WaitGroup
	for _, addr := range addrs {
		wg.Go(func() { _, _ = s.askSeed(ctx, addr) }) // if a silo refuses, Store.OldCopy reports that below
	}
	schemaErr := s.Exchange.JudgeByOthers(ctx, addrs)
	wg.Wait()
	if err := s.Self.Store.OldCopy(); err != nil {
		return fmt.Errorf("silo: Config.DataDir: %w", err)
	}
	return schemaErr
}
