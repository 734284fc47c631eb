package live

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// The Watcher runs on the silo that serves the dashboard, and has no loop of its own. A request for state.json calls Look, which
// runs a poll unless the last one is recent. A poll asks each member on a goroutine of its own, waits for pollWait at
// most, and builds a snapshot from all that is known by then. Late answers are kept for the next snapshot.

// Cluster is how a Watcher reaches the silos. Its methods are called from many goroutines.
type Cluster interface {
	// Members returns the members as this silo knows them, or an error that explains why it belongs to no cluster now.
	Members() ([]Member, error)
	// Ask asks a member for its metrics: directly if via is empty, else through the member with that id. A silo of an
	// older build answers without metrics.
	Ask(ctx context.Context, id, via string) (*Figures, error)
}

// Member is a silo as the membership has it.
type Member struct {
	ID      string            `json:"id"`
	Addr    string            `json:"addr"`
	State   string            `json:"state"` // joining, active, leaving, dead or StateAbsent
	Self    bool              `json:"self,omitempty"`
	Voter   bool              `json:"voter,omitempty"`
	Slots   int               `json:"slots"`
	Moving  int               `json:"moving,omitempty"`
	Version string            `json:"version,omitempty"`
	Labels  map[string]string `json:"labels,omitempty"`
}

// StateAbsent is the state of a silo that is in the Raft group of the membership log, but not in the membership: it has not
// joined.
const StateAbsent = "absent"

// The other states that the dashboard tells apart.
const (
	stateJoining = "joining"
	stateDead    = "dead"
)

const (
	// Patience is how long a silo may take to answer before the dashboard reports it as not answering.
	Patience = 2 * time.Second
	// Unwatched is the idle time after which the watcher drops what it knows, because nobody has looked at the dashboard.
	Unwatched = 10 * time.Second

	minPollInterval = 800 * time.Millisecond // however many dashboards are open
	pollWait        = 500 * time.Millisecond // later answers count for the next snapshot
	rateWindow      = 5.0                    // seconds
)

// Watcher gathers the metrics of all silos. It does nothing while nobody calls Look.
type Watcher struct {
	lifetime context.Context
	cluster  Cluster

	pollMu sync.Mutex // held for a poll; taken before mu
	last   *Snapshot
	polls  int

	mu    sync.Mutex
	silos map[string]*watchedSilo
}

// watchedSilo is what is known of a member.
type watchedSilo struct {
	Member
	samples          []*Figures           // of one incarnation, the oldest first; none from an older build
	answeredAt       time.Time            // when it last answered, directly or through another silo
	waitingSince     time.Time            // when it was first asked after that answer; zero if it has not been asked since
	failure          error                // the error of the last direct request that has ended
	answeredDirectly bool                 // the last direct request has been answered
	differsSince     map[string]time.Time // since when its variables have differed from each peer's
}

// NewWatcher returns a watcher whose requests end with the context lifetime.
func NewWatcher(lifetime context.Context, c Cluster) *Watcher {
	return &Watcher{lifetime: lifetime, cluster: c}
}

// Look returns the state of the cluster. It takes half a second at most, even if silos do not answer. Callers share the
// result, and must not change it.
func (w *Watcher) Look() *Snapshot {
	w.pollMu.Lock()
	defer w.pollMu.Unlock()

	start := time.Now()
	if w.last != nil && start.Sub(w.last.At) < minPollInterval {
		return w.last
	}

	members, err := w.cluster.Members()
	if err != nil || w.last == nil || start.Sub(w.last.At) > Unwatched {
		w.mu.Lock()
		w.silos = nil
		w.mu.Unlock()
	}

	if err != nil {
		w.last = snapshotWithoutCluster(start, err)
		return w.last
	}

	answers, pending := w.askAll(members, start)
	timeout := time.After(pollWait)
	for ; pending > 0; pending-- {
		select {
		case <-answers:
		case <-timeout:
			pending = 0
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	w.last = snapshotOf(slices.Collect(maps.Values(w.silos)), time.Now())
	w.last.At = start
	return w.last
}

// askAll begins a poll. A silo that did not answer in the last poll is also asked through another silo, because only the link
// to it may be broken.
func (w *Watcher) askAll(members []Member, now time.Time) (ended <-chan struct{}, requests int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	previous := w.silos
	w.silos = make(map[string]*watchedSilo, len(members))
	w.polls = w.polls + 1

	var intermediaries []*watchedSilo
	for _, m := range members {
		s := previous[m.ID]
		if s == nil {
			s = &watchedSilo{answeredDirectly: true}
		}

		s.Member, w.silos[m.ID] = m, s
		if s.answeredDirectly && len(s.samples) > 0 && !m.Self {
			intermediaries = append(intermediaries, s)
		}
	}

	done := make(chan struct{}, 2*len(members)) // buffered for all requests, because nobody waits for late ones
	for _, m := range members {
		s := w.silos[m.ID]
		routes := []string{""}
		if !s.answeredDirectly && len(intermediaries) > 0 {
			routes = append(routes, w.chooseIntermediary(m.ID, intermediaries))
		}

		s.answeredDirectly = false
		if s.waitingSince.IsZero() {
			s.waitingSince = now
		}

		for _, via := range routes {
			requests++
			go func() {
				w.ask(s, m.ID, via)
				done <- struct{}{}
			}()
		}
	}

	return done, requests
}

// chooseIntermediary chooses the silo through which the member id is asked. It prefers a silo whose probes of that member are
// answered. Otherwise it rotates through the candidates, from one poll to the next.
func (w *Watcher) chooseIntermediary(id string, candidates []*watchedSilo) string {
	for i := range candidates {
		candidate := candidates[(w.polls+i)%len(candidates)]
		if p := candidate.newest().Peers[id]; p.RoundTrip > 0 && p.Unanswered == 0 {
			return candidate.ID
		}
	}

	return candidates[w.polls%len(candidates)].ID
}

func (w *Watcher) ask(s *watchedSilo, id, via string) {
	ctx, cancel := context.WithTimeout(w.lifetime, Patience)
	defer cancel()

	f, err := w.cluster.Ask(ctx, id, via)
	if err != nil && ctx.Err() != nil {
		err = errNoAnswer
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if via == "" {
		s.failure = err
		s.answeredDirectly = s.answeredDirectly || err == nil
	}

	if err == nil {
		s.recordAnswer(f, time.Now())
	}
}

var errNoAnswer = errors.New("no answer within " + Patience.String())

// recordAnswer records an answer, and drops samples that are older than rateWindow. f is nil if the silo has an older build.
func (s *watchedSilo) recordAnswer(f *Figures, now time.Time) {
	s.answeredAt = now
	s.waitingSince = time.Time{}
	last := s.newest()
	switch {
	case f == nil:
		s.samples = nil
		s.differsSince = nil
		return
	case last == nil || f.Run > last.Run:
		s.samples = nil
		s.differsSince = nil
	case f.Run < last.Run || f.Clock <= last.Clock: // another answer has overtaken it
		return
	}

	s.samples = append(s.samples, f)
	for len(s.samples) > 2 && f.Clock-s.samples[0].Clock > rateWindow {
		s.samples = s.samples[1:]
	}

	differs := map[string]time.Time{}
	for id, p := range f.Peers {
		if since, wasDiffering := s.differsSince[id]; p.Differing > 0 && wasDiffering {
			differs[id] = since
		} else if p.Differing > 0 {
			differs[id] = now
		}
	}

	s.differsSince = differs
}

func (s *watchedSilo) newest() *Figures {
	if len(s.samples) == 0 {
		return nil
	}
	return s.samples[len(s.samples)-1]
}

// isSilent reports whether the silo has kept the watcher waiting for too long.
func (s *watchedSilo) isSilent(now time.Time) bool {
	return !s.waitingSince.IsZero() && now.Sub(s.waitingSince) >= Patience
}

// rate returns the growth of a counter per second. A counter that decreases has been reset.
func (s *watchedSilo) rate(counter func(*Figures) uint64) float64 {
	if len(s.samples) < 2 {
		return 0
	}

	increase := 0.0
	for i, f := range s.samples[1:] {
		if before, now := counter(s.samples[i]), counter(f); now > before {
			increase += float64(now - before)
		}
	}

	return increase / max(s.newest().Clock-s.samples[0].Clock, 0.1)
}
