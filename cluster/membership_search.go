package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A client gets its membership from one silo, the source, because each silo that it asks costs a connection. If the source
// does not answer, or has no lease, the client searches for another. Calls that need a newer membership wait for it at the
// source. All goroutines of a client share one search, and one waiting request.

const (
	// liveHeadStart is how long a search asks only the live members. If none has answered by then, it also asks the seeds and the
	// dead members.
	liveHeadStart = 200 * time.Millisecond
	// maxMembershipWait is how long a call waits for a newer membership before it is tried again. The silo that it was sent to may
	// have recovered by then.
	maxMembershipWait = 200 * time.Millisecond
	// A silo of release 0.5, or one with too many waiting clients, answers at once. It is polled with exponential backoff.
	minPollDelay = 5 * time.Millisecond
	maxPollDelay = 200 * time.Millisecond
)

// membershipSource is the state that the goroutines of a client share while they look for a newer membership.
type membershipSource struct {
	searches  singleflight.Group
	waits     singleflight.Group
	pollDelay time.Duration // the delay before the next poll; only waitAtSource uses it

	mu   sync.Mutex
	addr string // empty before the first answer
}

// choose returns the source, or a random live member if the source is not a live member. It returns "" if no member is alive.
func (s *membershipSource) choose(table *view.Table) string {
	live := addresses(table, true)
	if len(live) == 0 {
		return ""
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if !slices.Contains(live, s.addr) {
		s.addr = live[0]
	}

	return s.addr
}

func (s *membershipSource) set(addr string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.addr = addr
}

// addresses returns the addresses of the live members, or of the dead ones, in random order.
func addresses(table *view.Table, alive bool) []string {
	var addrs []string
	for _, member := range table.Members {
		if member.Alive() == alive {
			addrs = append(addrs, member.Addr)
		}
	}

	return shuffled(addrs)
}

// awaitMembership implements link.Router.Refresh. It returns when the client has a membership of at least that number, or after
// maxMembershipWait.
func (c *clientState) awaitMembership(ctx context.Context, number uint64) {
	ctx, cancel := context.WithTimeout(ctx, maxMembershipWait)
	defer cancel()

	for c.membership.Current().Number < number && c.lifetime.Err() == nil {
		waited := c.source.waits.DoChan("", func() (any, error) {
			c.waitAtSource()
			return nil, nil
		})

		select {
		case <-waited:
		case <-ctx.Done():
			return
		}
	}
}

// waitAtSource asks for the next membership, and lets the source hold the request until it has one. It returns at the latest when
// the client is closed.
func (c *clientState) waitAtSource() {
	known := c.membership.Current().Number
	start := time.Now()

	c.refreshMembership(link.ViewIfLeased, link.ViewWait)
	if c.membership.Current().Number > known {
		c.source.pollDelay = 0
		return
	}

	c.source.pollDelay = max(minPollDelay, backoff.Next(c.source.pollDelay, maxPollDelay))
	backoff.Sleep(c.lifetime, c.source.pollDelay-time.Since(start))
}

// searchResult lists the silos that have answered a request for a newer membership.
type searchResult struct {
	answered        []string
	otherClusterErr error // an ErrOtherCluster, if nobody has answered and a seed belongs to another cluster
}

// refreshMembership asks the source for a newer membership. If that fails, it searches. With the flag link.ViewIfLeased, only a silo
// that has a lease answers. With link.ViewWait, the silo waits briefly for a newer membership.
func (c *clientState) refreshMembership(flags ...byte) searchResult {
	addr := c.source.choose(c.membership.Current())
	if addr != "" && c.fetchNewer(c.lifetime, addr, flags...) == nil {
		return searchResult{answered: []string{addr}}
	}

	result, _, _ := c.source.searches.Do("", func() (any, error) {
		s := &search{client: c, known: c.membership.Current()}
		return s.run(), nil
	})

	return result.(searchResult)
}

// search asks many addresses in parallel. It ends when a silo has a newer membership or a lease, and that silo becomes the
// source. A silo with neither may be cut off, so its answer does not end the search.
type search struct {
	client *clientState
	known  *view.Table

	mu       sync.Mutex
	answered []string
}

func (s *search) run() searchResult {
	ctx, cancel := context.WithCancel(s.client.lifetime)
	defer cancel()

	askAll := func(addrs []string) map[string]error {
		failures := askAny(ctx, addrs, s.ask)
		if failures == nil {
			cancel()
		}
		return failures
	}

	var group sync.WaitGroup
	headStart, endHeadStart := context.WithTimeout(ctx, liveHeadStart)
	group.Go(func() {
		defer endHeadStart()
		askAll(addresses(s.known, true))
	})
	<-headStart.Done()

	// The members may all be gone or have moved. The client's membership may also be so old that dead members are alive again.
	var seedFailures map[string]error
	if len(s.answers()) == 0 {
		group.Go(func() { askAll(addresses(s.known, false)) })

		seeds, _ := s.client.seeds.get(ctx) // the next search looks them up again
		seedFailures = askAll(seeds)
	}
	group.Wait()

	if answered := s.answers(); len(answered) > 0 {
		return searchResult{answered: answered}
	}

	return searchResult{otherClusterErr: otherCluster(seedFailures)}
}

// ask returns nil if the silo at addr ends the search.
func (s *search) ask(ctx context.Context, addr string) error {
	if err := s.client.fetchNewer(ctx, addr); err != nil {
		return err
	}

	s.mu.Lock()
	s.answered = append(s.answered, addr)
	s.mu.Unlock()

	if s.client.membership.Current().Number == s.known.Number {
		if err := s.client.fetchNewer(ctx, addr, link.ViewIfLeased); err != nil {
			return err
		}
	}

	s.client.source.set(addr)
	return nil
}

func (s *search) answers() []string {
	s.mu.Lock()
	defer s.mu.Unlock()

	return slices.Clone(s.answered)
}

// otherCluster returns an ErrOtherCluster if a handshake has named another cluster, or a silo's membership has none of this
// cluster's stores.
func otherCluster(failures map[string]error) error {
	for addr, err := range failures {
		foreign, isForeign := errors.AsType[*actor.Foreign](err)
		if isForeign && foreign.Cluster != "" || errors.Is(err, errDifferentCluster) {
			return fmt.Errorf("silo %s: %w", addr, ErrOtherCluster)
		}
	}

	return nil
}
