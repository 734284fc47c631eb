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
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Config holds the dependencies of a [Reporter].
type Config struct {
	Self           *identity.Self
	Life           *lifetime.Life
	Health         *health.Health
	Kinds          map[string]wire.Kind
	Dir            disks.Dir
	Judge          *schemas.Judge // the schema compatibility checker
	Membership     *membership.Membership
	Ledgers        *ledgers.Set
	Variables      *variablehost.Host
	Administrators access.Administrators
	Hosts          *hosts.Hosts
	Record         *schemas.Record
	Edges          *edges.Edges
	Simulated      bool                            // the network is in memory
	Ahead          func(addr string) time.Duration // the skew of a simulated silo's clock; may be nil
	LiveState      *LiveState
	CallRate       func() uint64
	HandedOver     func(view.Member) bool // reports whether a dead member has handed its variables over to other silos
	Stranded       func(view.SiloID) bool // reports whether a store's last handover has failed

	// As in silo.Config.
	MaxMessage int
	Zone       string
}

// Reporter collects status and metrics from the silo's other components.
type Reporter struct {
	Config
	undeclaredCount undeclaredCount
	links           links
	stallNotices    sync.Map // maps each view.SiloID that has reported a stalled disk to its *stallNotice
}

// New returns the Reporter of an incarnation. It starts nothing.
func New(c Config) *Reporter {
	return &Reporter{Config: c}
}

// Serve is the handler of link.ServiceReport. A request with Live or Clock set receives only that information. Any other request
// receives this silo's description of the cluster, to which Grains, Schema and Flow each add a section. Callers that are not
// administrators receive a report too, but without grain keys and the causes of failures.
func (s *Reporter) Serve(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	request, err := link.DecodeReportRequest(payload)
	if err != nil {
		return nil, err
	}
	if request.Live {
		return s.reportLive(ctx, from, request)
	}
	if request.Clock {
		return (&link.Report{Silo: s.Self.ID, ReportFigures: link.ReportFigures{Now: s.timeOfDay().UnixNano()}}).Append(nil), nil
	}

	bootstrapInfo, _ := s.Self.Store.Founded() // a store that answers here belongs to a cluster
	stats := s.Ledgers.MembershipLog.Stats()
	ledgerLeadership, _ := s.Ledgers.LedgerLog.Leadership()
	v := s.Self.Views.Current()
	r := &link.Report{
		Silo: s.Self.ID, Cluster: bootstrapInfo.ClusterID, Version: versions.Module(), View: v.Number, Slots: view.Slots * v.Pools(),
		Leader: view.SiloID(stats.Leadership.Leader.ID), Leads: stats.Leadership.Self, Term: stats.Leadership.Term, Applied: stats.Applied,
		Ledger: view.SiloID(ledgerLeadership.Leader.ID), LeadsLedger: ledgerLeadership.Self, LedgerTerm: ledgerLeadership.Term,
	}

	r.Incarnation, r.CallRate = s.Self.Run().Incarnation, s.CallRate()
	r.ReportLedgers = link.ReportLedgers{Ledgers: s.Ledgers.Layout, Replicas: s.Ledgers.Report()}

	for _, x := range v.CurrentRelocations() {
		// A relocation has moved the grains of a kind to the leader of their ledger, or has spread them over the silos again.
		r.Relocations = append(r.Relocations, link.ReportRelocation{Kind: x.Kind, WithLedger: x.WithLedger, Because: x.Motive.String(), Since: x.Since})
	}

	// A store that has left the membership log is a member of the cluster until ledger 0 has removed it too.
	stores, ledger := s.Ledgers.Members()
	r.LogVoters, r.LedgerVoters = voterIDs(stores), voterIDs(ledger)

	for _, m := range v.Members {
		// ledgers.Standing returns a store's role in a Raft log: voter, non-voter or none. Keeps reports whether a member stores
		// variables.
		logRole := max(ledgers.Standing(stores, m.ID), ledgers.Standing(ledger, m.ID))
		if !m.Alive() && !m.Keeps() && logRole == link.NotInLog {
			continue // the member has left, and is remembered only so that the same incarnation cannot rejoin
		}

		held, moving := v.Held(m.Run)
		r.Members = append(r.Members, link.ReportMember{
			ID: m.ID, Addr: m.Addr, Incarnation: m.Incarnation, State: m.State.String(), Slots: held,
			Moving: moving, Since: m.Since, Labels: m.Labels, Log: logRole, Zone: m.Zone(),
			HandedOver: s.HandedOver(m), Stranded: s.Stranded(m.ID), Ineligible: !v.MayVote(m.ID),
		})
	}

	// Add the stores that have a replica of a log, but are not in the view.
	for _, store := range slices.Concat(stores.List, ledger.List) {
		id := view.SiloID(store.ID)
		if slices.ContainsFunc(r.Members, func(m link.ReportMember) bool { return m.ID == id }) {
			continue
		}

		addr, _ := address.OfSilo(store.Addr) // the address was validated when the store was admitted
		r.Members = append(r.Members, link.ReportMember{ID: id, Addr: addr, Log: max(ledgers.Standing(stores, id), ledgers.Standing(ledger, id))})
	}

	for _, x := range s.Membership.Suspects() {
		// A suspect is a member that may be dead. Condemned means that the leader no longer renews its lease.
		r.Suspects = append(r.Suspects, link.ReportSuspect{ID: x.Run.ID, Votes: x.Votes, Silent: x.Silent, Condemned: x.Condemned})
	}

	if request.Grains || request.Flow {
		r.Flow = &link.ReportFlow{}
	}

	if request.Grains {
		scan := s.Hosts.Grains.Survey(maxReportedTurns)
		r.Kinds = kindCounts(scan.Kinds)
		r.Flow.Variables, r.Flow.Operators = kindCounts(s.Variables.Active()), kindCounts(s.Hosts.Flows.Operators())

		isAdmin := s.Administrators.Include(from)
		for _, t := range scan.Turns {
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

	if all := s.warningsToSend(); len(all) > 0 {
		if !s.Administrators.Include(from) {
			trouble.HideCauses(all)
		}

		r.Troubles, err = json.Marshal(all)
		if err != nil {
			return nil, err
		}
	}

	if region := s.Hosts.Regions.Report(); region != nil {
		s.refreshErasureStatus(ctx, region)
		r.Region, _ = json.Marshal(region) // cannot fail: only strings and finite numbers
	}

	if request.Schema {
		r.Schema = s.reportSchema(ctx)
	}

	if request.Flow {
		maxBytes := s.MaxMessage - len(r.Append(nil))
		s.reportGraph(r.Flow, s.Administrators.Include(from))
		r.Flow.Trim(maxBytes)
	}

	r.Now = s.timeOfDay().UnixNano() // set last, so that it is the time of the answer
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

// maxReportedTurns is how many of the longest-running turns a report includes.
const maxReportedTurns = 10
