package app

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// This file reads the settings of the server from the environment. readSettings merges them into the application's Config
// before a command runs. Each error names the environment variable that is wrong and gives an example, both from the table envVars,
// which is also the text of help.

// randomText is the example of a secret. It is not written as $(command), because an environment file runs no commands.
const randomText = "(paste what openssl rand -hex 24 prints)"

// providerSecret is the example of a secret that the identity provider has issued.
const providerSecret = "(paste it from the provider)"

// envVars are the environment variables that Main reads. field names the field of silo.Config that a variable sets.
var envVars = []struct{ name, example, field, description string }{
	{"HTTP", "127.0.0.1:8080", "", "the address of the page and the API; this is the default"},
	{"MONITOR", "127.0.0.1:9090", "", "the address of the health probes, the metrics and the dashboard; this is the default"},
	{"DATA", "/var/lib/app/data", "DataDir", "the data directory; default ./data"},
	{"OIDC_ISSUER", "https://login.example.com", "", "the OpenID provider at which users sign in"},
	{"OIDC_AUDIENCE", "my-client-id", "", "the application's client id at that provider; separate several with commas, and the page uses the first"},
	{"OIDC_CLIENT_SECRET", providerSecret, "", "the secret of the page's client, if the provider requires one; it stays on the server"},
	{"OIDC_ROLES_CLAIM", "realm_access.roles", "", "the claim that contains a user's roles; default roles"},
	{"OIDC_SCOPE", `"openid profile email"`, "", "the scopes that the page requests; default: these, and offline_access if the provider supports it"},
	{"OIDC_AUTH_PARAMS", "prompt=consent", "", "a query string that the page adds to the authorization request"},
	{"API_TOKEN", randomText, "", "the bearer token that API callers must send if OIDC_ISSUER is not set"},
	{"BACKUPS", "/var/backups/app", "", "the directory for backups; by default, none are taken"},
	{"BACKUP_EVERY", "24h", "", "the interval between backups; this is the default"},
	{"BACKUP_KEEP", "7", "", "how many backups are kept; this is the default"},
	{"ERASE_EVERY", "1h", "Accounts.Every", "the least time between two erasures of deleted accounts; this is the default"},
	{"LIVE_VALUES", "true", "", "shows stored values on the dashboard"},
	{"LIVE_REQUESTS", "true", "", "keeps the latest requests in memory, and shows them on the dashboard"},
	{"LIVE_CHANGES", "true", "", "lets the dashboard edit data, call methods and control background work; includes LIVE_VALUES"},
	{"LIVE_STAFF_HOST", "staff.example.com", "", "the host name at which staff sign in to the dashboard; the server answers it at the address HTTP"},
	{"LIVE_STAFF_READERS", "role:support", "Live.Staff.Readers", "who may read all data there: roles, e-mail addresses or principals, separated by commas"},
	{"LIVE_STAFF_EDITORS", "ada@example.com", "Live.Staff.Editors", "who may also edit data, call methods and control background work"},
	{"LIVE_STAFF_DOMAINS", "example.com", "Live.Staff.Domains", "the e-mail domains whose users count by their role, or * if only you assign roles"},
	{"LIVE_STAFF_AUDIENCE", "my-staff-client-id", "", "a separate client id for staff, so that the dashboard refuses the application's tokens"},
	{"LIVE_STAFF_CLIENT_SECRET", providerSecret, "", "the secret of that client, if the provider requires one"},
	{"PAGE_ELSEWHERE", "true", "", "responds with HTTP 421 instead of the page, so that martinelli dev forwards the request to Vite"},
	{"LISTEN", "10.0.0.1:7000", "Listen", "the address at which other silos and siloctl reach this silo; default 127.0.0.1:7000"},
	{"JOIN", "10.0.0.1:7000,10.0.0.2:7000,10.0.0.3:7000", "Join", "the addresses of the cluster's silos, or where to discover them"},
	{"EXPECT", "3", "Expect", "how many silos bootstrap the cluster, if JOIN is not a list of addresses"},
	{"ZONE", "eu-west-1a", "Zone", "the zone of this silo"},
	{"DISTANT_ZONES", "true", "DistantZones", "declares that the zones are regions, with round trips of up to 150 ms"},
	{"FIXED_PLACEMENT", "true", "FixedPlacement", "keeps grains from following their transactions to the ledger's leader"},
	{"REGION", "eu", "Region.Name", "the name of this cluster among linked regions"},
	{"REGIONS", "eu=https://eu.example.com,us=https://us.example.com", "Region.Addresses", "the HTTPS address of each region"},
	{"REGION_SECRET", randomText, "Region.Secrets", "the secret that all regions share; during a rotation, the old and the new one, separated by a comma"},
	{"REGION_LOG_BYTES", "1073741824", "Region.LogBytes", "how many bytes of changes are kept for an unreachable region; this is the default"},
	{"CERTS", "/etc/app-certs", "TLS", "a directory with the silo's tls.crt, tls.key and ca.crt"},
	{"MARTINELLI_SECRET", randomText, "", "the cluster's secret; a single silo stores its own in DATA/secret"},
}

// settingError returns the error about an environment variable, with an example of it.
func settingError(name, format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	for _, v := range envVars {
		if v.name == name {
			err = fmt.Errorf("%s: %w. For example: %s=%s", name, err, name, v.example)
		}
	}

	return err
}

// attributeToSetting names the environment variable that has caused an error of silo.Serve, if one has.
func attributeToSetting(err error) error {
	if field, ok := errors.AsType[*silo.ConfigError](err); ok {
		for _, v := range envVars {
			if v.field == field.Field {
				return settingError(v.name, "%w", err)
			}
		}
	}

	switch {
	case err == nil:
		return nil
	case errors.As(err, new(*actor.PortInUse)):
		return settingError("LISTEN", "%w", err)
	case strings.HasPrefix(err.Error(), "silo: HTTP.Addr:"):
		return settingError("HTTP", "%w", err)
	case strings.HasPrefix(err.Error(), "silo: HTTP.Monitor:"):
		return settingError("MONITOR", "%w", err)
	}

	return err
}

// loginSettingError names the environment variable that has caused an error of login.New.
func loginSettingError(err error) error {
	name := "OIDC_ISSUER"
	switch {
	case strings.HasPrefix(err.Error(), "login: the audience"):
		name = "OIDC_AUDIENCE"
	case strings.HasPrefix(err.Error(), "login: the authorization parameters"):
		name = "OIDC_AUTH_PARAMS"
	}

	return settingError(name, "%w", err)
}

// settings is a Config merged with the environment variables.
type settings struct {
	Config
	http, monitor           string
	login                   login.Config
	staff                   staffSite
	token                   string
	backups                 string
	backupEvery             time.Duration
	backupKeep              int
	frontEndServedElsewhere bool
}

// environment reads environment variables, and collects their errors. An empty variable counts as unset.
type environment struct {
	get  func(string) string
	errs []error
}

func (e *environment) check(ok bool, name, format string, args ...any) {
	if !ok {
		e.errs = append(e.errs, settingError(name, format, args...))
	}
}

func (e *environment) address(name, fallback string) string {
	addr := cmp.Or(e.get(name), fallback)
	_, port, _ := net.SplitHostPort(addr)
	_, err := strconv.ParseUint(port, 10, 16)
	e.check(err == nil, name, "%q is not a host:port", addr)
	return addr
}

func (e *environment) count(name string, fallback int) int {
	text := e.get(name)
	if text == "" {
		return fallback
	}

	n, err := strconv.Atoi(text)
	e.check(err == nil && n >= 1, name, "%q is not a number of 1 or more", text)
	return n
}

func (e *environment) period(name, fallback string) time.Duration {
	text := cmp.Or(e.get(name), fallback)
	d, err := time.ParseDuration(text)
	e.check(err == nil && d >= time.Second, name, "%q is not a time of a second or more, with the unit h, m or s", text)
	return d
}

func (e *environment) flag(name string) bool {
	text := cmp.Or(e.get(name), "false")
	on, err := strconv.ParseBool(text)
	e.check(err == nil, name, "%q is neither true nor false", text)
	return on
}

// secret reads a secret. It refuses the example that the help command prints, and an unexpanded shell command, because anybody
// could guess them.
func (e *environment) secret(name string) string {
	text := e.get(name)
	e.check(!strings.Contains(text, "openssl") && !strings.HasPrefix(text, "$("),
		name, "it is a command or the example, not a secret. Run the command yourself")
	return text
}

// readSettings merges the environment into c, and reports all invalid variables at once. It changes nothing on disk.
func readSettings(c Config, getenv func(string) string) (*settings, error) {
	e := &environment{get: getenv}
	c = c.withPackages()
	c.Silo = e.silo(c.Silo)
	s := &settings{
		Config: c, http: e.address("HTTP", "127.0.0.1:8080"), monitor: e.address("MONITOR", "127.0.0.1:9090"),
		login:   e.login(),
		staff:   e.staffSite(c.Silo.Live.Staff),
		token:   e.secret("API_TOKEN"),
		backups: getenv("BACKUPS"), backupEvery: e.period("BACKUP_EVERY", "24h"), backupKeep: e.count("BACKUP_KEEP", 7),
		frontEndServedElsewhere: e.flag("PAGE_ELSEWHERE"),
	}
	if s.backups == "" {
		e.check(getenv("BACKUP_EVERY")+getenv("BACKUP_KEEP") == "", "BACKUPS", "it is not set, so BACKUP_EVERY and BACKUP_KEEP would do nothing")
	} else {
		e.check(!within(s.backups, c.Silo.DataDir), "BACKUPS", "%q is inside of DATA, and would be lost with it", s.backups)
	}

	return s, errors.Join(e.errs...)
}

// login reads the environment variables of the login. It removes quotes around a value, because Docker's --env-file keeps them.
func (e *environment) login() login.Config {
	get := func(name string) string {
		text := e.get(name)
		if last := len(text) - 1; last > 0 && text[0] == text[last] && (text[0] == '"' || text[0] == '\'') {
			return text[1:last]
		}
		return text
	}

	c := login.Config{
		Issuer: get("OIDC_ISSUER"), Audience: get("OIDC_AUDIENCE"), ClientSecret: get("OIDC_CLIENT_SECRET"),
		RolesClaim: get("OIDC_ROLES_CLAIM"), Scope: get("OIDC_SCOPE"), AuthParams: get("OIDC_AUTH_PARAMS"),
	}

	e.check(c.ClientSecret != providerSecret, "OIDC_CLIENT_SECRET", "it is the example. Copy the client's secret from the provider")
	return c
}

// silo copies the environment variables that are set into a silo's Config, and fills in defaults for fields that are still empty.
func (e *environment) silo(c silo.Config) silo.Config {
	c.DataDir = cmp.Or(e.get("DATA"), c.DataDir, "data")
	c.Listen = e.address("LISTEN", cmp.Or(c.Listen, "127.0.0.1:7000"))
	c.Join, c.Expect, c.Zone = cmp.Or(e.get("JOIN"), c.Join), e.count("EXPECT", c.Expect), cmp.Or(e.get("ZONE"), c.Zone)

	if e.get("DISTANT_ZONES") != "" {
		c.DistantZones = e.flag("DISTANT_ZONES")
	}
	if e.get("FIXED_PLACEMENT") != "" {
		c.FixedPlacement = e.flag("FIXED_PLACEMENT")
	}

	c.Secret = cmp.Or(e.secret("MARTINELLI_SECRET"), c.Secret)
	if e.get("ERASE_EVERY") != "" {
		c.Accounts.Every = e.period("ERASE_EVERY", "1h")
	}

	c.Region = e.region(c.Region)
	c.Rejoin = c.Rejoin || c.Join != ""
	if dir := e.get("CERTS"); dir != "" {
		c.TLS.Cert, c.TLS.Key, c.TLS.CA = filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"), filepath.Join(dir, "ca.crt")
		if c.Operators == nil {
			c.Operators = []string{"ops", "silo"}
		}
	}

	c.Live.Staff = e.staff(c.Live.Staff)
	if !c.Live.Operators {
		c.Live.Loopback = true
	}

	values := e.flag("LIVE_VALUES")
	requests := e.flag("LIVE_REQUESTS")
	changes := e.flag("LIVE_CHANGES")
	if values || changes {
		c.Live.Keys = true
		c.Live.Values = true
	}

	c.Live.Requests, c.Live.Changes = c.Live.Requests || requests, c.Live.Changes || changes
	if host, _, err := net.SplitHostPort(c.Listen); err == nil && c.Advertise == "" {
		e.check(host != "" && !net.ParseIP(host).IsUnspecified(), "LISTEN",
			"%q stands for all addresses of this machine. Name the one that other silos reach", c.Listen)
	}
	if c.TLS.IsZero() {
		e.check(c.Join == "" || c.Secret != "", "CERTS",
			"the silos of JOIN must prove who they are. Set it on all, or MARTINELLI_SECRET if they are on one machine")
	}

	return c
}

// region puts the environment variables that are set into a copy of a silo's Region, which may be nil.
func (e *environment) region(configured *silo.Region) *silo.Region {
	if e.get("REGION")+e.get("REGIONS")+e.get("REGION_SECRET")+e.get("REGION_LOG_BYTES") == "" {
		return configured
	}

	r := *cmp.Or(configured, &silo.Region{})
	r.Name, r.LogBytes = cmp.Or(e.get("REGION"), r.Name), e.count("REGION_LOG_BYTES", r.LogBytes)
	if secrets := e.secret("REGION_SECRET"); secrets != "" {
		r.Secrets = strings.Fields(strings.ReplaceAll(secrets, ",", " "))
	}

	if list := e.get("REGIONS"); list != "" {
		r.Addresses = map[string]string{}
		for entry := range strings.SplitSeq(list, ",") {
			name, url, found := strings.Cut(strings.TrimSpace(entry), "=")
			e.check(found && r.Addresses[name] == "", "REGIONS", "%q is not name=address, or has the name of another", entry)
			url = strings.TrimSuffix(url, "/")
			e.check(strings.Contains(url, "://") && !strings.HasSuffix(url, regionPath), "REGIONS",
				"the address of %q must begin with https://, and end before %s", name, regionPath)
			r.Addresses[name] = url + regionPath
		}
	}

	return &r
}

// within reports whether path is dir, or lies below it.
func within(path, dir string) bool {
	path, _ = filepath.Abs(path) // Without a working directory nothing can be opened either.
	dir, _ = filepath.Abs(dir)
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}
