package silo

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/api"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/dashboard"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/operations"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/reports"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file serves /live/. Package live implements the page, and queries the cluster through dashboardCluster. The statistics of each
// silo come from package reports.

// Live configures who may see the dashboard, the web page that the silo's [Monitor] serves at /live/. The page shows the whole
// cluster, and changes nothing without Changes. With the zero value there is no page. docs/dashboard.md describes what it shows.
//
// With Loopback, a request must come from a loopback address, and its Host must be localhost or a loopback address. That stops
// DNS rebinding. Requests that another site's page makes are refused, and so are those with a proxy's headers, such as
// X-Forwarded-For. The page loads nothing from other hosts. Silos send each other the keys of grains only if they authenticate
// each other, by TLS or a Secret, or listen on loopback addresses.
//
// While a page is open, its silo asks each member for its statistics once per second. Each member then probes the others, or its
// 64 nearest neighbours in a larger cluster. More browsers on one silo add nothing to that. When no page is open, silos only
// count messages and requests, and sample calls.
//
// Besides missing majorities, leaders, leases and silos, the page reports these problems:
//
//   - A silo does not answer for 2 seconds, neither directly nor through another silo.
//   - Probes between two silos get no answers for 2 seconds. The link is one-way if messages still arrive in one direction, and
//     otherwise broken.
//   - An operator has failed, or the subscriber of a view is cut off or 3 seconds behind.
//   - Background work fails. The page names the ten oldest health warnings, and storage that is down.
//   - A replica has acknowledged nothing, or has had variables that differ, for 5 seconds. These are counted for each pair of
//     silos, and not named.
//   - A silo has refused calls in the last 5 seconds, or has less than 5 % of its disk left.
//   - A call has been running for 10 seconds. Silos with more than 50,000 grains do not look for these.
//   - Transactions end in doubt, or have more retries than commits and at least 5 retries per second.
//
// Rates are those of the last 5 seconds, and come from the same counters as the metrics. The lag of a view is the larger of
// martinelli_flow_lag_seconds and martinelli_flow_delay_seconds. Transactions are those that silos coordinate, including the
// saves of grains.State and the silos' own writes; a transaction whose function returns an error counts as an abort. Hot grains
// are counted over 3 seconds or more, and under load from a sample of one call in eight. The graph draws the 60 busiest links and
// all faulty ones. A click on a silo shows only its links, with their round trips.
//
// The graph does not draw Raft traffic. So a faulty Raft link appears only indirectly: as a lost lease, a missing leader,
// or the health warning "network".
//
// Browsing a large data set is expensive in two cases:
//
//   - To list one page of a family of variables, or of states that are stored at a provider, the silo reads all keys of
//     that kind.
//   - Opening a view loads all its rows, and ignores their declared order. That includes a flow.StoreBy, whose rows
//     otherwise stay on disk.
//
// A search reads a kind in pages of 256 kB, from the replicas. It activates no grain, and leaves no variable in memory. A
// silo runs two searches at a time, and each pauses for twice as long as it has worked. It is not a snapshot. A map or a set
// is read whole. States at a provider are loaded one by one, each in a turn of its grain, and their keys are listed again after
// every 10,000 keys. Values over 8 MB are also loaded one by one. While a silo has an earlier release, that may apply to all
// values. Variables that are loaded in this way stay in memory until they are idle.
//
// A search is split at spaces, and finds the values that contain every part. Punctuation separates words, so "555 0100"
// finds both "555-0100" and "5550100", but those two do not find each other. The text of a search is in the URL of its
// request, as keys are. The silo does not log it, but a proxy may.
//
// /live/state.json has the statistics. Request it once per second, because the first answer has no rates. Its field "settled" is
// false while a problem may not have shown yet. With Values, /live/values.json answers as siloctl list and get do, with the same
// cost and limits:
//
//	no query                           the kinds
//	kind, and perhaps prefix and from  100 "keys", escaped as in a URL, and the "next" one
//	kind and key, and perhaps skip     up to 100 "records", and whether there are "more"; skipped ones are read too
type Live struct {
	// Loopback opens the page to browsers on the silo's machine, at localhost or a loopback address. That includes every account
	// there, and every tunnel that ends there. Do not set it if a proxy on that machine forwards requests from outside: the silo
	// refuses only the requests that the proxy has marked as forwarded.
	Loopback bool
	// Operators opens the page to the owners of the certificates that Config.Operators names. Your HTTPS server must
	// ask for certificates (tls.RequestClientCert suffices). The silo verifies them against Config.TLS.CA.
	Operators bool
	// Keys shows the keys of hot grains, and the causes of health warnings. Both may be personal data. With Values, it also shows
	// the errors of reminders and durable calls that are being retried, as Changes does.
	Keys bool
	// Values shows all stored keys and values to whoever can open the page. No rule applies, and nothing is logged.
	Values bool
	// Requests keeps this silo's latest requests in memory, and shows those of all silos that keep them. It records their
	// principals, keys and errors, but no arguments or values.
	Requests bool
	// Changes lets whoever can open the page edit data, call methods, and control background work. It also shows dead letters and
	// the contents of files. No rule applies. The silo logs each change, with its author. It requires Values.
	Changes bool
	// Staff names who may sign in to the dashboard at [Silo.StaffHandler]. Of the other fields, only Requests affects them.
	// Default: nobody.
	Staff *Staff
}

func (l Live) isOpen() bool { return l.Loopback || l.Operators }

func (l Live) newActivity() *activity.Log {
	if !l.isOpen() && l.Staff == nil {
		return nil
	}
	return activity.New(l.Requests)
}

// sampleActivity adds the incarnation's counters to the dashboard's plots at each health check.
func (s *run) sampleActivity() {
	if s.silo.activity == nil {
		return
	}

	sample := s.silo.activity.Sampler(func() activity.Counts {
		txnCounts := s.record.BlockCounts()
		return activity.Counts{Calls: s.hosts.Grains.Arrived(), Commits: txnCounts.Committed, Aborts: txnCounts.Aborted}
	})

	s.health.Watch(func(*wire.Findings) { sample() })
}

func (c Config) checkLive() error {
	switch l := c.Live; {
	case l.Operators && len(c.Operators) == 0:
		return &ConfigError{"Live", "opens the page to administrators, and Config.Operators names none. Name them, or set Live.Loopback instead"}
	case (l.Keys || l.Values || l.Requests && l.Staff == nil) && !l.isOpen():
		return &ConfigError{"Live", "has Keys, Values or Requests, but opens the page to nobody. Set Live.Loopback or Live.Operators"}
	case l.Changes && !l.Values:
		return &ConfigError{"Live", "has Changes, but would not show what can be changed. Set Live.Values too"}
	}

	return c.Live.Staff.check()
}

// dashboardState is the state that a silo keeps for dashboards: for its own, and for those of other silos.
type dashboardState struct {
	pageOnce sync.Once
	page     http.Handler
	stats    reports.LiveState
	searches dashboard.Searches
}

// serveDashboard is the handler of /live/.
func (m *Monitor) serveDashboard(w http.ResponseWriter, r *http.Request) {
	s := serverAt(m)
	if s == nil {
		probeHandler(m.unready).ServeHTTP(w, r)
		return
	}

	shared := &s.lifeStatus.dashboardState
	shared.pageOnce.Do(func() { shared.page = s.dashboardHandler(m) })
	shared.page.ServeHTTP(w, r)
}

// dashboardHandler creates the handler of the dashboard, with the access that Config.Live allows.
func (s *server) dashboardHandler(m *Monitor) http.Handler {
	c := s.config
	if !c.Live.isOpen() {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "this silo serves no dashboard: set Config.Live", http.StatusNotFound)
		})
	}
	guard := live.Guard{Loopback: c.Live.Loopback}
	verifyAdministrator := s.administratorVerifier()
	if c.Live.Operators {
		guard.Operator = func(chain []*x509.Certificate) error {
			_, err := verifyAdministrator(chain)
			return err
		}
	}

	identify := func(r *http.Request) (name string, _ []string) {
		if c.Live.Operators && r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
			name, _ = verifyAdministrator(r.TLS.PeerCertificates) // A browser on this machine may present any certificate.
		}
		return cmp.Or(name, "a browser on the silo's machine"), nil
	}
	users := dashboard.Users{Who: identify, ReadOnly: "This page is read-only. Set Config.Live.Changes or LIVE_CHANGES to allow this"}

	cluster := dashboardCluster{silo: s, monitor: m, showsKeys: c.Live.Keys}
	return cluster.page(guard, live.NewWatcher(s.life, cluster), c.Live, users)
}

// page creates a handler of the dashboard. Of settings, it uses only the fields that control what the page shows and may change.
func (w dashboardCluster) page(guard live.Guard, watcher *live.Watcher, settings Live, users dashboard.Users) http.Handler {
	var values live.Values
	if settings.Values {
		values = operations.Values(w.admin)
	}

	s := w.silo

	// watcher.Look returns the current state of the cluster.
	return live.Dashboard(guard, watcher.Look, values, dashboard.New(dashboard.Config{
		Keys: settings.Keys, Values: settings.Values, Requests: settings.Requests, Changes: settings.Changes,
		Life: s.life, Log: s.log, Admin: w.admin, Searches: &s.lifeStatus.dashboardState.searches,
		Kinds: s.kinds, Engine: &s.entryPoint, Calls: api.NewAdministrator(s.config.Grains, &s.entryPoint, s.config.MaxMessage), Users: users,
	}))
}

// administratorVerifier returns a function that finds the name in Config.Operators to which a certificate chain belongs. The
// function does not rely on what the HTTP server has verified, because that server may trust other authorities too.
func (s *server) administratorVerifier() func([]*x509.Certificate) (string, error) {
	var mu sync.Mutex
	var principalOf func([]*x509.Certificate) (string, error)
	return func(chain []*x509.Certificate) (_ string, err error) {
		mu.Lock()
		defer mu.Unlock()

		if principalOf == nil {
			principalOf, err = s.config.TLS.Principals(s.log)
			if err != nil {
				s.log.Error("the dashboard cannot check certificates", "error", err)
				return "", errors.New("the silo cannot read its certificates: see its log")
			}
		}

		name, err := principalOf(chain)
		if err != nil {
			return "", fmt.Errorf("the certificate is not valid in this cluster: %w", err)
		}
		if name == "" || !slices.Contains(s.config.Operators, name) {
			return "", fmt.Errorf("%q is not an administrator: add that name to Config.Operators", name)
		}

		return name, nil
	}
}

// dashboardCluster gives a silo's dashboard access to the cluster.
type dashboardCluster struct {
	silo      *server
	monitor   *Monitor
	showsKeys bool // as in Live.Keys
}

// run returns the silo's current incarnation, or an error that explains why there is none.
func (w dashboardCluster) run() (*run, error) {
	if err := w.monitor.unhealthy(); err != nil {
		return nil, err
	}
	if r := w.silo.serving.Load(); r != nil && !w.silo.stopping.Load() {
		return r, nil
	}

	return nil, cmp.Or(w.monitor.unready(), errors.New("the silo is joining"))
}

func (w dashboardCluster) admin() (*operations.Admin, error) {
	s, err := w.run()
	if err != nil {
		return nil, err
	}
	return s.admin.Load(), nil
}

// Members implements live.Cluster.
func (w dashboardCluster) Members() (all []live.Member, err error) {
	s, err := w.run()
	if err != nil {
		return nil, err
	}

	v := s.self.Views.Current()
	stores, ledger := s.ledgers.Members()
	for _, m := range v.Members {
		// role is the higher of the store's roles in the two logs: NotInLog, NonVoter or Voter. Keeps reports whether the member
		// still counts as a replica of variables.
		role := max(ledgers.Standing(stores, m.ID), ledgers.Standing(ledger, m.ID))
		if !m.Alive() && !m.Keeps() && role == link.NotInLog {
			continue // it was removed permanently
		}

		member := live.Member{
			ID: string(m.ID), Addr: m.Addr, State: m.State.String(), Self: m.ID == s.self.ID, Voter: role == link.Voter,
			Version: versions.Setting(m, view.BuildVersion), Labels: map[string]string{},
		}

		member.Slots, member.Moving = v.Held(m.Run) // its slots, and how many of them are about to move away
		for _, label := range m.Labels {
			member.Labels[label.Name] = label.Value
		}

		all = append(all, member)
	}

	for _, store := range stores.List { // these stores count toward a majority too
		if _, known := v.Member(view.SiloID(store.ID)); !known {
			addr, _ := address.OfSilo(store.Addr) // validated when the store was admitted
			all = append(all, live.Member{ID: store.ID, Addr: addr, State: live.StateAbsent, Voter: store.Voter})
		}
	}

	return all, nil
}

// Ask implements live.Cluster. It fetches the statistics of the silo id. If via is not empty, that silo asks on behalf of this
// one.
func (w dashboardCluster) Ask(ctx context.Context, id, via string) (*live.Figures, error) {
	s, err := w.run()
	if err != nil {
		return nil, err
	}

	q := link.ReportRequest{Live: true, Keys: w.showsKeys}
	if view.SiloID(id) == s.self.ID {
		return s.reporter.LiveFigures(q.Keys), nil
	}

	if via != "" {
		q.Of = view.SiloID(id)
	}

	b, err := s.self.Peers.With(link.ServiceReport).Request(ctx, view.SiloID(cmp.Or(via, id)), q.Append(nil))
	if err != nil {
		return nil, err
	}

	r, err := link.DecodeReport(b)
	switch {
	case err != nil:
		return nil, err
	case string(r.Silo) != id:
		return nil, fmt.Errorf("store %s has answered in place of %s", r.Silo, id)
	case r.Live == nil:
		return nil, nil // the silo has an older build
	}

	return live.DecodeFigures(r.Live)
}
