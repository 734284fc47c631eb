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

// Seeds are the addresses that Config.Silos yields. Clients (membership.go) and inspections (inspect.go) try them by askAny,
// and fail with NoSilo if none answers.

// NoSilo is the error of [Connect] and [Inspect] when no silo answered. It wraps the context's error, or an
// *actor.Foreign for each silo that belongs to another cluster or does not accept the client as part of its own.
type NoSilo struct {
	// Reasons says for each address why there was no answer. If a source yielded no addresses, or no new ones, the
	// reason is under the name of the source.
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

// maxReasons is how many addresses an error tells of.
const maxReasons = 8

// seeds remembers for a moment what a source said. It is for one goroutine at a time.
type seeds struct {
	source  discovery.Source
	trusted func([]string) error // nil: all are
	addrs   []string
	err     error
	asked   time.Time
}

// seedsEvery is how often a source is asked while nobody answers.
const seedsEvery = time.Second

// get returns the newest addresses that there are, and the error of asking for newer ones.
func (s *seeds) get(ctx context.Context) ([]string, error) {
	if s.asked.IsZero() || time.Since(s.asked) >= seedsEvery {
		addrs, err := s.source.Seeds(ctx)
		if err == nil && s.trusted != nil {
			err = s.trusted(addrs)
		}
		if err == nil {
			s.addrs = addrs
		}

		s.err = err
		s.asked = time.Now()
	}

	return s.addrs, s.err
}

// asksAtOnce is how many addresses are asked at the same time. An address that does not even refuse costs a second.
const asksAtOnce = 8

// widenEvery is how often askAny doubles the number of addresses that it asks at the same time.
const widenEvery = 100 * time.Millisecond

// askAny calls ask for the addresses in random order. It begins with asksAtOnce at a time, and asks more while they are
// silent, so that many silent addresses cost little more time than one. It returns nil as soon as one call has succeeded and
// the others have ended. Otherwise it returns the errors by address, in a map that is not nil.
func askAny(ctx context.Context, addrs []string, ask func(ctx context.Context, addr string) error) map[string]error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	widen := time.NewTicker(widenEvery)
	defer widen.Stop()

	type answer struct {
		addr string
		err  error
	}
	answers := make(chan answer) // unbuffered: the loop below takes every answer

	waiting := shuffled(addrs)
	running := 0
	limit := asksAtOnce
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
		case <-widen.C:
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

// foreigners are those of the errors that say that two nodes do not belong together.
func foreigners(refused map[string]error) (all []error) {
	for _, err := range refused {
		if foreign := (*actor.Foreign)(nil); errors.As(err, &foreign) {
			all = append(all, foreign)
		}
	}

	return all
}

func texts(errs map[string]error) map[string]string {
	all := map[string]string{}
	for addr, err := range errs {
		all[addr] = err.Error()
		if foreign := (*actor.Foreign)(nil); errors.As(err, &foreign) {
			all[addr] = strings.TrimPrefix(foreign.Error(), addr+": ") // without the request that it ended
		}
	}

	return all
}
