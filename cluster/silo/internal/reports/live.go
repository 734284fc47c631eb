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
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file collects one silo's statistics for the dashboard. The silo that serves an open dashboard requests them from every
// member once per second.

// LiveState is the state for dashboards that a silo keeps across its incarnations. The zero value is ready to use.
type LiveState struct {
	probes   probes
	elements elementCounter
}

// reportLive answers a request from another silo's dashboard. If the request names a third silo, which the sender cannot reach,
// reportLive forwards the request to that silo.
func (s *Reporter) reportLive(ctx context.Context, from actor.Peer, request link.ReportRequest) ([]byte, error) {
	if !from.Silo {
		return nil, identity.ErrSilosOnly
	}

	request.Keys = request.Keys && s.Administrators.Include(from)
	if target := request.Of; target != "" && target != s.Self.ID {
		request.Of = "" // forward at most once
		return s.Self.Peers.With(link.ServiceReport).Request(ctx, target, request.Append(nil))
	}

	metrics, err := s.LiveFigures(request.Keys).Encode(s.MaxMessage + link.Overhead/2)
	if err != nil {
		return nil, err
	}

	return (&link.Report{Silo: s.Self.ID, Live: metrics}).Append(nil), nil
}

const (
	maxHotGrains = 10 // how many of the busiest grains the dashboard receives
	// maxScannedGrains is the maximum number of grains for which the silo scans all of them for a dashboard, once per second.
	maxScannedGrains = 50_000
)

// LiveFigures returns the metrics that the dashboard shows. Calling it also makes the silo probe the other silos. Unless withKeys
// is set, grain keys are hidden, because they may be personal data.
func (s *Reporter) LiveFigures(withKeys bool) *live.Figures {
	load := s.Hosts.Grains.Stats()
	transactions := s.Record.BlockCounts()
	now := s.Membership.Now()
	members, ledger := s.Ledgers.MembershipLog.Stats().Leadership, s.Ledgers.LedgerLog.Stats().Leadership
	f := &live.Figures{
		Run: s.Self.Incarnation, Clock: now.Seconds(), Leased: s.Membership.Standing().Leased(now),
		Leads: members.Self, LeadsLedger: ledger.Self, KnowsLeader: members.Leader.ID != "", KnowsLedger: ledger.Leader.ID != "",
		Grains: s.Hosts.Grains.Len(), Waiting: int(load.Waiting), Calls: s.Hosts.Grains.Arrived(),
		Refused:   load.Refused.Grain + load.Refused.Calls + load.Refused.Bytes + s.Self.Node.Refused(),
		Committed: transactions.Committed, Aborted: transactions.Aborted, Unknown: transactions.Unknown, Retries: transactions.Again,
		Peers: s.LiveState.probes.runRound(s.Life.Context(), s.Self), Outputs: s.outputs(),
	}

	healthWarnings, metrics := s.Health.Examine()
	f.Troubles = s.limitWarnings(healthWarnings)
	if i := slices.IndexFunc(metrics, func(f wire.Figure) bool { return f.Name == "martinelli_backup_age_seconds" }); i >= 0 {
		f.BackupAge = &metrics[i].Value
	}

	for _, r := range s.Self.Views.Current().CurrentRelocations() {
		f.Relocations = append(f.Relocations, live.Relocation{Kind: r.Kind, WithLedger: r.WithLedger, Because: r.Motive.String()})
	}

	f.Region = s.Hosts.Regions.Report()
	f.Variables, _ = s.Variables.Kept() // the number of variables that this silo stores

	for id, lag := range s.Variables.Lags() {
		if p, probed := f.Peers[string(id)]; probed || lag.Changes+lag.Variables > 0 {
			p.Pending = lag.Changes
			p.Unacknowledged = lag.Silent.Seconds()
			p.Differing = lag.Variables
			f.Peers[string(id)] = p
		}
	}

	hot := s.Hosts.Grains.Hot()
	for _, g := range hot[:min(len(hot), maxHotGrains)] {
		f.Hot = append(f.Hot, live.HotGrain{Grain: live.Grain{Kind: g.ID.Kind(), Key: truncate(g.ID.Key())}, Calls: g.Calls})
	}

	if f.Grains <= maxScannedGrains {
		for _, t := range s.Hosts.Grains.Survey(1).Turns {
			f.Longest = &live.Turn{Grain: live.Grain{Kind: t.Kind, Key: truncate(t.Key)}, Method: t.Method, Seconds: t.For.Seconds()}
		}
	}

	if s.Dir.Path != "" {
		if u, err := s.Dir.FS.GetDiskUsage(s.Dir.Path); err == nil && u.UsedBytes > 0 {
			f.DiskFull = float64(u.UsedBytes) / (float64(u.UsedBytes) + float64(u.AvailBytes))
		}
	}

	if !withKeys {
		f.HideKeys()
	}

	return f
}

// truncate truncates user-supplied text to 200 characters.
func truncate(text string) string {
	if short := fmt.Sprintf("%.200s", text); len(short) < len(text) {
		return short + "…"
	}
	return text
}

// outputs describes the dataflow outputs that this silo computes or subscribes to.
func (s *Reporter) outputs() []live.Output {
	scan, elements := s.LiveState.elements.scan(s.Hosts.Flows)
	byName := map[string]live.Output{}
	update := func(name string, apply func(*live.Output)) {
		o := byName[name]
		o.Name = name
		o.Elements = elements[name]
		apply(&o)
		byName[name] = o
	}

	for _, x := range scan.Stations { // the running instances of operators
		update(x.Node, func(o *live.Output) {
			// An output may have several operator instances. A "gather" instance combines the results of the others. Its Kind is
			// used as the operator's name only if there is no other instance.
			if o.Operator == "" || x.Kind != "gather" {
				o.Operator = x.Kind
			}
			if x.Failure != nil {
				o.Failed, o.Failure = true, truncate(x.Failure.Error())
			}
		})
	}

	for _, l := range scan.Links {
		update(l.From.Node, func(o *live.Output) {
			o.Cut = o.Cut || l.Cut // Cut means that an upstream operator is unreachable
			if l.Queued {          // otherwise the delay belongs to an old change
				o.Delay = max(o.Delay, l.Delay.Seconds())
			}
		})
	}

	for name, lag := range s.Hosts.Flows.Lags() {
		update(name, func(o *live.Output) { o.Lag = lag.Seconds() })
	}

	all := slices.Collect(maps.Values(byName))
	live.SortOutputs(all)
	return all
}

// elementCounter counts the elements that have arrived over dataflow links, per output. Each link has its own count, and links
// come and go, so elementCounter sums their increases. Elements that arrive between the last scan and the end of a link are not
// counted.
type elementCounter struct {
	mu       sync.Mutex
	byLink   map[uint64]int64
	byOutput map[string]uint64
}

func (r *elementCounter) scan(flows *flowhost.Host) (flowhost.Survey, map[string]uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.byOutput == nil {
		r.byOutput = map[string]uint64{}
	}

	scan := flows.Survey()
	previous := r.byLink
	r.byLink = map[uint64]int64{}
	for _, l := range scan.Links {
		r.byLink[l.ID] = l.Elements
		r.byOutput[l.From.Node] += uint64(max(l.Elements-previous[l.ID], 0))
	}

	return scan, maps.Clone(r.byOutput)
}
