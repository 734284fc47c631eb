package app

import (
	"cmp"
	"net/http"
	"regexp"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// This file serves the dashboard to staff who sign in. It has a host name of its own, so that it shares no origin with the
// application's pages, their service worker, or the files that users upload.

// staffSite describes where staff reach the dashboard. The zero value means that they have no access.
type staffSite struct {
	host string
	// audience and clientSecret belong to the dashboard's own OAuth client at the OpenID Connect provider, if it has one.
	audience, clientSecret string
}

var hostName = regexp.MustCompile(`^[a-z0-9-]+(\.[a-z0-9-]+)*$`)

// list reads an environment variable whose entries are separated by commas.
func (e *environment) list(name string, fallback []string) (entries []string) {
	text := e.get(name)
	if text == "" {
		return fallback
	}

	for entry := range strings.SplitSeq(text, ",") {
		entries = append(entries, strings.TrimSpace(entry))
	}
	return entries
}

// staff puts the environment variables that are set into a copy of a silo's Staff, which may be nil.
func (e *environment) staff(configured *silo.Staff) *silo.Staff {
	if e.get("LIVE_STAFF_READERS")+e.get("LIVE_STAFF_EDITORS")+e.get("LIVE_STAFF_DOMAINS") == "" {
		return configured
	}

	staff := *cmp.Or(configured, &silo.Staff{})
	staff.Readers = e.list("LIVE_STAFF_READERS", staff.Readers)
	staff.Editors = e.list("LIVE_STAFF_EDITORS", staff.Editors)
	staff.Domains = e.list("LIVE_STAFF_DOMAINS", staff.Domains)
	return &staff
}

// staffSite reads the settings of the staff's site. It allows a Staff in the program's Config without a host, so that the program
// also runs where staff do not sign in.
func (e *environment) staffSite(staff *silo.Staff) staffSite {
	site := staffSite{
		host: strings.ToLower(e.get("LIVE_STAFF_HOST")), audience: e.get("LIVE_STAFF_AUDIENCE"), clientSecret: e.get("LIVE_STAFF_CLIENT_SECRET"),
	}
	e.check(site.clientSecret == "" || site.audience != "", "LIVE_STAFF_AUDIENCE", "it is not set, so LIVE_STAFF_CLIENT_SECRET would do nothing")
	e.check(site.clientSecret != providerSecret, "LIVE_STAFF_CLIENT_SECRET", "it is the example. Copy the client's secret from the provider")

	if site.host == "" {
		others := e.get("LIVE_STAFF_READERS") + e.get("LIVE_STAFF_EDITORS") + e.get("LIVE_STAFF_DOMAINS") + site.audience
		e.check(others == "", "LIVE_STAFF_HOST", "it is not set, so staff could not reach the dashboard. Set it to a host name that serves nothing else")
		return site
	}

	e.check(hostName.MatchString(site.host), "LIVE_STAFF_HOST", "%q is not a host name. Leave out the scheme, the port and the path", site.host)
	e.check(staff != nil, "LIVE_STAFF_READERS", "it is not set, so nobody could sign in at LIVE_STAFF_HOST. Set it, or LIVE_STAFF_EDITORS")
	e.check(e.get("OIDC_ISSUER") != "", "OIDC_ISSUER", "it is not set, and LIVE_STAFF_HOST requires it. Set it to the provider at which staff sign in")
	return site
}

// mountStaff routes all paths of the staff's host to the dashboard. It uses the application's login, unless staff have their own
// OAuth client.
func (s *site) mountStaff(running *silo.Silo, mux *http.ServeMux, l *login.Login) (err error) {
	if s.staff.host == "" {
		return nil
	}

	if s.staff.audience != "" {
		own := s.login
		own.Audience = s.staff.audience
		own.ClientSecret = s.staff.clientSecret
		l, err = login.New(running, own)
		if err != nil {
			return settingError("LIVE_STAFF_AUDIENCE", "%w", err)
		}
	}

	mux.Handle(s.staff.host+"/", running.StaffHandler(l))
	return nil
}
