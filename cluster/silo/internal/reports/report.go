package reports

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/access"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/edges"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/hosts"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/schemas"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config is what [Reporter] depends on.
type Config struct {
	Self           *identity.Self
	Life           *lifetime.Life
	Health         *health.Health
	Kinds          map[string]wire.Kind
	Dir            disks.Dir
	Judge          *schemas.Judge
	Membership     *membership.Membership
	Ledgers        *ledgers.Set
	Variables      *variables.Host
	Administrators access.Administrators
	Hosts          *hosts.Hosts
	Record         *schemas.Record
	Edges          *edges.Edges
	Simulated      bool                            // the network is in memory
	Ahead          func(addr string) time.Duration // how wrong a simulated clock is; may be nil
	LiveState      *LiveState
	CallRate       func() uint64
	HandedOver     func(view.Member) bool
	Stranded       func(view.SiloID) bool

	// As in silo.Config.
	MaxMessage int
	Zone       string
}

// Reporter reads the figures of the other parts.
type Reporter struct {
	Config
	undeclaredCount undeclaredCount
	links           links
	stalled         sync.Map // a *stallNotice for each view.SiloID that has sent any
}

// New returns the Reporter of an incarnation. It starts nothing.
func New(c Config) *Reporter {
	return &Reporter{Config: c}
}

// Serve is the handler of link.ServiceReport. A request with Live or Clock gets only that. Any other gets this silo's
// account of the cluster, and Grains, Schema and Flow each add a section. Those who are no administrators get a report too,
// without the keys of grains and the causes of failures.
func (s *Reporter) Serve(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	q, err := link.DecodeReportRequest(payload)
	if err != nil {
		return nil, err
	}
	if q.Live {
		return s.reportLive(ctx, from, q)
	}
	if q.Clock {
		return (&link.Report{Silo: s.Self.ID, ReportFigures: link.ReportFigures{Now: s.timeOfDay().UnixNano()}}).Append(nil), nil
	}

	f, _ := s.Self.Store.Founded() // a store that answers here belongs to a cluster
	stats := s.Ledgers.MembershipLog.Stats()
	decides, _ := s.Ledgers.LedgerLog.Leadership() // who leads the ledger
	v := s.Self.Views.Current()
	r := &link.Report{
		Silo: s.Self.ID, Cluster: f.ClusterID, Version: versions.Module(), View: v.Number, Slots: view.Slots * v.Pools(),
		Leader: view.SiloID(stats.Leadership.Leader.ID), Leads: stats.Leadership.Self, Term: stats.Leadership.Term, Applied: stats.Applied,
		Ledger: view.SiloID(decides.Leader.ID), LeadsLedger: decides.Self, LedgerTerm: decides.Term,
	}

	r.Incarnation, r.CallRate = s.Self.Run().Incarnation, s.CallRate()
	r.ReportLedgers = link.ReportLedgers{Ledgers: s.Ledgers.Layout, Replicas: s.Ledgers.Report()}

	for _, x := range v.CurrentRelocations() {
		r.Relocations = append(r.Relocations, link.ReportRelocation{Kind: x.Kind, WithLedger: x.WithLedger, Because: x.Motive.String(), Since: x.Since})
	}

	// A store that has left the membership log is a member of the cluster until ledger 0 has removed it too.
	stores, ledger := s.Ledgers.Members()
	r.LogVoters, r.LedgerVoters = voterIDs(stores), voterIDs(ledger)

	for _, m := range v.Members {
		log := max(ledgers.Standing(stores, m.ID), ledgers.Standing(ledger, m.ID))
		if !m.Alive() && !m.Keeps() && log == link.NotInLog {
			continue // it left, and is remembered only so that it cannot come back as it was
		}

		held, moving := v.Held(m.Run)
		r.Members = append(r.Members, link.ReportMember{
			ID: m.ID, Addr: m.Addr, Incarnation: m.Incarnation, State: m.State.String(), Slots: held,
			Moving: moving, Since: m.Since, Labels: m.Labels, Log: log, Zone: m.Zone(),
			HandedOver: s.HandedOver(m), Stranded: s.Stranded(m.ID), Ineligible: !v.MayVote(m.ID),
		})
	}

	// Add the stores that have a replica of a log, but are not in the view.
	for _, store := range slices.Concat(stores.List, ledger.List) {
		id := view.SiloID(store.ID)
		if slices.ContainsFunc(r.Members, func(m link.ReportMember) bool { return m.ID == id }) {
			continue
		}

		addr, _ := address.OfSilo(store.Addr) // checked when it was let in
		r.Members = append(r.Members, link.ReportMember{ID: id, Addr: addr, Log: max(ledgers.Standing(stores, id), ledgers.Standing(ledger, id))})
	}

	for _, x := range s.Membership.Suspects() {
		r.Suspects = append(r.Suspects, link.ReportSuspect{ID: x.Run.ID, Votes: x.Votes, Silent: x.Silent, Condemned: x.Condemned})
	}

	if q.Grains || q.Flow {
		r.Flow = &link.ReportFlow{}
	}

	if q.Grains {
		survey := s.Hosts.Grains.Survey(turnsTold)
		r.Kinds = kindCounts(survey.Kinds)
		r.Flow.Variables, r.Flow.Operators = kindCounts(s.Variables.Active()), kindCounts(s.Hosts.Flows.Operators())

		isAdmin := s.Administrators.Include(from)
		for _, t := range survey.Turns {
			if !isAdmin { // keys may be personal data
				t.Key = ""
			}
			r.Turns = append(r.Turns, link.ReportTurn{Kind: t.Kind, Key: t.Key, KeyHidden: !isAdmin, Method: t.Method, For: t.For})
		}
	}

	if s.Dir.Path != "" {
		if u, err := s.Dir.FS.GetDiskUsage(s.Dir.Path); err == nil {
			r.DiskFree, r.DiskUsed = u.AvailBytes, u.UsedBytes
		}
	}

	if all := s.troublesToSend(); len(all) > 0 {
		if !s.Administrators.Include(from) {
			trouble.HideCauses(all)
		}

		r.Troubles, err = json.Marshal(all)
		if err != nil {
			return nil, err
		}
	}

	if region := s.Hosts.Regions.Report(); region != nil {
		s.confirmErasures(ctx, region)
		r.Region, _ = json.Marshal(region) // texts and finite numbers
	}

	if q.Schema {
		r.Schema = s.reportSchema(ctx)
	}

	if q.Flow {
		room := s.MaxMessage - len(r.Append(nil))
		s.reportGraph(r.Flow, s.Administrators.Include(from))
		r.Flow.Trim(room)
	}

	r.Now = s.timeOfDay().UnixNano() // last, so that it is the time of the answer
	return r.Append(nil), nil
}

func voterIDs(members consensus.Members) (ids []string) {
	for _, m := range members.List {
		if m.Voter {
			ids = append(ids, m.ID)
		}
	}

	return ids
}

func kindCounts(counts map[string]int) (all []link.KindCount) {
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		all = append(all, link.KindCount{Kind: kind, Count: counts[kind]})
	}
	return all
}

// turnsTold is how many of the longest turns a report has.
const turnsTold = 10
