package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// An inspection needs no majority and no leader: it asks each silo over link.ServiceReport. collect asks the seeds until one
// answers, then all members that the answers name, and then again those whose membership is behind. report merges the answers
// according to the newest membership, and diagnose finds the problems. The files inspect_*.go and region.go add further parts.
// siloctl status shows the result, and most commands of an Operator begin with an inspection. The membership log is the Raft log that
// stores the membership.

// Report is the state of a cluster as its silos describe it at about one moment. siloctl prints it as JSON.
type Report struct {
	Cluster string `json:"cluster"` // id
	View    uint64 `json:"view"`    // version of the newest membership that a silo has
	// Leader is the address of the silo that leads the membership log, empty if no silo says that it does. Term is
	// its term.
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	// LedgerLeader is the address of the silo that leads the ledger, empty if no silo says that it does.
	LedgerLeader string `json:"ledger_leader"`
	Slots        int    `json:"slots"` // how many there are
	// If Leader or LedgerLeader is empty, these fields hold the address of a silo that the others follow, but that did not
	// answer.
	UnreachedLeader       string `json:"unreached_leader,omitempty"`
	UnreachedLedgerLeader string `json:"unreached_ledger_leader,omitempty"`
	// Ledgers lists the ledgers that hold transactional state, if the cluster has several. LedgerLeader then leads ledger 0.
	Ledgers []LedgerReport `json:"ledgers,omitempty"`
	// Relocations are the kinds whose grains the cluster has moved automatically because of their transactions, sorted
	// by name.
	Relocations []Relocation `json:"relocations,omitempty"`
	// Region has the links from other regions, and is nil without any. Each link that does not work is one of the Warnings.
	Region *RegionReport `json:"region,omitempty"`
	// Silos are the members in the newest membership, and the stores that only the logs have, sorted by address.
	Silos []SiloReport `json:"silos"`
	// Problems says what keeps the cluster from being healthy, one sentence each. It is empty if the cluster is
	// healthy.
	Problems []string `json:"problems"`
	// Warnings lists what will become a problem unless somebody acts, such as a disk that is filling up, or a drained silo whose
	// vote is not needed. It also says what the report lacks, and has a sentence for each of the Troubles.
	Warnings []string `json:"warnings,omitempty"`
	// Troubles lists the health warnings about failing background work, oldest first. Silos of older releases report none.
	Troubles []Trouble `json:"troubles,omitempty"`
	// Flow is the dataflow graph, if the Inspection asked for it. Its nodes that have failed or are cut off are Problems.
	Flow *Flow `json:"flow,omitempty"`
	// Kinds and Undeclared are sorted by name, and are present if the Inspection asked for the Schema. Undeclared data, whose
	// kind no live silo declares, is not a problem.
	Kinds      []KindReport `json:"kinds,omitempty"`
	Undeclared []Undeclared `json:"undeclared,omitempty"`
}

// SiloReport is one silo of a Report. Fields that only the silo itself can report are zero if it did not answer.
type SiloReport struct {
	ID   view.SiloID `json:"id"`
	Addr string      `json:"addr"`
	Zone string      `json:"zone,omitempty"` // silo.Config.Zone
	// Incarnation identifies the last start of its process. It is a string in JSON, which has no 64-bit integers.
	Incarnation uint64 `json:"incarnation,string"`
	// State is joining, active, leaving or dead in the newest membership, and absent for a store that it does not
	// have. Since is the version of the membership in which the silo came to that state.
	State  string `json:"state"`
	Since  uint64 `json:"since"`
	Slots  int    `json:"slots"`  // the number of slots that it holds
	Moving int    `json:"moving"` // how many of Slots are moving to other silos
	// Log is its store's role in the membership log, according to a silo with the newest membership: voter, non-voter or none.
	Log     string            `json:"log"`
	Labels  map[string]string `json:"labels,omitempty"`
	Suspect *Suspicion        `json:"suspect,omitempty"`

	Silent  string `json:"silent,omitempty"` // why it did not answer
	Version string `json:"version,omitempty"`
	View    uint64 `json:"view"`    // version of its newest membership
	Leads   bool   `json:"leads"`   // it considers itself the leader of the membership log
	Term    uint64 `json:"term"`    // the term of the membership log, as far as it knows
	Applied uint64 `json:"applied"` // position in the membership log
	// LeadsLedger reports whether it considers itself the leader of the ledger, in LedgerTerm.
	LeadsLedger bool   `json:"leads_ledger"`
	LedgerTerm  uint64 `json:"ledger_term"`
	// Grains is how many grains are active, by kind, if the Inspection asked
	// for it.
	Grains map[string]int `json:"grains,omitempty"`
	// Variables is how many variables are in memory, and Operators how many dataflow operators run, by their declared
	// names, if the Inspection asked for Grains.
	Variables map[string]int `json:"variables,omitempty"`
	Operators map[string]int `json:"operators,omitempty"`
	// OlderBuild reports that the Inspection asked for variables, operators or the Flow, which the silo's build cannot report.
	OlderBuild bool `json:"older_build,omitempty"`
	// Turns are the calls that have run for the longest, up to ten, if the Inspection asked for Grains.
	Turns []LongTurn `json:"turns,omitempty"`
	// ClockAhead is by how many seconds its clock is ahead of the median of all silos' clocks. ClockAhead and Disk are nil if the
	// silo did not report them.
	ClockAhead *float64 `json:"clock_ahead_s,omitempty"`
	Disk       *Disk    `json:"disk,omitempty"`
	// CallRate is the number of calls per second that count as its load. It is 0 without silo.Config.BalanceEvery.
	CallRate uint64 `json:"calls_per_second,omitempty"`

	follows         view.SiloID // the leader of the membership log, as far as this silo knows
	followsInLedger view.SiloID // the same for the ledger

	ineligible        bool // it may not vote, because it has no disk
	clockWrong        bool // its clock is off by more than the error of the measurement explains
	restarting        bool // the process that answers is newer than the one in the membership
	handedOver        bool // it is dead, and has given its variables to other silos
	handoverFailed    bool // its last handover has failed
	ledgersToHandOver int  // ledgers in which it votes, and in which an active silo could replace it
}

// Suspicion describes a silo that the leader of the membership log suspects of having failed.
type Suspicion struct {
	Votes int `json:"votes"` // how many other silos do not reach it
	// Silent is how long ago it renewed its lease, in seconds.
	Silent float64 `json:"silent_s"`
	// Condemned reports that the silo gets no new lease, and is removed when its last one has expired.
	Condemned bool `json:"condemned"`
}

// The roles of a store in the membership log.
const (
	LogVoter    = "voter"
	LogNonVoter = "non-voter"
	LogNone     = "none"
)

// The state of a store that a log has and the membership does not.
const stateAbsent = "absent"

// Inspection selects the optional, more expensive parts of a Report.
type Inspection struct {
	Grains bool // count activations, and find the longest turns: each silo looks at each of its grains
	// Flow, if it is positive, asks for the dataflow graph. It is the time between the two samples that give the rates.
	Flow time.Duration
	// Schema lists the kinds, and counts undeclared data: each silo looks at each record of its ledgers, about once a minute.
	Schema bool
}

// inspectTimeout bounds the wait for one silo, after the lookup of its name.
const inspectTimeout = 2 * time.Second

// Inspect asks each silo of a cluster for its state, including those that are down. One silo that answers is enough, so it also
// describes a cluster that has lost its majority. It uses Silos, Listen, TLS, TrustNetwork, MaxMessage, Logger and Network of the
// Config. Listen is by default the address of this machine that has a route to the silos, with any free port. Errors:
// *ConfigError, and *NoSilo if no silo answered.
func Inspect(ctx context.Context, c Config, options Inspection) (_ *Report, err error) {
	node, seeds, err := startAdminNode(ctx, c, "")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stopAdminNode(ctx, node)) }()

	return inspect(ctx, node, seeds, options)
}

// startAdminNode starts the node of an Inspect or an Operator, and returns it with the seeds. It queries the source of seeds
// once, and contacts no silo.
func startAdminNode(ctx context.Context, c Config, secret string) (*actor.Node, []string, error) {
	if c.usesWebSocket() {
		return nil, nil, &ConfigError{"Silos", "is a URL, and Inspect and Operate ask each silo. Name the silos' own addresses"}
	}

	source, err := discovery.Parse(c.Silos)
	if err != nil {
		return nil, nil, &ConfigError{"Silos", err.Error()}
	}

	seeds, err := source.Seeds(ctx)
	if err != nil {
		return nil, nil, &NoSilo{map[string]string{source.String(): err.Error()}, errAskedOnce}
	}

	if c.Listen == "" && c.Network == nil {
		c.Listen = localAddrWithRouteTo(ctx, seeds)
	}

	if err := c.TLS.Check(); err != nil {
		return nil, nil, &ConfigError{"TLS", err.Error()}
	}

	c = c.withDefaults()
	if err := c.checkTrusted(append([]string{c.Listen}, seeds...)); err != nil {
		return nil, nil, err
	}

	node, err := startNode(c, secret)
	if err != nil {
		return nil, nil, &ConfigError{"Listen", err.Error()}
	}

	return node, seeds, nil
}

func stopAdminNode(ctx context.Context, node *actor.Node) error {
	stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), inspectTimeout)
	defer cancel()
	return node.Stop(stop)
}

// Inspect reports the state of the client's cluster; see the function Inspect. A WebSocket client gets an error.
func (c *Client) Inspect(ctx context.Context, options Inspection) (*Report, error) {
	cl := stateOf(c)
	if cl.remote != nil {
		return nil, errByWebSocket
	}

	var addrs []string
	for _, s := range cl.membership.Current().Members {
		addrs = append(addrs, s.Addr)
	}

	return inspect(ctx, cl.node, addrs, options)
}

var errAskedOnce = errors.New("each was asked once")

// localAddrWithRouteTo returns an address of this machine, with port 0, that has a route to one of addrs. Without any, it
// returns a loopback address.
func localAddrWithRouteTo(ctx context.Context, addrs []string) string {
	for _, addr := range addrs {
		conn, err := new(net.Dialer).DialContext(ctx, "udp", addr) // dialling UDP sends nothing
		if err != nil {
			continue
		}

		host, _, err := net.SplitHostPort(conn.LocalAddr().String())
		_ = conn.Close() // nothing was written
		if err == nil {
			return net.JoinHostPort(host, "0")
		}
	}

	return "127.0.0.1:0"
}

// inspection collects the silos' reports.
type inspection struct {
	node         *actor.Node
	options      Inspection
	certificates *actor.Certificates // the node's certificates; nil without TLS

	mu           sync.Mutex
	reports      map[string]*link.Report // by address
	unresponsive map[string]string       // why each did not answer
	clocks       map[string]trouble.Clock
	answeredAt   map[string]time.Time // when each has answered
	cluster      string               // the cluster id in the first report
}

func newInspection(node *actor.Node, options Inspection) *inspection {
	return &inspection{
		node:         node,
		options:      options,
		reports:      map[string]*link.Report{},
		unresponsive: map[string]string{},
		clocks:       map[string]trouble.Clock{},
		answeredAt:   map[string]time.Time{},
	}
}

func inspect(ctx context.Context, node *actor.Node, seeds []string, options Inspection) (*Report, error) {
	in := newInspection(node, options)
	in.certificates = node.Certificates()
	if err := in.collect(ctx, seeds); err != nil {
		return nil, err
	}
	if options.Flow > 0 {
		return in.sampleFlow(ctx)
	}

	return in.report(), nil
}

// checkOwnCertificate warns if the certificate of the inspecting node expires soon. The silos report only their own.
func (in *inspection) checkOwnCertificate(out *Report) {
	if in.certificates != nil && in.certificates.Own.Due() {
		out.Warnings = append(out.Warnings, fmt.Sprintf("this client's certificate %v. Replace its files", in.certificates.Own))
	}
}

// collect asks the seeds until one answers, then all silos that any of the answers names.
func (in *inspection) collect(ctx context.Context, seeds []string) error {
	if reasons := askAny(ctx, seeds, in.ask); reasons != nil {
		return &NoSilo{errorTexts(reasons), errors.Join(append(foreignErrors(reasons), cmp.Or(context.Cause(ctx), errAskedOnce))...)}
	}

	// A silo that is just joining answers before it knows any member, and must not represent the cluster.
	if !in.knowsMembers() {
		in.askEach(ctx, slices.DeleteFunc(slices.Clone(seeds), func(addr string) bool { return in.reports[addr] != nil }))
	}

	in.askAll(ctx)
	in.catchUp(ctx)
	return nil
}

// knowsMembers reports whether any of the answers names a member.
func (in *inspection) knowsMembers() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(in.reports)), func(r *link.Report) bool { return len(r.Members) > 0 })
}

// askAll asks all silos that any of the answers names and that were not asked yet.
func (in *inspection) askAll(ctx context.Context) {
	for next := in.unasked(); len(next) > 0; next = in.unasked() {
		in.askEach(ctx, next)
	}
}

// askEach asks the silos at addrs, and records those that do not answer.
func (in *inspection) askEach(ctx context.Context, addrs []string) {
	var group errgroup.Group
	group.SetLimit(maxConcurrentRequests)

	for _, addr := range addrs {
		group.Go(func() error {
			if err := in.ask(ctx, addr); err != nil {
				in.mu.Lock()
				defer in.mu.Unlock()
				in.unresponsive[addr] = err.Error()
			}

			return nil
		})
	}

	_ = group.Wait() // the errors are in in.unresponsive
}

// catchUpTimeout is how long a silo may take to learn of a change of the membership before it counts as behind.
const catchUpTimeout = 2 * time.Second

// catchUp asks again the silos whose membership is older than another's, for catchUpTimeout at most. They may just not have
// learned of a change yet.
func (in *inspection) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()

	for {
		behind := in.behind()
		if len(behind) == 0 {
			return
		}
		if !backoff.Sleep(ctx, catchUpTimeout/40) {
			return
		}

		var group errgroup.Group
		group.SetLimit(maxConcurrentRequests)

		for _, addr := range behind {
			group.Go(func() error {
				_ = in.ask(ctx, addr) // on failure, the silo's earlier report is used
				return nil
			})
		}

		_ = group.Wait() // always nil
		in.askAll(ctx)   // a newer membership may have new members
	}
}

// behind returns the silos that answered with an older membership than another silo.
func (in *inspection) behind() (all []string) {
	newest := uint64(0)
	for _, r := range in.reports {
		newest = max(newest, r.View)
	}

	for addr, r := range in.reports {
		if r.View < newest {
			all = append(all, addr)
		}
	}

	return all
}

func (in *inspection) ask(ctx context.Context, addr string) error {
	in.node.Resolve(ctx, addr) // a slow name server must not make the silo seem down

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	sentAt := time.Now()
	b, err := in.node.Request(ctx, addr, link.ServiceReport,
		link.ReportRequest{Grains: in.options.Grains, Flow: in.options.Flow > 0, Schema: in.options.Schema}.Append(nil))
	if err != nil {
		return err
	}

	answeredAt := time.Now()
	r, err := link.DecodeReport(b)
	if err != nil {
		return err
	}

	in.mu.Lock()
	defer in.mu.Unlock()

	in.cluster = cmp.Or(in.cluster, r.Cluster)
	if r.Cluster != in.cluster {
		return fmt.Errorf("%w, %s", errDifferentCluster, r.Cluster)
	}

	in.reports[addr] = r
	in.answeredAt[addr] = answeredAt
	if clock, ok := trouble.ReadClock(r.Now, sentAt, answeredAt); ok {
		in.clocks[addr] = clock
	}

	return nil
}

// unasked returns the addresses that some report lists as members, and that were not asked yet.
func (in *inspection) unasked() []string {
	all := map[string]bool{}
	for _, r := range in.reports {
		for _, m := range r.Members {
			_, unresponsive := in.unresponsive[m.Addr]
			all[m.Addr] = in.reports[m.Addr] == nil && !unresponsive
		}
	}

	maps.DeleteFunc(all, func(_ string, unasked bool) bool { return !unasked })
	return slices.Sorted(maps.Keys(all))
}

// report combines the silos' reports, using the newest membership.
func (in *inspection) report() *Report {
	var newest *link.Report
	for _, addr := range slices.Sorted(maps.Keys(in.reports)) {
		if r := in.reports[addr]; newest == nil || r.View > newest.View {
			newest = r
		}
	}

	out := &Report{Cluster: in.cluster, View: newest.View, Slots: newest.Slots, Problems: []string{}}
	suspects := in.suspects()
	clockOffsets := trouble.CompareClocks(in.clocks)
	for _, m := range newest.Members {
		s := SiloReport{
			ID: m.ID, Addr: m.Addr, Zone: m.Zone, Incarnation: m.Incarnation, State: cmp.Or(m.State,
				stateAbsent), Since: m.Since, Slots: m.Slots, Moving: m.Moving,
			Log: LogNone, Suspect: suspects[m.ID], Silent: in.unresponsive[m.Addr],
			handedOver: in.hasHandedOver(m.ID, m.Incarnation), handoverFailed: in.hasHandoverFailed(m.ID), ineligible: m.Ineligible,
		}

		switch m.Log {
		case link.Voter:
			s.Log = LogVoter
		case link.NonVoter:
			s.Log = LogNonVoter
		}

		for _, label := range m.Labels {
			if s.Labels == nil {
				s.Labels = map[string]string{}
			}
			s.Labels[label.Name] = label.Value
		}

		// Several stores may have had one address. An answer counts only for the store that has given it.
		if r := in.reports[m.Addr]; r != nil && r.Silo == m.ID {
			s.Version = r.Version
			s.View = r.View
			s.Leads = r.Leads
			s.Term = r.Term
			s.Applied = r.Applied
			s.LeadsLedger = r.LeadsLedger
			s.LedgerTerm = r.LedgerTerm
			s.follows = r.Leader
			s.followsInLedger = r.Ledger
			s.restarting = r.Incarnation > m.Incarnation
			clock, hasClock := clockOffsets[m.Addr]
			s.setMetrics(r, clock, hasClock, in.answeredAt[m.Addr])
			s.Grains = countsByKind(r.Kinds)

			if r.Flow != nil {
				s.Variables, s.Operators = countsByKind(r.Flow.Variables), countsByKind(r.Flow.Operators)
			}

			s.OlderBuild = r.Flow == nil && (in.options.Grains || in.options.Flow > 0)
		} else if r != nil {
			s.Silent = fmt.Sprintf("%s, %s", replacedSilo, r.Silo)
		}

		out.Silos = append(out.Silos, s)
	}

	slices.SortFunc(out.Silos, func(a, b SiloReport) int { return cmp.Or(cmp.Compare(a.Addr, b.Addr), cmp.Compare(a.ID, b.ID)) })
	out.diagnose()
	out.addRelocations(newest.Relocations)
	in.addLedgers(out, newest.Ledgers)
	in.checkVoters(out, newest.Ledgers)
	in.addSchema(out)
	in.addRegion(out)
	in.addHealthWarnings(out)
	in.checkOwnCertificate(out)

	return out
}

// countsByKind sums the counts by kind. It returns nil if there are none.
func countsByKind(all []link.KindCount) map[string]int {
	if len(all) == 0 {
		return nil
	}

	counts := map[string]int{}
	for _, k := range all {
		counts[k.Kind] += k.Count
	}

	return counts
}

// suspects returns the suspicions of the silo that leads in the latest term.
func (in *inspection) suspects() map[view.SiloID]*Suspicion {
	var leader *link.Report
	for _, r := range in.reports {
		if r.Leads && (leader == nil || r.Term > leader.Term) {
			leader = r
		}
	}

	if leader == nil {
		return nil
	}

	all := map[view.SiloID]*Suspicion{}
	for _, x := range leader.Suspects {
		all[x.ID] = &Suspicion{Votes: x.Votes, Silent: x.Silent.Seconds(), Condemned: x.Condemned}
	}

	return all
}

// The states of silos that serve and of those that have ended.
var stateUp, stateDead = view.Active.String(), view.Dead.String()

// shouldRun reports whether a silo should be running. A silo that has ended and has no vote need not run, because the cluster may
// have been scaled down.
func (s *SiloReport) shouldRun() bool {
	return s.Log == LogVoter || s.State != stateDead && s.State != stateAbsent
}

// downWithoutVote reports whether a silo is down and has no vote, while its store is still a member.
func (s *SiloReport) downWithoutVote() bool {
	return !s.shouldRun() && s.Log != LogNone && s.Silent != ""
}

// isRunningButDeclaredDead reports whether a silo is running although the others have declared it dead. Either it has not learned
// that yet, or it has restarted and is not admitted. Calls at that silo fail. A silo that shuts down gracefully also answers for
// a moment, but it knows that it has left, and has handed its variables over.
func (s *SiloReport) isRunningButDeclaredDead() bool {
	return s.State == stateDead && s.Log != LogNone && s.Silent == "" && (s.View < s.Since || s.lacksHandover())
}

// diagnose finds the leaders, and adds the problems and warnings.
func (r *Report) diagnose() {
	addProblem := func(format string, args ...any) { r.Problems = append(r.Problems, fmt.Sprintf(format, args...)) }
	up := 0
	voters := 0
	leaders := 0
	var ledgerTerm uint64
	lacksVoter := slices.ContainsFunc(r.Silos, func(s SiloReport) bool { return s.Log == LogVoter && s.Silent != "" })
	for _, s := range r.Silos {
		if s.Log == LogVoter {
			voters++
			if s.Silent == "" {
				up++
			}
		}

		if s.Leads {
			leaders++
			if s.Term >= r.Term {
				r.Leader = s.Addr
				r.Term = s.Term
			}
		}

		if s.LeadsLedger && s.LedgerTerm >= ledgerTerm {
			r.LedgerLeader = s.Addr
			ledgerTerm = s.LedgerTerm
		}

		switch message := r.describeProblem(&s); {
		case message == "":
		case s.downWithoutVote() && !lacksVoter && !s.lacksHandover(): // the other silos have all votes and data, as after scaling down
			r.Warnings = append(r.Warnings, message)
		default:
			r.Problems = append(r.Problems, message)
		}
	}

	r.findUnreachedLeaders()
	if 2*up <= voters {
		r.Problems = append(r.Problems, r.describeMinority(up, voters))
	}

	switch {
	case r.UnreachedLeader != "":
		addProblem("the other silos follow silo %s as the leader of the membership log, but it does not answer this machine", r.UnreachedLeader)
	case leaders == 0:
		addProblem("the membership log has no leader: nothing is decided until it has one")
	case leaders > 1:
		addProblem("%d silos claim to lead the membership log: all except %s are cut off, or have not heard yet that they were replaced", leaders, r.Leader)
	}

	problems, warnings := r.checkClocksAndDisks()
	r.Problems, r.Warnings = append(r.Problems, problems...), append(r.Warnings, warnings...)
	for _, s := range r.Silos {
		if s.OlderBuild {
			r.Warnings = append(r.Warnings,
				fmt.Sprintf("silo %s has an older build (%s), which does not report its variables and operators", s.Addr, s.Version))
		}
	}
}

// Healthy reports that there are no problems: all silos serve and reach each other, and with three silos or more each Raft log
// survives the loss of one. Background work and links from other regions may still be failing: see [Report.Degraded].
func (r *Report) Healthy() bool { return len(r.Problems) == 0 }
