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

// A process must not read an older output of a view than it has read before. Two events could make it do so: its job moves to
// a silo whose copy lags, or its copy goes back because an operator has restarted from older inputs. After either, the process
// waits for a refresh of the copy. Other readers do not wait.
//
// A refresh is a barrier through the graph. The copy asks its instance, each operator asks its inputs, and each ingress fetches
// what the other silos have. Each answers with its position once it has applied the positions of its inputs. The copy then
// includes all that the silos had when the refresh began, and therefore all that any copy had shown by then.

// errRestarted ends a refresh during which an instance upstream has moved or restarted. The next attempt follows the new one.
var errRestarted = errors.New("an operator has moved or restarted")

// firstPoll is the first pause of those who wait for a position. It doubles up to timing.tick.
const firstPoll = time.Millisecond / 4

// refresher runs one refresh at a time. All who ask during a refresh share the next one.
type refresher struct {
	mu      sync.Mutex
	running bool
	next    *refreshResult
}

type refreshResult struct {
	done chan struct{} // closed when err is set
	err  error
}

// run returns the result of a call of refresh that begins after this call has. That call continues if ctx ends.
func (r *refresher) run(ctx context.Context, f *Follower, refresh func() error) error {
	r.mu.Lock()
	if r.next == nil {
		r.next = &refreshResult{done: make(chan struct{})}
	}
	result := r.next
	if !r.running {
		r.running = f.work.TryGo(func() { r.serve(refresh) })
	}
	r.mu.Unlock()

	select {
	case <-result.done:
		return result.err
	case <-f.life.Done():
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

// freshness says which jobs may read an outputCopy. The copy's mu guards it.
type freshness struct {
	valid  bool   // the copy has not gone back since its last refresh
	token  uint64 // that refresh began after the slots with tokens up to this one had moved here
	breaks uint64 // how often the copy may have gone back

	wanted      uint64    // the highest token for which a job has waited
	wantedSince time.Time // since when jobs have been waiting or retrying; zero after a refresh
	lastWanted  time.Time // when a job has last done so
	lastErr     error     // of the last refresh
}

func (f *freshness) suffices(token uint64) bool { return f.valid && token <= f.token }

// invalidate notes that the copy may have gone back.
func (f *freshness) invalidate() {
	f.valid = false
	f.breaks++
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
	since, mustWait := c.wantFresh(token, 2*h.timing.request)
	if !mustWait {
		return nil
	}

	ctx, cancel := context.WithDeadline(ctx, since.Add(h.timing.request))
	defer cancel()

	for pause := firstPoll; ; pause = backoff.Next(pause, h.timing.beat) {
		err := c.refresher.run(ctx, h.Follower, func() error { return h.refreshCopy(c) })
		if _, mustWait := c.wantFresh(token, 2*h.timing.request); !mustWait {
			return nil
		}
		if _, broken := c.broken(); broken != nil {
			return broken
		}
		if !backoff.Sleep(ctx, pause) {
			return errors.Join(context.Cause(ctx), c.refreshError(err))
		}
	}
}

// wantFresh reports whether a job with a token must wait for a refresh, and since when jobs have been waiting.
func (f *outputCopy) wantFresh(token uint64, patience time.Duration) (since time.Time, mustWait bool) {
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

	f.fresh.wanted = max(f.fresh.wanted, token)
	now := time.Now()
	if f.fresh.wantedSince.IsZero() || now.Sub(f.fresh.lastWanted) > patience { // The earlier jobs have left.
		f.fresh.wantedSince = now
	}
	f.fresh.lastWanted = now

	return f.fresh.wantedSince, true
}

// refreshError returns why the last refresh has failed, or else fallback.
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

	if before.suffices(before.wanted) {
		return nil
	}

	token := max(before.wanted, f.peers.views.Current().Number)
	progress := func(goal wire.Frontier) (reached, restarted bool) {
		c.mu.RLock()
		defer c.mu.RUnlock()

		return hasReached(c.frontier, goal), c.fresh.breaks != before.breaks
	}

	ctx, cancel := context.WithTimeout(f.life, f.timing.run)
	defer cancel()

	feeding := c.feeding()
	if feeding == nil {
		return errRestarted
	}

	goal, err := feeding.refresh(ctx, func() bool { return c.feeding() != feeding })
	if err == nil {
		err = awaitProgress(ctx, f.timing, func() (bool, bool) {
			reached, restarted := progress(goal)
			return reached, restarted || c.feeding() != feeding
		})
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if err == nil && c.fresh.breaks != before.breaks {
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
	for pause := firstPoll; ; pause = backoff.Next(pause, t.tick) {
		reached, restarted := progress()

		switch {
		case restarted:
			return errRestarted
		case reached:
			return nil
		case !backoff.Sleep(ctx, pause):
			return fmt.Errorf("waiting for the changes of an operator: %w", context.Cause(ctx))
		}
	}
}

// refresh has the link's instance catch up with its sources, and returns the position that it has reached. It gives up when the
// link moves, or when abandoned reports true. A silo of an earlier release cannot refresh, and gives the zero position.
func (l *link) refresh(ctx context.Context, abandoned func() bool) (wire.Frontier, error) {
	at := l.location()
	if at.ID == "" {
		return wire.Frontier{}, errNoOwner
	}
	if at.ID != l.peers.self && at.Format() < view.CausalFormat {
		return wire.Frontier{}, nil
	}

	l.mu.Lock()
	incarnation := l.rx.incarnation
	l.mu.Unlock()

	var watcher sync.WaitGroup
	defer watcher.Wait()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	watcher.Go(func() {
		for backoff.Sleep(ctx, l.timing.tick) {
			if !l.location().same(at) || abandoned() {
				cancel(errRestarted)
			}
		}
	})

	answer, err := l.peers.ask(ctx, at, message{Type: askRefresh, Incarnation: incarnation})
	if err != nil {
		return wire.Frontier{}, fmt.Errorf("operator %s at silo %s: %w", siteOf(l.node).node, at.Addr, err)
	}
	if answer.Type != answerCurrent {
		return wire.Frontier{}, answer.refusalBy(at.Member)
	}

	return wire.Frontier{Ingress: answer.Incarnation, Number: answer.To}, nil
}

// location returns where the link has last subscribed.
func (l *link) location() location {
	l.upstreamMu.Lock()
	defer l.upstreamMu.Unlock()

	return l.at
}

// answerRefresh answers askRefresh.
func (h *Host) answerRefresh(ctx context.Context, m *message) *message {
	s := h.running(m)
	if s == nil || s.out.incarnation != m.Incarnation {
		return refused(errRestarted)
	}

	if err := s.refresher.run(ctx, h.Follower, s.refresh); err != nil {
		return refused(err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.out.untold && !s.ended { // The subscriber would otherwise learn the position only at the next heartbeat.
		s.out.beat(h.peers.now())
	}

	return &message{Type: answerCurrent, Incarnation: s.refreshed.Ingress, To: s.refreshed.Number}
}

// refresh makes the output include all that the sources have now, and sets s.refreshed.
func (s *operatorInstance) refresh() error {
	ctx, cancel := context.WithTimeout(s.life, s.host.timing.run)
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
	breaks := s.breaks
	s.mu.Unlock()

	goals := make([]wire.Frontier, len(s.ports))
	inputs, asking := errgroup.WithContext(ctx)
	for i := range s.ports {
		inputs.Go(func() (err error) {
			goals[i], err = s.ports[i].link.refresh(asking, func() bool { return false })
			return err
		})
	}
	if err := inputs.Wait(); err != nil {
		return err
	}

	return awaitProgress(ctx, s.host.timing, func() (reached, restarted bool) {
		s.mu.Lock()
		defer s.mu.Unlock()

		if s.ended || s.breaks != breaks {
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

// catchUp fetches what the other silos have. So that a broken link stops no process, it goes on without silos that do not answer
// in two cases: the others are surely a majority of each variable's replicas, or this ingress has run for takeoverTime. In that
// time, replication has brought it what an earlier ingress had shown.
func (r variableOrigin) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.host.timing.request)
	defer cancel()

	isNew := time.Since(r.began) <= takeoverTime
	if isNew && r.host.config.Views.Current().IsRestarting() {
		return errors.New("most silos are still starting")
	}

	source := r.node.Source
	unheard := r.host.variables.Gather(ctx, source, r.has)
	if unheard == 0 || !isNew {
		return nil
	}

	keepers := r.host.config.Views.Current().Keepers()
	if 2*unheard < len(keepers) && r.host.reachable(source, 2*unheard) {
		return nil
	}

	return fmt.Errorf("%d of the silos with variables of %s do not answer", unheard, source)
}

func (s indexOrigin) catchUp(ctx context.Context) error {
	if lagging, ok := s.Indexes.(LaggingIndexes); ok {
		return lagging.CatchUp(ctx, s.of)
	}

	return nil
}
