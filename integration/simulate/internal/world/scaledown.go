package world

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

const (
	// departureTime bounds a drain, and the wait for the end of a process.
	departureTime = 40 * time.Second
	// restartTime is how long a cluster waits for a voter that has stopped gracefully, before it takes the vote away.
	restartTime = 5 * time.Minute
)

var errNotStopped = errors.New("the silo has not stopped")

// scaleDown takes several silos away at once and for good, by drains and by SIGTERM, while the other faults go on. It continues
// after the faults until they are all gone. Their disks are never read again.
func (s *site) scaleDown() {
	w := s.w
	defer s.scalesDown.Store(false)

	w.hold(time.Second + upTo(w.stretched(3*time.Second)))
	w.count("fault scale-down")

	leaving := s.chooseLeaving()
	stopTogether(leaving)

	if oneIn(5) && !erases(w) { // An autoscaler only stops silos.
		s.awaitWholeness()
	} else {
		for _, n := range leaving {
			n.removeDespiteFaults()
		}
	}
	w.count(fmt.Sprintf("a scale-down takes %d silos away", len(leaving)))
}

// chooseLeaving returns at least two nodes if the cluster can spare them. The first node stays, so that Config.Join always
// leads to the cluster.
func (s *site) chooseLeaving() []*node {
	candidates := slices.Clone(s.nodes()[1:])
	rand.Shuffle(len(candidates), func(i, j int) { candidates[i], candidates[j] = candidates[j], candidates[i] })

	most := len(candidates) + 1 - plan.SilosAfterScaleDown

	return candidates[:min(most, pick(2, most, most))]
}

// stopTogether begins the shutdowns in the same instant or within a second, and returns when all have succeeded.
func stopTogether(nodes []*node) {
	spread := pick(0, 0, 100*time.Millisecond, time.Second)

	var stopping sync.WaitGroup
	for _, n := range nodes {
		stopping.Go(func() {
			time.Sleep(upTo(spread))
			n.stopForGood()
		})
	}
	stopping.Wait()
}

// stopForGood repeats a shutdown until one succeeds. In between, the supervisor starts the silo again, as the error advises.
func (n *node) stopForGood() {
	w := n.w
	for w.faulty.Err() == nil {
		if n.serving.Load() != nil && n.stopOnce() == nil {
			return
		}
		w.hold(100 * time.Millisecond)
	}

	w.eventually("removal", func(context.Context) error {
		if n.serving.Load() == nil {
			return fmt.Errorf("%s does not serve", n.addr)
		}

		return n.stopOnce()
	})
}

// stopOnce drains the silo or sends it SIGTERM. After nil, its supervisor has ended.
func (n *node) stopOnce() error {
	w := n.w
	if w.faulty.Err() == nil {
		w.count("a scale-down stops a silo during the faults")
	}

	err := n.requestDeparture()
	w.note("* the scale-down of %s has ended: %v", n.addr, err)
	if err != nil && !errors.Is(err, errNotStopped) && !w.plan.MayPreventHandover() {
		w.fail("removal", "%s has not stopped gracefully, although no fault prevents that: %v", n.addr, err)
	}

	return err
}

func (n *node) requestDeparture() error {
	ended := make(chan error, 1) // one: the supervisor never waits
	n.departure.Store(&ended)

	if n.orderDeparture() {
		select {
		case err := <-ended:
			return err
		case <-time.After(departureTime):
		}
	}

	if n.departure.CompareAndSwap(&ended, nil) {
		return errNotStopped
	}

	return <-ended
}

// orderDeparture reports whether the process is expected to end.
func (n *node) orderDeparture() bool {
	if oneIn(2) {
		n.w.note("* the scale-down sends SIGTERM to %s", n.addr)
		return n.tell(order{how: gracefully, timeout: shutdownTimeout})
	}

	n.w.note("* the scale-down drains %s", n.addr)
	err := n.w.within("a drain", departureTime, func(ctx context.Context) error { return n.site.admin.Drain(ctx, n.addr, nil) })
	n.w.note("* the drain of %s has ended: %v", n.addr, err)

	return err == nil || errors.Is(err, cluster.ErrNotHandedOver)
}

// departs tells a scale-down how a process has ended, if one waits for that. It reports whether the node stays down.
func (n *node) departs(problem error) bool {
	ended := n.departure.Swap(nil)
	if ended == nil {
		return false
	}

	n.retired.Store(problem == nil)
	*ended <- problem

	return problem == nil
}

// reasonToReturn says why the disk of a process that has ended is still needed. It is nil after a complete handover. The
// argument stopped is the result of the shutdown.
func (p *process) reasonToReturn(how ending, stopped error) error {
	switch {
	case how != gracefully:
		return fmt.Errorf("it %s", how)
	case stopped != nil:
		return stopped
	case p.warnedOfHandover.Load():
		return errors.New("its log warns that the handover is not complete")
	}

	return nil
}

// removeDespiteFaults removes the store of a silo that has stopped. The removal may be refused until the faults end.
func (n *node) removeDespiteFaults() {
	for n.w.hold(upTo(time.Second)) {
		err := n.w.within("a removal", 10*time.Second, n.tryRemove)
		n.w.note("* the removal of %s has ended: %v", n.addr, err)
		if err == nil {
			return
		}
	}

	n.remove()
}

// awaitWholeness waits until the smaller cluster has become healthy without an administrator.
func (s *site) awaitWholeness() {
	<-s.w.faulty.Done()

	for began := time.Now(); time.Since(began) < restartTime; time.Sleep(10 * time.Second) {
		if s.w.within("the status", 10*time.Second, s.healthy) == nil {
			break
		}
	}

	s.w.eventually("recovery", s.healthy)
	s.w.count("a scale-down removes no store")
}

// erases reports whether a workload erases data. An erasure waits for the directory of each silo that is not removed.
func erases(w *world) bool {
	return w.plan.On("erasure") || w.plan.On("accounts") || w.plan.On("regions") && w.plan.On("logins")
}
