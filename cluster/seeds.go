package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/discovery"
)

// Seeds are the addresses that Config.Silos yields. Clients (membership.go) and inspections (inspect.go) try them with askAny,
// and fail with NoSilo if none answers.

// NoSilo is the error of [Connect] and [Inspect] when no silo answered. It wraps the context's error, or an
// *actor.Foreign for each silo that belongs to another cluster or does not accept the client as part of its own.
type NoSilo struct {
	// Reasons says for each address why there was no answer. If the discovery source (package discovery) yielded no addresses, or
	// no new ones, the reason is under the name of the source.
	Reasons map[string]string
	Cause   error
}

func (e *NoSilo) Error() string {
	var parts []string
	for addr, reason := range e.Reasons {
		parts = append(parts, addr+": "+reason)
	}

	slices.Sort(parts)
	if more := len(parts) - maxReasons; more > 0 {
		parts = append(parts[:maxReasons], fmt.Sprintf("and %d more", more))
	}

	return fmt.Sprintf("cluster: no silo answered (%s): start one, or fix Config.Silos: %v", strings.Join(parts, "; "), e.Cause)
}

func (e *NoSilo) Unwrap() error { return e.Cause }

// maxReasons is how many addresses an error lists.
const maxReasons = 8

// seeds briefly caches the addresses from a discovery source. It is for one goroutine at a time.
type seeds struct {
	source       discovery.Source
	checkTrusted func([]string) error // validates the addresses; if nil, all are trusted
	addrs        []string
	err          error
	refreshedAt  time.Time
}

// seedsRefreshInterval is how often a source is queried while no silo answers.
const seedsRefreshInterval = time.Second

// get returns the latest known addresses, and the error of the last attempt to refresh them.
func (s *seeds) get(ctx context.Context) ([]string, error) {
	if s.refreshedAt.IsZero() || time.Since(s.refreshedAt) >= seedsRefreshInterval {
		addrs, err := s.source.Seeds(ctx)
		if err == nil && s.checkTrusted != nil {
			err = s.checkTrusted(addrs)
		}
		if err == nil {
			s.addrs = addrs
		}

		s.err = err
		s.refreshedAt = time.Now()
	}

	return s.addrs, s.err
}

// maxConcurrentRequests is how many addresses are asked at the same time. An address that does not respond at all costs a second.
const maxConcurrentRequests = 8

// rampUpInterval is how often askAny doubles the number of addresses that it asks at the same time.
const rampUpInterval = 100 * time.Millisecond

// askAny calls ask for the addresses in random order. It begins with maxConcurrentRequests at a time, and asks more while they are
// silent, so that many silent addresses cost little more time than one. It returns nil as soon as one call has succeeded and
// the others have ended. Otherwise it returns the errors by address, in a map that is not nil.
func askAny(ctx context.Context, addrs []string, ask func(ctx context.Context, addr string) error) map[string]error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	rampUp := time.NewTicker(rampUpInterval)
	defer rampUp.Stop()

	type answer struct {
		addr string
		err  error
	}
	answers := make(chan answer) // unbuffered: the loop below takes every answer

	waiting := shuffled(addrs)
	running := 0
	limit := maxConcurrentRequests
	found := false
	reasons := map[string]error{}
	for {
		for len(waiting) > 0 && running < limit && ctx.Err() == nil {
			addr := waiting[0]
			waiting = waiting[1:]
			running++
			go func() { answers <- answer{addr, ask(ctx, addr)} }()
		}
		if running == 0 {
			break
		}

		select {
		case <-rampUp.C:
			limit = min(2*limit, len(addrs))
		case a := <-answers:
			running--
			if a.err != nil {
				reasons[a.addr] = a.err
				continue
			}

			found = true
			cancel()
		}
	}

	if found {
		return nil
	}
	return reasons
}

// shuffled returns a copy in random order.
func shuffled(addrs []string) []string {
	addrs = slices.Clone(addrs)
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })

	return addrs
}

// foreignErrors returns the *actor.Foreign errors among failures, which mean that two nodes do not belong to the same cluster.
func foreignErrors(failures map[string]error) (all []error) {
	for _, err := range failures {
		if foreign := (*actor.Foreign)(nil); errors.As(err, &foreign) {
			all = append(all, foreign)
		}
	}

	return all
}

func errorTexts(errs map[string]error) map[string]string {
	all := map[string]string{}
	for addr, err := range errs {
		all[addr] = err.Error()
		if foreign := (*actor.Foreign)(nil); errors.As(err, &foreign) {
			all[addr] = strings.TrimPrefix(foreign.Error(), addr+": ") // omit the description of the failed request
		}
	}

	return all
}
