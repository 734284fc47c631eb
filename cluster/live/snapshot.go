package live

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
)

// This file has the Snapshot, which the dashboard gets as state.json. At the end of each poll of the members, Watcher.Look calls
// snapshotOf under the watcher's lock. snapshotOf derives the condition and the rates of each silo from its samples (its recent
// reports of metrics), pairs what two silos report about each other into links, and merges the outputs of all silos into flows.
// problems.go then adds the problems.

// Snapshot is what the dashboard shows at one moment. Rates cover the last five seconds.
type Snapshot struct {
	At time.Time `json:"at"`
	// Settled is false in the first seconds of watching, when a problem may not have appeared yet.
	Settled  bool         `json:"settled"`
	Problems []Problem    `json:"problems"` // the worst first
	Total    Load         `json:"total"`    // of the silos that answer
	Silos    []Silo       `json:"silos"`    // by address
	Links    []Link       `json:"links"`
	Flows    []Flow       `json:"flows"`    // the worst first
	Hot      []HotGrain   `json:"hot"`      // the hottest first
	Diverged []Divergence `json:"diverged"` // the longest first
	// Region has the replication links from other regions, as cluster.RegionReport does. It is nil without any.
	Region *trouble.Region `json:"region,omitempty"`
	// BackupAge is the age of the newest scheduled backup, in seconds. It is nil if no silo that answers has taken one.
	BackupAge *float64 `json:"backup_age_s,omitempty"`
	// Relocations are those that the leader of the membership log knows, or another silo if the leader does not answer.
	Relocations []Relocation `json:"relocations,omitempty"`
}

// Load is the workload of one silo, or the sum over several.
type Load struct {
	Grains    int     `json:"grains"`
	Waiting   int     `json:"waiting"`
	Variables int     `json:"variables"`
	Calls     float64 `json:"calls_per_s"`
	Refused   float64 `json:"refused_per_s"`
	Committed float64 `json:"committed_per_s"`
	Aborted   float64 `json:"aborted_per_s"`
	Unknown   float64 `json:"unknown_per_s"`
	Retries   float64 `json:"retries_per_s"`
}

func (l *Load) add(o Load) {
	*l = Load{
		l.Grains + o.Grains, l.Waiting + o.Waiting, l.Variables + o.Variables, l.Calls + o.Calls, l.Refused + o.Refused,
		l.Committed + o.Committed, l.Aborted + o.Aborted, l.Unknown + o.Unknown, l.Retries + o.Retries,
	}
}

// Condition is the status of a silo, in a word or two.
type Condition string

// The conditions.
const (
	Serving    Condition = "serving"
	Joining    Condition = "joining"
	Leaving    Condition = "leaving"
	Asked      Condition = "being asked" // it has been asked, and the timeout has not passed yet
	OlderBuild Condition = "older build" // it answers, without metrics
	NoLease    Condition = "no lease"
	Removed    Condition = "removed" // it answers, but is not a member
	Silent     Condition = "no answer"
	Down       Condition = "down"
	Absent     Condition = "not joined"
)

// Silo is a member with its metrics.
type Silo struct {
	Member
	Condition   Condition `json:"condition"`
	Leads       bool      `json:"leads,omitempty"`
	LeadsLedger bool      `json:"leads_ledger,omitempty"`
	Load        *Load     `json:"load,omitempty"` // nil without metrics

	watched *watchedSilo
	metrics *Figures // nil unless the silo answers with metrics now
}

// hasAnswered reports whether the silo was reached.
func (s *Silo) hasAnswered() bool { return s.metrics != nil || s.Condition == OlderBuild }

// LinkFault is what is wrong with a link.
type LinkFault string

// The faults of links.
const (
	Broken LinkFault = "broken"  // requests get no answers
	OneWay LinkFault = "one-way" // what From sends does not arrive; what To sends does
)

// Link describes the traffic between two silos, excluding that of the Raft logs.
type Link struct {
	From      int       `json:"from"` // index in Snapshot.Silos
	To        int       `json:"to"`
	Forth     Traffic   `json:"forth"`
	Back      Traffic   `json:"back"`
	RoundTrip float64   `json:"round_trip_s,omitempty"`
	Fault     LinkFault `json:"fault,omitempty"`
}

// Traffic is what arrives over one direction of a link.
type Traffic struct {
	Messages float64 `json:"messages_per_s"`
	Bytes    float64 `json:"bytes_per_s"`
}

// FlowState is the health of an output.
type FlowState string

// The states of flows.
const (
	Running FlowState = "running"
	Lagging FlowState = "lagging"
	CutOff  FlowState = "cut off"
	Failed  FlowState = "failed"
)

// Flow is an output of a dataflow graph, over all silos.
type Flow struct {
	Name     string    `json:"name"`
	Operator string    `json:"operator"`
	RunsOn   []string  `json:"runs_on"`
	Elements float64   `json:"elements_per_s"` // that all its subscribers receive
	Lag      float64   `json:"lag_s"`          // of the slowest subscriber
	State    FlowState `json:"state"`
	Where    []string  `json:"where,omitempty"` // the silos on which it has that state, unless it is Running
	Failure  string    `json:"failure,omitempty"`
}

// Divergence describes the changes to variables that one silo has and another may lack.
type Divergence struct {
	From      string  `json:"from"`
	To        string  `json:"to"`
	Pending   int     `json:"pending"`   // changes
	Differing int     `json:"differing"` // variables
	Seconds   float64 `json:"seconds"`
}

const (
	maxHotGrains     = 10
	divergedAfter    = 1.0 // seconds; younger changes are considered in transit
	laggingAfter     = 3.0 // seconds
	quietRoundsLimit = 3   // rounds of probes in which nothing has arrived
	settledAfter     = 4   // the number of samples after which a Snapshot is Settled
)

func emptySnapshot(at time.Time) *Snapshot {
	return &Snapshot{At: at, Problems: []Problem{}, Silos: []Silo{}, Links: []Link{}, Flows: []Flow{}, Hot: []HotGrain{}, Diverged: []Divergence{}}
}

func snapshotOf(all []*watchedSilo, now time.Time) *Snapshot {
	slices.SortFunc(all, func(a, b *watchedSilo) int {
		return cmp.Or(cmp.Compare(len(a.Addr), len(b.Addr)), cmp.Compare(a.Addr, b.Addr), cmp.Compare(a.ID, b.ID)) // silo-9 before silo-10
	})

	s := emptySnapshot(now)
	for _, w := range all {
		silo := siloOf(w, now)
		s.Silos = append(s.Silos, silo)
		s.Settled = s.Settled || len(w.samples) >= settledAfter

		if silo.metrics == nil {
			continue
		}

		if r := silo.metrics.Region; r != nil && (s.Region == nil || silo.LeadsLedger) {
			s.Region = r
		}
		if age := silo.metrics.BackupAge; age != nil && (s.BackupAge == nil || *age < *s.BackupAge) {
			s.BackupAge = age
		}
		if s.Relocations == nil || silo.Leads {
			s.Relocations = silo.metrics.Relocations
		}

		s.Total.add(*silo.Load)
		for _, h := range silo.metrics.Hot {
			h.Silo = silo.Addr
			s.Hot = append(s.Hot, h)
		}
	}

	slices.SortStableFunc(s.Hot, func(a, b HotGrain) int { return cmp.Compare(b.Calls, a.Calls) })
	s.Hot = s.Hot[:min(len(s.Hot), maxHotGrains)]
	s.addLinks()
	s.addFlows()
	s.addDivergence(now)
	s.findProblems()

	return s
}

// siloOf derives the condition of a member from its state in the membership and from its answers.
func siloOf(w *watchedSilo, now time.Time) Silo {
	s, f := Silo{Member: w.Member, watched: w}, w.newest()
	switch {
	case w.State == StateAbsent:
		s.Condition = Absent
	case w.State == stateDead && (f == nil || f.Leased || !w.waitingSince.IsZero()):
		s.Condition = Down
	case w.isSilent(now) && w.State == stateJoining: // it answers once it has opened its logs
		s.Condition = Joining
	case w.isSilent(now):
		s.Condition = Silent
	case w.answeredAt.IsZero():
		s.Condition = Asked
	case f == nil:
		s.Condition = OlderBuild
	default:
		s.Condition = conditionOf(w.State, f)
		s.metrics = f
		s.Leads = f.Leads
		s.LeadsLedger = f.LeadsLedger

		s.Load = &Load{
			Grains: f.Grains, Waiting: f.Waiting, Variables: f.Variables,
			Calls:     w.rate(func(f *Figures) uint64 { return f.Calls }),
			Refused:   w.rate(func(f *Figures) uint64 { return f.Refused }),
			Committed: w.rate(func(f *Figures) uint64 { return f.Committed }),
			Aborted:   w.rate(func(f *Figures) uint64 { return f.Aborted }),
			Unknown:   w.rate(func(f *Figures) uint64 { return f.Unknown }),
			Retries:   w.rate(func(f *Figures) uint64 { return f.Retries }),
		}
	}

	return s
}

func conditionOf(state string, f *Figures) Condition {
	switch c := Condition(state); {
	case state == stateDead:
		return Removed
	case c == Joining || c == Leaving:
		return c
	case !f.Leased:
		return NoLease
	}

	return Serving
}

// peer returns what a silo reports about another silo.
func (s *Silo) peer(o *Silo) (p Peer, known bool) {
	if s.metrics != nil {
		p, known = s.metrics.Peers[o.ID]
	}
	return p, known
}

// trafficFrom returns the traffic from another silo.
func (s *Silo) trafficFrom(from *Silo) Traffic {
	if s.metrics == nil {
		return Traffic{}
	}

	return Traffic{
		math.Round(s.watched.rate(func(f *Figures) uint64 { return f.Peers[from.ID].Messages })),
		math.Round(s.watched.rate(func(f *Figures) uint64 { return f.Peers[from.ID].Bytes })),
	}
}

// addLinks adds the links between silos that answer. A silo that does not answer gets no links: its condition already shows the
// fault. A link is faulty if a probe has been unanswered for the timeout Patience. It is one-way if one side receives nothing
// while the other still receives messages.
func (s *Snapshot) addLinks() {
	for i := range s.Silos {
		for j := i + 1; j < len(s.Silos); j++ {
			a, b := &s.Silos[i], &s.Silos[j]
			ab, aKnowsB := a.peer(b)
			ba, bKnowsA := b.peer(a)
			if !a.hasAnswered() || !b.hasAnswered() || !aKnowsB && !bKnowsA {
				continue
			}

			l := Link{From: i, To: j, Forth: b.trafficFrom(a), Back: a.trafficFrom(b), RoundTrip: max(ab.RoundTrip, ba.RoundTrip)}

			// A silo that has just died is Silent a moment later. Until then its last metrics must not mark a link as faulty.
			fresh := a.watched.waitingSince.IsZero() && b.watched.waitingSince.IsZero()
			switch both := aKnowsB && bKnowsA; {
			case max(ab.Unanswered, ba.Unanswered) < Patience.Seconds():
			case !fresh && min(ab.Unanswered, ba.Unanswered) == 0:
			case both && ba.Quiet >= quietRoundsLimit && ab.Quiet <= 1:
				l.Fault = OneWay
			case both && ab.Quiet >= quietRoundsLimit && ba.Quiet <= 1:
				l.Fault, l.From, l.To, l.Forth, l.Back = OneWay, j, i, l.Back, l.Forth
			default:
				l.Fault = Broken
			}

			s.Links = append(s.Links, l)
		}
	}
}

var flowStates = []FlowState{Running, Lagging, CutOff, Failed} // from good to bad

func compareSeverity(a, b FlowState) int {
	return cmp.Compare(slices.Index(flowStates, a), slices.Index(flowStates, b))
}

func (o Output) state() FlowState {
	switch {
	case o.Failed:
		return Failed
	case o.Cut:
		return CutOff
	case max(o.Lag, o.Delay) >= laggingAfter:
		return Lagging
	}

	return Running
}

// SortOutputs sorts outputs so that the unhealthy ones come first.
func SortOutputs(all []Output) {
	slices.SortFunc(all, func(a, b Output) int {
		return cmp.Or(compareSeverity(b.state(), a.state()), cmp.Compare(a.Name, b.Name))
	})
}

func (s *Snapshot) addFlows() {
	flows := map[string]*Flow{}
	for _, silo := range s.Silos {
		if silo.metrics == nil {
			continue
		}

		received := map[*Figures]map[string]uint64{}
		for _, sample := range silo.watched.samples {
			received[sample] = map[string]uint64{}
			for _, o := range sample.Outputs {
				received[sample][o.Name] = o.Elements
			}
		}

		for _, o := range silo.metrics.Outputs {
			if flows[o.Name] == nil {
				flows[o.Name] = &Flow{Name: o.Name, RunsOn: []string{}, State: Running}
			}

			f := flows[o.Name]
			f.Elements += silo.watched.rate(func(sample *Figures) uint64 { return received[sample][o.Name] })
			f.merge(silo.Addr, o)
		}
	}

	for _, f := range slices.SortedFunc(maps.Values(flows), func(a, b *Flow) int {
		return cmp.Or(compareSeverity(b.State, a.State), cmp.Compare(a.Name, b.Name))
	}) {
		s.Flows = append(s.Flows, *f)
	}
}

// merge merges what one silo reports about the output into the flow. The worst state wins.
func (f *Flow) merge(silo string, o Output) {
	f.Lag, f.Failure = max(f.Lag, o.Lag, o.Delay), cmp.Or(f.Failure, o.Failure)
	if o.Operator != "" {
		f.Operator, f.RunsOn = o.Operator, append(f.RunsOn, silo)
	}

	switch state := o.state(); {
	case compareSeverity(state, f.State) > 0:
		f.State = state
		f.Where = []string{silo}
	case state == f.State && state != Running:
		f.Where = append(f.Where, silo)
	}
}

// addDivergence lists each pair of silos whose variables have differed, or whose changes have been unacknowledged, for
// divergedAfter or longer.
func (s *Snapshot) addDivergence(now time.Time) {
	for _, from := range s.Silos {
		for _, to := range s.Silos {
			p, _ := from.peer(&to)
			d := Divergence{From: from.Addr, To: to.Addr, Pending: p.Pending, Differing: p.Differing, Seconds: p.Unacknowledged}
			if since, differs := from.watched.differsSince[to.ID]; differs && p.Differing > 0 {
				d.Seconds = max(d.Seconds, now.Sub(since).Seconds())
			}
			if d.Seconds >= divergedAfter {
				s.Diverged = append(s.Diverged, d)
			}
		}
	}

	slices.SortStableFunc(s.Diverged, func(a, b Divergence) int { return cmp.Compare(math.Floor(b.Seconds), math.Floor(a.Seconds)) })
}
