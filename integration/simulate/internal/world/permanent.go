package world

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// reportWithin is how long the status may take to show a fault.
const reportWithin = 30 * time.Second

// faultsOfOneSilo are the lasting faults that leave all links among the other silos intact.
var faultsOfOneSilo = []string{"pause", "no-inbound", "no-outbound"}

// checkMajorityGoesOn requires that the client, and all silos but the faulty one, can commit and can write at Majority. The probes
// have different keys and are spread over seconds, so that they also notice if slots or leadership keep returning to that silo.
func (w *world) checkMajorityGoesOn(faulty *node, timeout time.Duration) {
	const probes, spread = 4, 5 * time.Second

	places := []*place{w.main.clientPlace()}
	for _, n := range w.main.nodes() {
		if n == faulty {
			continue
		}

		p := n.serving.Load()
		if p == nil {
			w.fail("availability", "%s does not serve, although only %s has a fault", n.addr, faulty.addr)
			continue
		}
		places = append(places, &p.place)
	}

	var probing sync.WaitGroup
	for _, at := range slices.Repeat(places, probes) {
		probing.Go(func() {
			time.Sleep(upTo(spread))
			w.verify("availability", w.within("a transaction and a write at Majority, at "+at.name, timeout, func(ctx context.Context) error {
				return w.probeAt(ctx, at.Caller, variable.Majority)
			}))
		})
	}
	probing.Wait()
}

// checkPermanentFault causes a fault that outlasts the check. Either work goes on at every place, or the status is not healthy.
func (w *world) checkPermanentFault() {
	const timeout, probes = 8 * time.Second, 8
	kinds := []string{"cut", "cut", "one-way", "one-way", "no-inbound", "no-inbound", "no-outbound", "slow-link", "partition", "pause", "pause"}
	if chosen := w.plan.Chosen(kinds); len(chosen) > 0 {
		kinds = chosen // so that --set can steer this fault too
	}

	kind := pick(kinds...)
	allLinks := kind == "one-way" && !oneIn(3)
	mustGoOn := (allLinks || slices.Contains(faultsOfOneSilo, kind)) && len(w.main.nodes()) >= 3
	if mustGoOn {
		w.eventually("recovery", w.main.healthy) // A healthy status promises that each log can do without one silo.
	}

	w.note("=== a fault that does not heal")
	lasting, heal := context.WithCancel(context.Background())
	defer w.work.Wait()
	defer heal()

	f := w.newFault(lasting, w.main, reportWithin+4*timeout)
	f.a = pick(f.a, f.leader())
	f.allLinks = allLinks

	for f.b == f.a && len(w.main.nodes()) > 1 {
		f.b = pick(w.main.nodes()...)
	}

	w.work.Go(func() { f.cause(kind) })
	time.Sleep(reportWithin)
	if mustGoOn {
		w.checkMajorityGoesOn(f.a, timeout)
	}

	// A silo with slow links may be removed and admitted in turns. Its probes can fail just before it serves again.
	before := f.status()
	var failures list[error]
	var successes atomic.Int64
	var probing sync.WaitGroup
	for _, at := range slices.Repeat(w.main.places(), probes) {
		probing.Go(func() {
			time.Sleep(upTo(time.Second))
			err := w.within("a probe", timeout, func(ctx context.Context) error { return w.probe(ctx, at.Caller) })
			if err == nil {
				successes.Add(1)
			} else if !errors.Is(err, grains.ErrOverloaded) {
				failures.add(fmt.Errorf("at %s: %w", at.name, err))
			}
		})
	}

	probing.Wait()
	if len(failures.all()) == 0 && successes.Load() > 0 {
		w.count("work goes on under a permanent fault")
		return
	}

	status := f.status()
	if status.Healthy() {
		status = before
	}
	if status.Healthy() || len(status.Silos) == 0 && len(w.main.nodes()) > 1 {
		w.fail("status", "%d probes have succeeded, and the status has the problems %q. Probes have failed with %v",
			successes.Load(), status.Problems, failures.all())
	}

	w.note("the status says: %q", status.Problems)
	w.count("the status shows a permanent fault")
}
