package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A process must not read an older output of a view than it has read before. Two events could make it do so: its job (one of its
// keys) moves to a silo whose copy lags, or its copy regresses because an operator has restarted from older inputs. After either,
// the process waits for a refresh of the copy. Other readers do not wait.
//
// A refresh is a barrier through the graph. The copy sends a request to its instance, each operator sends requests to its inputs,
// and each ingress (the instance of a source) fetches the data of the other silos. Each instance answers with its position (see
// frontier.go) once it has reached the positions that its inputs returned. The copy then includes everything that the silos had
// when the refresh began, and therefore everything that any copy had shown to readers by then.

// errRestarted ends a refresh during which an instance upstream has moved or restarted. The next attempt follows the new
// instance.
var errRestarted = errors.New("an operator has moved or restarted")

// firstPollDelay is the initial delay when polling for a position. The delay doubles up to timing.tick.
const firstPollDelay = time.Millisecond / 4

// refresher runs one refresh at a time. All callers that arrive during a refresh share the next one.
type refresher struct {
	mu      sync.Mutex
	running bool
	next    *refreshResult
}

type refreshResult struct {
	done chan struct{} // closed when err is set
	err  error
}

// run returns the result of a call of refresh that starts after run was called. The refresh continues even if ctx ends.
func (r *refresher) run(ctx context.Context, f *Follower, refresh func() error) error {
	r.mu.Lock()
	if r.next == nil {
		r.next = &refreshResult{done: make(chan struct{})}
	}
	result := r.next
	if !r.running {
		r.running = f.tasks.TryGo(func() { r.serve(refresh) })
	}
	r.mu.Unlock()

	select {
	case <-result.done:
		return result.err
	case <-f.lifetime.Done():
		return ErrStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (r *refresher) serve(refresh func() error) {
	for {
		r.mu.Lock()
		result := r.next
		r.next = nil
		r.running = result != nil
		r.mu.Unlock()

		if result == nil {
			return
		}

		result.err = refresh()
		close(result.done)
	}
}

// freshness determines which jobs may read an outputCopy. The copy's mu guards it.
type freshness struct {
	valid       bool   // the copy has not regressed since its last refresh
	token       uint64 // the last refresh began after the slots with fencing tokens up to this value had moved here
	regressions uint64 // how often the copy may have regressed

	wantedToken uint64    // the highest fencing token for which a job has waited
	wantedSince time.Time // when jobs started waiting or retrying; zero after a refresh
	lastWanted  time.Time // when a job last waited or retried
	lastErr     error     // the result of the last refresh
}

func (f *freshness) suffices(token uint64) bool { return f.valid && token <= f.token }

// invalidate records that the copy may have regressed.
func (f *freshness) invalidate() {
	f.valid = false
	f.regressions++
}

// followFresh is Follow for a job with a fencing token. It waits until the job may read the copy.
func (h *Host) followFresh(ctx context.Context, node string, token uint64) (wire.Followed, error) {
	followed, err := h.config.Engine.Follow(ctx, node)
	if err != nil {
		return nil, err
	}

	c, isCopy := followed.(*outputCopy)
	if !isCopy || faults.Is(faults.ProcessViews) {
		return followed, nil
	}
	if err := h.awaitFresh(ctx, c, token); err != nil {
		return nil, fmt.Errorf("view %s: catching up with its sources: %w", node, err)
	}

	return c, nil
}

// awaitFresh refreshes a copy until it suffices for a token. Once jobs have waited for timing.request, it fails without waiting,
// so that they do not occupy the workers of other processes. Their retries keep the refresh going.
func (h *Host) awaitFresh(ctx context.Context, c *outputCopy, token uint64) error {
	since, mustWait := c.requestRefresh(token, 2*h.timing.request)
	if !mustWait {
		return nil
	}

	ctx, cancel := context.WithDeadline(ctx, since.Add(h.timing.request))
	defer cancel()

	for delay := firstPollDelay; ; delay = backoff.Next(delay, h.timing.heartbeat) {
		err := c.refresher.run(ctx, h.Follower, func() error { return h.refreshCopy(c) })
		if _, mustWait := c.requestRefresh(token, 2*h.timing.request); !mustWait {
			return nil
		}
		if _, readErr := c.readError(); readErr != nil {
			return readErr
		}
		if !backoff.Sleep(ctx, delay) {
			return errors.Join(context.Cause(ctx), c.refreshError(err))
		}
	}
}

// requestRefresh reports whether a job with the given token must wait for a refresh, and when jobs started waiting. That time is
// reset if no job has asked for longer than maxIdle.
func (f *outputCopy) requestRefresh(token uint64, maxIdle time.Duration) (since time.Time, mustWait bool) {
	f.mu.RLock()
	suffices := f.fresh.suffices(token)
	f.mu.RUnlock()

	if suffices {
		return time.Time{}, false
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if f.fresh.suffices(token) {
		return time.Time{}, false
	}

	f.fresh.wantedToken = max(f.fresh.wantedToken, token)
	now := time.Now()
	if f.fresh.wantedSince.IsZero() || now.Sub(f.fresh.lastWanted) > maxIdle { // The earlier jobs have left.
		f.fresh.wantedSince = now
	}
	f.fresh.lastWanted = now

	return f.fresh.wantedSince, true
}

// refreshError returns the error of the last refresh, or fallback if there is none.
func (f *outputCopy) refreshError(fallback error) error {
	f.mu.RLock()
	defer f.mu.RUnlock()

	if f.fresh.lastErr != nil {
		return f.fresh.lastErr
	}

	return fallback
}

// refreshCopy is one attempt to refresh a copy for the jobs that wait.
func (f *Follower) refreshCopy(c *outputCopy) error {
	c.mu.RLock()
	before := c.fresh
	c.mu.RUnlock()

	if before.suffices(before.wantedToken) {
		return nil
	}

	token := max(before.wantedToken, f.messenger.views.Current().Number)
	progress := func(goal wire.Frontier) (reached, restarted bool) {
		c.mu.RLock()
		defer c.mu.RUnlock()

		return hasReached(c.frontier, goal), c.fresh.regressions != before.regressions
	}

	ctx, cancel := context.WithTimeout(f.lifetime, f.timing.run)
	defer cancel()

	activeSubscription := c.activeSubscription()
	if activeSubscription == nil {
		return errRestarted
	}

	goal, err := activeSubscription.refresh(ctx, func() bool { return c.activeSubscription() != activeSubscription })
	if err == nil {
		err = awaitProgress(ctx, f.timing, func() (bool, bool) {
			reached, restarted := progress(goal)
			return reached, restarted || c.activeSubscription() != activeSubscription
		})
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if err == nil && c.fresh.regressions != before.regressions {
		err = errRestarted
	}

	c.fresh.lastErr = err
	if err == nil {
		c.fresh.valid = true
		c.fresh.token = token
		c.fresh.wantedSince = time.Time{}
	}

	return err
}

// hasReached reports whether an output is at a position or beyond it. Each output has reached the zero position.
func hasReached(output frontiers, goal wire.Frontier) bool {
	return goal == wire.Frontier{} || covers(output.position(), goal)
}

// awaitProgress polls until a position is reached. It fails if an instance upstream has restarted.
func awaitProgress(ctx context.Context, t timing, progress func() (reached, restarted bool)) error {
	for delay := firstPollDelay; ; delay = backoff.Next(delay, t.tick) {
		reached, restarted := progress()

		switch {
		case restarted:
			return errRestarted
		case reached:
			return nil
		case !backoff.Sleep(ctx, delay):
			return fmt.Errorf("waiting for the changes of an operator: %w", context.Cause(ctx))
		}
	}
}

// refresh makes the subscription's instance catch up with its sources, and returns the position that the instance has reached. It
// gives up when the subscription moves, or when abandoned reports true. A silo whose format is older than view.CausalFormat cannot
// refresh, so the result is then the zero position.
func (sub *subscription) refresh(ctx context.Context, abandoned func() bool) (wire.Frontier, error) {
	upstream := sub.location()
	if upstream.ID == "" {
		return wire.Frontier{}, errNoOwner
	}
	if upstream.ID != sub.messenger.self && upstream.Format() < view.CausalFormat {
		return wire.Frontier{}, nil
	}

	sub.mu.Lock()
	incarnation := sub.rx.incarnation
	sub.mu.Unlock()

	var watcher sync.WaitGroup
	defer watcher.Wait()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	watcher.Go(func() {
		for backoff.Sleep(ctx, sub.timing.tick) {
			if !sub.location().same(upstream) || abandoned() {
				cancel(errRestarted)
			}
		}
	})

	answer, err := sub.messenger.call(ctx, upstream, message{Type: requestRefresh, Incarnation: incarnation})
	if err != nil {
		return wire.Frontier{}, fmt.Errorf("operator %s at silo %s: %w", parseInstanceID(sub.node).node, upstream.Addr, err)
	}
	if answer.Type != answerCurrent {
		return wire.Frontier{}, answer.refusalError(upstream.Member)
	}

	return wire.Frontier{Ingress: answer.Incarnation, Number: answer.To}, nil
}

// location returns where sub last subscribed.
func (sub *subscription) location() location {
	sub.upstreamMu.Lock()
	defer sub.upstreamMu.Unlock()

	return sub.at
}

// answerRefresh answers requestRefresh.
func (h *Host) answerRefresh(ctx context.Context, m *message) *message {
	s := h.findRunning(m)
	if s == nil || s.out.incarnation != m.Incarnation {
		return refusalFor(errRestarted)
	}

	if err := s.refresher.run(ctx, h.Follower, s.refresh); err != nil {
		return refusalFor(err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.out.heartbeatDue && !s.ended { // The subscriber would otherwise learn the position only at the next heartbeat.
		s.out.sendHeartbeat(h.messenger.now())
	}

	return &message{Type: answerCurrent, Incarnation: s.refreshed.Ingress, To: s.refreshed.Number}
}

// refresh makes the output include the current data of all sources, and sets s.refreshed.
func (s *operatorInstance) refresh() error {
	ctx, cancel := context.WithTimeout(s.lifetime, s.host.timing.run)
	defer cancel()

	if s.origin != nil {
		return s.refreshSource(ctx)
	}

	return s.refreshInputs(ctx)
}

func (s *operatorInstance) refreshSource(ctx context.Context) error {
	if err := s.origin.catchUp(ctx); err != nil {
		return err
	}

	drained := make(chan struct{})
	select {
	case s.drain <- drained:
	case <-ctx.Done():
		return errRestarted
	}

	select {
	case <-drained:
	case <-ctx.Done():
		return errRestarted
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.ended {
		return errRestarted
	}

	s.refreshed = s.out.frontier.position()

	return nil
}

func (s *operatorInstance) refreshInputs(ctx context.Context) error {
	s.mu.Lock()
	regressions := s.regressions
	s.mu.Unlock()

	goals := make([]wire.Frontier, len(s.ports))
	inputs, groupCtx := errgroup.WithContext(ctx)
	for i := range s.ports {
		inputs.Go(func() (err error) {
			goals[i], err = s.ports[i].subscription.refresh(groupCtx, func() bool { return false })
			return err
		})
	}
	if err := inputs.Wait(); err != nil {
		return err
	}

	return awaitProgress(ctx, s.host.timing, func() (reached, restarted bool) {
		s.mu.Lock()
		defer s.mu.Unlock()

		if s.ended || s.regressions != regressions {
			return false, true
		}
		for i, goal := range goals {
			if !hasReached(s.ports[i].frontier, goal) {
				return false, false
			}
		}

		s.refreshed = s.out.frontier.position()

		return true, false
	})
}

// catchUp fetches the data of the other silos. So that a broken connection does not stop processes, it ignores silos that do not
// answer in two cases: if the silos that have answered are certainly a majority of each variable's replicas, or if this ingress
// has run for takeoverTime. By then, replication has delivered everything that an earlier ingress had shown to readers.
func (r variableOrigin) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.host.timing.request)
	defer cancel()

	isNew := time.Since(r.startedAt) <= takeoverTime
	if isNew && r.host.config.Views.Current().IsRestarting() {
		return errors.New("most silos are still starting")
	}

	source := r.node.Source
	unanswered := r.host.variables.Gather(ctx, source, r.has)
	if unanswered == 0 || !isNew {
		return nil
	}

	storageSilos := r.host.config.Views.Current().Keepers()
	if 2*unanswered < len(storageSilos) && r.host.reachable(source, 2*unanswered) {
		return nil
	}

	return fmt.Errorf("%d of the silos with variables of %s do not answer", unanswered, source)
}

func (s indexOrigin) catchUp(ctx context.Context) error {
	if lagging, ok := s.Indexes.(LaggingIndexes); ok {
		return lagging.CatchUp(ctx, s.index)
	}

	return nil
}
