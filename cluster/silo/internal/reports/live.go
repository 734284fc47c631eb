package reports

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file collects one silo's figures for the live page. The silo with an open page asks every member for them once a
// second.

// LiveState is what the incarnations of a silo keep for live pages. The zero value is ready.
type LiveState struct {
	probes   probes
	received received
}

// reportLive answers the live page of another silo. If the request names a third silo, which the asker does not reach, it
// passes the request on.
func (s *Reporter) reportLive(ctx context.Context, from actor.Peer, q link.ReportRequest) ([]byte, error) {
	if !from.Silo {
		return nil, identity.ErrSilosOnly
	}

	q.Keys = q.Keys && s.Administrators.Include(from)
	if of := q.Of; of != "" && of != s.Self.ID {
		q.Of = "" // it is passed on once
		return s.Self.Peers.With(link.ServiceReport).Request(ctx, of, q.Append(nil))
	}

	figures, err := s.LiveFigures(q.Keys).Encode(s.MaxMessage + link.Overhead/2)
	if err != nil {
		return nil, err
	}

	return (&link.Report{Silo: s.Self.ID, Live: figures}).Append(nil), nil
}

const (
	hotTold = 10 // how many of the busiest grains the page gets
	// surveyedUpTo is the number of grains up to which a live page has the silo look at each of them, once a second.
	surveyedUpTo = 50_000
)

// LiveFigures are those of the metrics that the live page shows. Asking for them has the silo probe the others. Unless keys
// is set, the keys of grains are hidden, because they may be personal data.
func (s *Reporter) LiveFigures(keys bool) *live.Figures {
	load := s.Hosts.Grains.Stats()
	blocks := s.Record.BlockCounts()
	now := s.Membership.Now()
	members, ledger := s.Ledgers.MembershipLog.Stats().Leadership, s.Ledgers.LedgerLog.Stats().Leadership
	f := &live.Figures{
		Run: s.Self.Incarnation, Clock: now.Seconds(), Leased: s.Membership.Standing().Leased(now),
		Leads: members.Self, LeadsLedger: ledger.Self, KnowsLeader: members.Leader.ID != "", KnowsLedger: ledger.Leader.ID != "",
		Grains: s.Hosts.Grains.Len(), Waiting: int(load.Waiting), Calls: s.Hosts.Grains.Arrived(),
		Refused:   load.Refused.Grain + load.Refused.Calls + load.Refused.Bytes + s.Self.Node.Refused(),
		Committed: blocks.Committed, Aborted: blocks.Aborted, Unknown: blocks.Unknown, Retries: blocks.Again,
		Peers: s.LiveState.probes.round(s.Life.Context(), s.Self), Outputs: s.outputs(),
	}

	troubles, figures := s.Health.Examine()
	f.Troubles = s.fitted(troubles)
	if at := slices.IndexFunc(figures, func(f wire.Figure) bool { return f.Name == "martinelli_backup_age_seconds" }); at >= 0 {
		f.BackupAge = &figures[at].Value
	}

	for _, r := range s.Self.Views.Current().CurrentRelocations() {
		f.Relocations = append(f.Relocations, live.Relocation{Kind: r.Kind, WithLedger: r.WithLedger, Because: r.Motive.String()})
	}

	f.Region = s.Hosts.Regions.Report()
	f.Variables, _ = s.Variables.Kept()

	for id, lag := range s.Variables.Lags() {
		if p, probed := f.Peers[string(id)]; probed || lag.Changes+lag.Variables > 0 {
			p.Pending = lag.Changes
			p.Unacknowledged = lag.Silent.Seconds()
			p.Differing = lag.Variables
			f.Peers[string(id)] = p
		}
	}

	hot := s.Hosts.Grains.Hot()
	for _, g := range hot[:min(len(hot), hotTold)] {
		f.Hot = append(f.Hot, live.HotGrain{Grain: live.Grain{Kind: g.ID.Kind(), Key: shortened(g.ID.Key())}, Calls: g.Calls})
	}

	if f.Grains <= surveyedUpTo {
		for _, t := range s.Hosts.Grains.Survey(1).Turns {
			f.Longest = &live.Turn{Grain: live.Grain{Kind: t.Kind, Key: shortened(t.Key)}, Method: t.Method, Seconds: t.For.Seconds()}
		}
	}

	if s.Dir.Path != "" {
		if u, err := s.Dir.FS.GetDiskUsage(s.Dir.Path); err == nil && u.UsedBytes > 0 {
			f.DiskFull = float64(u.UsedBytes) / (float64(u.UsedBytes) + float64(u.AvailBytes))
		}
	}

	if !keys {
		f.HideKeys()
	}

	return f
}

// shortened bounds a text of the user's.
func shortened(text string) string {
	if short := fmt.Sprintf("%.200s", text); len(short) < len(text) {
		return short + "…"
	}
	return text
}

// outputs describes the outputs that this silo computes or follows.
func (s *Reporter) outputs() []live.Output {
	survey, elements := s.LiveState.received.survey(s.Hosts.Flows)
	byName := map[string]live.Output{}
	change := func(name string, do func(*live.Output)) {
		o := byName[name]
		o.Name = name
		o.Elements = elements[name]
		do(&o)
		byName[name] = o
	}

	for _, x := range survey.Stations {
		change(x.Node, func(o *live.Output) {
			// An output may have several stations. One of the kind "gather" names it only if there is no other.
			if o.Operator == "" || x.Kind != "gather" {
				o.Operator = x.Kind
			}
			if x.Failure != nil {
				o.Failed, o.Failure = true, shortened(x.Failure.Error())
			}
		})
	}

	for _, l := range survey.Links {
		change(l.From.Node, func(o *live.Output) {
			o.Cut = o.Cut || l.Cut
			if l.Queued { // else the delay is that of a change long ago
				o.Delay = max(o.Delay, l.Delay.Seconds())
			}
		})
	}

	for name, lag := range s.Hosts.Flows.Lags() {
		change(name, func(o *live.Output) { o.Lag = lag.Seconds() })
	}

	all := slices.Collect(maps.Values(byName))
	live.SortOutputs(all)
	return all
}

// received counts the elements that the dataflow's links have brought, by output. Each link has a count of its own, and
// links come and go, so this adds up their increases. What a link brings between the last survey and its end is not counted.
type received struct {
	mu       sync.Mutex
	byLink   map[uint64]int64
	byOutput map[string]uint64
}

func (r *received) survey(flows *dataflow.Host) (dataflow.Survey, map[string]uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.byOutput == nil {
		r.byOutput = map[string]uint64{}
	}

	survey := flows.Survey()
	before := r.byLink
	r.byLink = map[uint64]int64{}
	for _, l := range survey.Links {
		r.byLink[l.ID] = l.Elements
		r.byOutput[l.From.Node] += uint64(max(l.Elements-before[l.ID], 0))
	}

	return survey, maps.Clone(r.byOutput)
}
