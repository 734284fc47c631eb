package live

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// The Watcher runs on the silo that serves the page, and has no loop of its own. A request for state.json calls Look, which
// runs a round unless the last one is recent. A round asks each member on a goroutine of its own, waits for roundWait at
// most, and builds a snapshot from all that is known by then. Late answers are kept for the next snapshot.

// Cluster is how a Watcher reaches the silos. Its methods are called from many goroutines.
type Cluster interface {
	// Members returns the members as this silo knows them, or says why it belongs to no cluster now.
	Members() ([]Member, error)
	// Ask asks a member for its figures: directly if via is empty, else through the member with that id. A silo of an
	// older build answers without figures.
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

// The other states that the page tells apart.
const (
	stateJoining = "joining"
	stateDead    = "dead"
)

const (
	// Patience is how long a silo may take to answer before the page says that it does not.
	Patience = 2 * time.Second
	// Unwatched is the pause after which what was known is dropped: nobody has looked.
	Unwatched = 10 * time.Second

	roundEvery = 800 * time.Millisecond // at most, however many people look
	roundWait  = 500 * time.Millisecond // later answers count for the next snapshot
	rateWindow = 5.0                    // seconds
)

// Watcher gathers the figures of all silos. It does nothing while nobody calls Look.
type Watcher struct {
	life    context.Context
	cluster Cluster

	looking sync.Mutex // held for a round; taken before mu
	last    *Snapshot
	rounds  int

	mu    sync.Mutex
	silos map[string]*watched
}

// watched is what is known of a member.
type watched struct {
	Member
	samples  []*Figures           // of one incarnation, the oldest first; none from an older build
	answered time.Time            // when it last answered, directly or through another silo
	waiting  time.Time            // when it was first asked after that answer; zero if it was not
	failure  error                // of the last direct question that has ended
	direct   bool                 // the last direct question has been answered
	differs  map[string]time.Time // since when variables differ from those of each peer
}

// NewWatcher returns a watcher whose questions end with life.
func NewWatcher(life context.Context, c Cluster) *Watcher {
	return &Watcher{life: life, cluster: c}
}

// Look returns the state of the cluster. It takes half a second at most, even if silos do not answer. Callers share the
// result, and must not change it.
func (w *Watcher) Look() *Snapshot {
	w.looking.Lock()
	defer w.looking.Unlock()

	began := time.Now()
	if w.last != nil && began.Sub(w.last.At) < roundEvery {
		return w.last
	}

	members, err := w.cluster.Members()
	if err != nil || w.last == nil || began.Sub(w.last.At) > Unwatched {
		w.mu.Lock()
		w.silos = nil
		w.mu.Unlock()
	}

	if err != nil {
		w.last = snapshotWithoutCluster(began, err)
		return w.last
	}

	answers, questions := w.askAll(members, began)
	late := time.After(roundWait)
	for ; questions > 0; questions-- {
		select {
		case <-answers:
		case <-late:
			questions = 0
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	w.last = snapshotOf(slices.Collect(maps.Values(w.silos)), time.Now())
	w.last.At = began
	return w.last
}

// askAll begins a round. A silo that did not answer in the last one is also asked through another, because only the
// link to it may be broken.
func (w *Watcher) askAll(members []Member, now time.Time) (ended <-chan struct{}, questions int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	before := w.silos
	w.silos = make(map[string]*watched, len(members))
	w.rounds = w.rounds + 1

	var helpers []*watched
	for _, m := range members {
		s := before[m.ID]
		if s == nil {
			s = &watched{direct: true}
		}

		s.Member, w.silos[m.ID] = m, s
		if s.direct && len(s.samples) > 0 && !m.Self {
			helpers = append(helpers, s)
		}
	}

	done := make(chan struct{}, 2*len(members)) // room for all questions: nobody waits for late ones
	for _, m := range members {
		s := w.silos[m.ID]
		ways := []string{""}
		if !s.direct && len(helpers) > 0 {
			ways = append(ways, w.helperFor(m.ID, helpers))
		}

		s.direct = false
		if s.waiting.IsZero() {
			s.waiting = now
		}

		for _, via := range ways {
			questions++
			go func() {
				w.ask(s, m.ID, via)
				done <- struct{}{}
			}()
		}
	}

	return done, questions
}

// helperFor chooses the silo through which the member id is asked. It prefers one whose probes of that member are answered.
// Otherwise the helpers take turns, round by round.
func (w *Watcher) helperFor(id string, helpers []*watched) string {
	for i := range helpers {
		h := helpers[(w.rounds+i)%len(helpers)]
		if p := h.newest().Peers[id]; p.RoundTrip > 0 && p.Unanswered == 0 {
			return h.ID
		}
	}

	return helpers[w.rounds%len(helpers)].ID
}

func (w *Watcher) ask(s *watched, id, via string) {
	ctx, cancel := context.WithTimeout(w.life, Patience)
	defer cancel()

	f, err := w.cluster.Ask(ctx, id, via)
	if err != nil && ctx.Err() != nil {
		err = errNoAnswer
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if via == "" {
		s.failure = err
		s.direct = s.direct || err == nil
	}

	if err == nil {
		s.take(f, time.Now())
	}
}

var errNoAnswer = errors.New("no answer within " + Patience.String())

// take notes an answer, and drops samples that are older than rateWindow. f is nil if the silo has an older build.
func (s *watched) take(f *Figures, now time.Time) {
	s.answered = now
	s.waiting = time.Time{}
	last := s.newest()
	switch {
	case f == nil:
		s.samples = nil
		s.differs = nil
		return
	case last == nil || f.Run > last.Run:
		s.samples = nil
		s.differs = nil
	case f.Run < last.Run || f.Clock <= last.Clock: // another answer has overtaken it
		return
	}

	s.samples = append(s.samples, f)
	for len(s.samples) > 2 && f.Clock-s.samples[0].Clock > rateWindow {
		s.samples = s.samples[1:]
	}

	differs := map[string]time.Time{}
	for id, p := range f.Peers {
		if since, before := s.differs[id]; p.Differing > 0 && before {
			differs[id] = since
		} else if p.Differing > 0 {
			differs[id] = now
		}
	}

	s.differs = differs
}

func (s *watched) newest() *Figures {
	if len(s.samples) == 0 {
		return nil
	}
	return s.samples[len(s.samples)-1]
}

// silent says that the silo has let the watcher wait for too long.
func (s *watched) silent(now time.Time) bool {
	return !s.waiting.IsZero() && now.Sub(s.waiting) >= Patience
}

// rate returns by how much a counter has grown in a second. A counter that falls has begun anew.
func (s *watched) rate(counter func(*Figures) uint64) float64 {
	if len(s.samples) < 2 {
		return 0
	}

	grown := 0.0
	for i, f := range s.samples[1:] {
		if before, now := counter(s.samples[i]), counter(f); now > before {
			grown += float64(now - before)
		}
	}

	return grown / max(s.newest().Clock-s.samples[0].Clock, 0.1)
}
