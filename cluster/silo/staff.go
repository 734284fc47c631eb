package silo

import (
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/live"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/dashboard"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/edges"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/staff"
)

// Staff names the people who may use the dashboard at [Silo.StaffHandler], after signing in with package cluster/login. Set it on
// all silos. It does not depend on Live.Keys, Live.Values or Live.Changes, and gives nothing to those whom Live.Loopback or
// Live.Operators admit. Rules and hooks do not apply to staff, so they see the data of all tenants.
//
// An entry of Readers or Editors has one of these forms:
//
//	role:support      everybody whose token has that role, and a verified e-mail address in one of Domains
//	ada@shop.example  a verified e-mail address, in upper or lower case
//	user:k3v…         a principal. The dashboard shows it to a person whom it refuses
//
// If your login provider lets customers connect identity providers of their own, those providers may be able to assert any
// address. Then name principals.
//
// # Revoking access
//
// Each request is checked against its token. So a role that you remove at the provider stays in effect until the token expires,
// often for an hour. [Silo.Revoke] ends the person's requests at once, and their open pages within a few seconds. From then on,
// all silos refuse the person's earlier sign-ins, also after a restart. A person who still qualifies can sign in again, so remove
// the role first. Administrators call Revoke with "siloctl revoke", or with the command revoke of app.Main. For staff, it has
// these limits:
//
//   - It compares the silo's clock with the token's auth_time. If the provider's clock is ahead, a sign-in of the last moments
//     survives, so revoke again a little later.
//   - If the provider omits auth_time, as Google does by default, a renewed token counts as a new sign-in, and an open page shows
//     data again. Such a token has the person's current roles. So also remove the person from Readers and Editors, or at the
//     provider.
//   - On a silo of a release without staff, it ends only the running requests, and it undoes the person's earlier revocations.
//   - A restore loses the revocations since the backup.
//   - A person whose account is deleted gets a new principal at the next sign-in, to which earlier revocations do not apply.
//   - A silo without a majority shows only the overview, and may not know of the latest revocations.
//
// The person must also sign in again if the application refuses the login of one of their open sessions. Signing out deletes the
// tokens in the browser. A copy of a token stays valid until it expires, unless you call Revoke.
//
// # The log
//
// The silo logs each change and its outcome, and each request for a CSV export or a file, with the person's principal, name and
// e-mail address. It does not log other reads.
type Staff struct {
	// Readers see all keys and values, and can export them. They see requests if Live.Requests is set. They cannot call any method,
	// and do not see dead letters or the contents of files.
	Readers []string
	// Editors may also do all that Live.Changes describes.
	Editors []string
	// Domains are the domains of your staff's e-mail addresses, such as "shop.example", without subdomains. Roles require it,
	// because a customer's administrator may have or assign a role of the same name. Set it to "*" alone if only you assign those
	// roles.
	Domains []string
}

// StaffLogin is the part of a *login.Login that [Silo.StaffHandler] uses.
type StaffLogin = staff.Login

// Identity is what a [StaffLogin] has verified about the sender of a request.
//
//	Principal string
//	Claims    grains.Claims
//	SignedIn  time.Time // when the person last authenticated at the provider
type Identity = staff.Identity

// StaffHandler returns the dashboard for the people in Config.Live.Staff. Unlike [Silo.Handler], it may be served on the internet
// and behind a proxy. Any silo can answer any request. Give it a host name of its own, with HTTPS:
//
//	mux.Handle("staff.shop.example/", s.StaffHandler(l)) // l is a *login.Login
//
// At the provider, add https://staff.shop.example/ as a redirect URI for sign-in and sign-out, and as an allowed web origin. A proxy
// must pass on the headers Host and Authorization.
//
// Never serve anything else on that host. The browser stores the staff's tokens there, so any script of the same origin could read them.
//
// If staff also sign in to the application, its pages hold tokens that the dashboard accepts too, and a script injected there could
// steal one. To prevent that, register a second client at the provider, and pass a Login with only that client as its Audience. Entra
// then gives each person a second principal, which is the one to revoke.
//
// Without Config.Live.Staff or a login, the handler answers every request with status 404 and the reason.
func (s *Silo) StaffHandler(login StaffLogin) http.Handler {
	srv := serverOf(s)
	settings := srv.config.Live
	if settings.Staff == nil || login == nil {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "this silo serves no dashboard for staff: set Config.Live.Staff, and pass a login to StaffHandler", http.StatusNotFound)
		})
	}

	monitor := &Monitor{}
	monitor.attach(s)
	cluster := dashboardCluster{silo: srv, monitor: monitor, showsKeys: true}
	watcher := live.NewWatcher(srv.life, cluster)
	pageWith := func(changes bool) http.Handler {
		pageSettings := Live{Keys: true, Values: true, Requests: settings.Requests, Changes: changes}
		return cluster.page(live.Guard{Everybody: true}, watcher, pageSettings, dashboard.Users{Who: staff.Author, ReadOnly: staff.ReadOnly})
	}

	return staff.New(staff.Config{
		Roster: staff.Roster(*settings.Staff), Login: login, Log: srv.log, ForReaders: pageWith(false), ForEditors: pageWith(true),
		Revocations: func() (staff.Revocations, error) {
			r, err := cluster.run()
			if err != nil {
				return nil, err
			}
			return edges.Addresses{Edges: r.edges}, nil // the type that signs file URLs also knows the revocations
		},
	})
}

// check validates the settings. s may be nil.
func (s *Staff) check() error {
	if s == nil {
		return nil
	}
	if field, reason := staff.Roster(*s).Check(); field != "" {
		return &ConfigError{"Live.Staff." + field, reason}
	}

	return nil
}
