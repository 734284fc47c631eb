package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/files"
)

const (
	staffIssuer, staffClient = "https://login.example", "helpdesk"
	// secretName is stored in the cluster, and must reach only staff.
	secretName = "Grace Secret"
	nameRows   = "/api/rows?kind=helpdesk.Customer&state=name"
)

var (
	roster = &silo.Staff{Readers: []string{"role:support"}, Editors: []string{"role:admin"}, Domains: []string{"shop.example"}}

	reader = logintest.User{Name: "Rita", Email: "rita@shop.example", Roles: []string{"support"}}
	editor = logintest.User{Name: "Ed", Email: "ed@shop.example", Roles: []string{"admin"}}
)

// office is a rig whose silos serve the dashboard to staff.
type office struct {
	*rig
	provider *logintest.Provider
	logins   []*login.Login
	handlers []http.Handler
	config   silo.Config // of the last silo
}

func (o *office) start(t *testing.T, silos int, issuer string, live silo.Live) {
	o.rig = start(t, silos, func(_ int, c *silo.Config) {
		c.Grains = append(c.Grains, login.Grains()...)
		c.Live = live
		o.config = *c
	})

	for _, s := range o.silos {
		o.mount(s, issuer)
	}
}

func (o *office) mount(s *silo.Silo, issuer string) {
	l := must(login.New(s, login.Config{Issuer: issuer, Audience: staffClient, Client: o.provider.Client()}))
	o.logins = append(o.logins, l)
	o.handlers = append(o.handlers, s.StaffHandler(l))
}

func inOffice(t *testing.T, silos int, live silo.Live, test func(*testing.T, *office)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := &office{provider: must(logintest.New(logintest.Config{Issuer: staffIssuer}))}
		o.start(t, silos, staffIssuer, live)
		test(t, o)
	})
}

func (o *office) fill() {
	require.NoError(o.t, GetCustomer(o, "grace").Rename(o.ctx, secretName))
	must(Attachments.At(o, "note.html").Put(o.ctx, strings.NewReader(secretName), files.Options{Type: "text/html"}))
}

// signIn returns a token of a sign-in that is later than all before.
func (o *office) signIn(u logintest.User) string {
	time.Sleep(time.Second)
	u.SignedIn = time.Now()
	return o.provider.Token(staffClient, u)
}

// request comes from the silo's machine, as through a proxy that adds no headers.
func request(token, method, path, body string) *http.Request {
	q := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body))
	q.RemoteAddr = "127.0.0.1:50000"
	q.Header.Set("Authorization", "Bearer "+token)
	return q
}

func (o *office) ask(at int, token, method, path, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	o.handlers[at].ServeHTTP(w, request(token, method, path, body))
	return w
}

func (o *office) reads(at int, token, path string, status int) string {
	o.t.Helper()
	w := o.ask(at, token, "GET", path, "")
	require.Equal(o.t, status, w.Code, "%s: %s", path, w.Body)
	return w.Body.String()
}

func (o *office) principalOf(token string) string {
	return must(o.logins[0].Who(request(token, "GET", "/", "")))
}

// allPaths finds the dashboard's routes in its source, so that these tests include a route as soon as it is added.
func allPaths(t *testing.T) []string {
	pattern := regexp.MustCompile(`\("(?:[A-Z]+ )?(/[^"]*)",`)
	paths := []string{"/session", "/api/future", "/future.json", "/live/state.json", "/login/..%2Fstate.json", "/%61pi/kinds"}
	for dir, prefix := range map[string]string{"live": "", "silo/internal/dashboard": "/api"} {
		for _, file := range must(filepath.Glob("../../../cluster/" + dir + "/*.go")) {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			for _, found := range pattern.FindAllStringSubmatch(string(must(os.ReadFile(file))), -1) {
				paths = append(paths, prefix+strings.TrimPrefix(found[1], "/live"))
			}
		}
	}

	paths = slices.DeleteFunc(paths, func(path string) bool { return path == "" || strings.Contains(path, "{") }) // the page's files
	require.Subset(t, paths, []string{"/state.json", "/values.json", "/api/config", "/api/rows", "/api/call", "/api/letters"})
	return paths
}

const anyQuery = "?kind=helpdesk.Customer&state=name&key=grace"

var (
	allMethods = []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}
	rename     = call("grace", "Rename", `{"name":"changed"}`)
)

func TestOnlyStaffGetAnythingFromAnyRoute(t *testing.T) {
	everythingAndStaff := everything
	everythingAndStaff.Staff = roster
	inOffice(t, 1, everythingAndStaff, func(t *testing.T, o *office) {
		o.fill()
		expired := editor
		expired.Expires = time.Now().Add(-time.Minute)
		revoked := o.signIn(editor)
		require.NoError(t, o.Revoke(o.ctx, o.principalOf(revoked)))

		for name, c := range map[string]struct {
			token  string
			status int
		}{
			"nobody":         {"", http.StatusUnauthorized},
			"expired":        {o.signIn(expired), http.StatusUnauthorized},
			"revoked":        {revoked, http.StatusUnauthorized},
			"another client": {o.provider.Token("other", editor), http.StatusUnauthorized},
			"no role":        {o.signIn(logintest.User{Name: "Nora", Email: "nora@shop.example"}), http.StatusForbidden},
			"a tenant":       {o.signIn(logintest.User{Name: "Tom", Email: "tom@tenant.example", Roles: editor.Roles}), http.StatusForbidden},
			"unverified":     {o.signIn(logintest.User{Name: "Una", Email: editor.Email, Unverified: true, Roles: editor.Roles}), http.StatusForbidden},
		} {
			refusal := o.reads(0, c.token, "/session", c.status)
			for _, path := range allPaths(t) {
				for _, method := range allMethods {
					w := o.ask(0, c.token, method, path+anyQuery, rename)
					if strings.HasPrefix(path, "/login/") {
						require.Equal(t, http.StatusNotFound, w.Code)
						continue
					}
					require.Equal(t, c.status, w.Code, "%s: %s %s", name, method, path)
					require.Equal(t, refusal, w.Body.String(), "%s: %s %s", name, method, path)
					require.Empty(t, w.Header().Get("Access-Control-Allow-Origin"))
				}
			}
		}

		time.Sleep(time.Minute) // The silo refuses an unknown key only after fetching the provider's, which it does rarely.
		o.reads(0, must(logintest.New(logintest.Config{Issuer: staffIssuer})).Token(staffClient, editor), nameRows, http.StatusUnauthorized)

		require.Equal(t, secretName, must(GetCustomer(o, "grace").Name(o.ctx)))
		require.Contains(t, o.reads(0, o.signIn(reader), nameRows, http.StatusOK), secretName)
		for _, path := range []string{"/", "/app.js", "/app.css", "/login.js", "/login/config"} {
			require.NotContains(t, o.reads(0, "", path, http.StatusOK), "helpdesk.Customer")
		}
	})
}

// stored returns all stored records. Counters would not do: reads append catch-up entries to the ledger, and run read-only transactions.
func (o *office) stored(token string) string {
	var all []string
	var kinds []struct{ Name string }
	require.NoError(o.t, json.Unmarshal([]byte(o.reads(0, token, "/values.json", http.StatusOK)), &kinds))

	for _, kind := range kinds {
		path := "/values.json?kind=" + kind.Name
		var page struct{ Keys []string }
		require.NoError(o.t, json.Unmarshal([]byte(o.reads(0, token, path, http.StatusOK)), &page))

		for _, key := range page.Keys {
			all = append(all, o.reads(0, token, path+"&key="+key, http.StatusOK))
		}
	}

	return strings.Join(all, "\n")
}

func TestAReaderChangesNothing(t *testing.T) {
	everythingAndStaff := everything
	everythingAndStaff.Staff = roster
	inOffice(t, 1, everythingAndStaff, func(t *testing.T, o *office) {
		o.fill()
		require.NoError(t, Refund.At(o, "paused").Start(o.ctx, Payout{}))
		token := o.signIn(reader)
		o.reads(0, token, "/session", http.StatusOK) // The first sign-in stores the principal.
		time.Sleep(10 * time.Second)
		before := o.stored(token)
		require.Contains(t, before, secretName)

		queries := []string{anyQuery, "?kind=saga:refund&key=paused&which=unfinished", "?kind=tickets&key=absent", "?kind=long"}
		for _, path := range allPaths(t) {
			for _, method := range allMethods {
				isRead := method == "GET" || method == "HEAD"
				for _, query := range queries {
					w := o.ask(0, token, method, path+query, rename)
					if !isRead && !strings.HasPrefix(path, "/login/") {
						require.Equal(t, http.StatusForbidden, w.Code, "%s %s", method, path)
						require.Contains(t, w.Body.String(), "Ask an administrator")
					}
				}
			}
		}
		o.reads(0, token, "/values.json?kind=martinelli.peers&key=", http.StatusBadRequest) // That key signs the addresses of files.
		for _, path := range []string{"/api/letters", "/api/file?kind=files:attachments&key=note.html"} {
			require.Contains(t, o.reads(0, token, path, http.StatusForbidden), "Ask an administrator")
		}

		require.Equal(t, before, o.stored(token))
		require.NotContains(t, o.logged(), "makes a change")
		require.Regexp(t, `requests a download.* kind=helpdesk.Customer .*email=rita@shop.example`, o.logged())
		require.Contains(t, o.reads(0, token, "/api/config", http.StatusOK), `"changes":false`)
		require.NotContains(t, o.reads(0, token, "/api/kinds", http.StatusOK), `"methods"`)
	})
}

func TestChangesOfStaffAreLoggedAndOpenNothingToOthers(t *testing.T) {
	inOffice(t, 1, silo.Live{Loopback: true, Staff: roster}, func(t *testing.T, o *office) {
		token := o.signIn(editor)
		foreign := request(token, "POST", "/api/call", rename)
		foreign.Header.Set("Sec-Fetch-Site", "same-site")
		w := httptest.NewRecorder()
		o.handlers[0].ServeHTTP(w, foreign)
		require.Equal(t, http.StatusForbidden, w.Code)

		withToken := func(q *http.Request) { q.Header.Set("Authorization", "Bearer "+token) }
		require.Equal(t, http.StatusForbidden, o.send("call", rename, withToken).Code)
		require.Equal(t, http.StatusForbidden, o.send("kinds", "", withToken).Code)
		require.Empty(t, must(GetCustomer(o, "grace").Name(o.ctx)))

		require.Equal(t, http.StatusOK, o.ask(0, token, "POST", "/api/call", rename).Code)
		require.Equal(t, "changed", must(GetCustomer(o, "grace").Name(o.ctx)))
		person := fmt.Sprintf("principal=%s .*name=Ed email=ed@shop.example method=Rename", o.principalOf(token))
		require.Regexp(t, "makes a change.*"+person, o.logged())
		require.Regexp(t, "has ended.*"+person+" outcome=done", o.logged())
	})
}

func TestRevokeEndsRequestsAndSignInsOnAllSilos(t *testing.T) {
	inOffice(t, 3, silo.Live{Staff: roster}, func(t *testing.T, o *office) {
		person := reader
		person.SignedIn = time.Now()
		token := o.provider.Token(staffClient, person)
		other := o.signIn(editor)
		page := o.reads(1, token, "/api/entries?kind=labels", http.StatusOK)
		position := regexp.MustCompile(`"position":"([^"]*)"`).FindStringSubmatch(page)[1]
		polled := make(chan *httptest.ResponseRecorder, 1)
		go func() { polled <- o.ask(1, token, "GET", "/api/entries?kind=labels&after="+position, "") }()
		time.Sleep(time.Second)
		require.Empty(t, polled)

		require.NoError(t, o.Revoke(o.ctx, o.principalOf(token)))
		synctest.Wait()
		require.Len(t, polled, 1)
		w := <-polled
		require.Equal(t, http.StatusUnauthorized, w.Code)
		require.NotContains(t, w.Body.String(), "position")

		time.Sleep(time.Second)
		renewed := o.provider.Token(staffClient, person)
		for at := range o.silos {
			require.Contains(t, o.reads(at, token, nameRows, http.StatusUnauthorized), "Sign in again")
			o.reads(at, renewed, nameRows, http.StatusUnauthorized)
			o.reads(at, other, nameRows, http.StatusOK)
			o.reads(at, o.signIn(reader), nameRows, http.StatusOK)
		}

		t.Log("without a majority, a silo shows only the overview, and remembers the revocation")
		o.network.Cut("silo-2:7000", "silo-0:7000")
		o.network.Cut("silo-2:7000", "silo-1:7000")
		time.Sleep(10 * time.Second)
		require.Contains(t, o.reads(2, other, "/state.json", http.StatusOK), "no leader")
		o.reads(2, other, "/session", http.StatusOK)
		require.Contains(t, o.reads(2, other, nameRows, http.StatusServiceUnavailable), "Try again")
		o.reads(2, token, "/state.json", http.StatusUnauthorized)
	})
}

func TestARunningRequestGetsNoDataAfterARevocationThatItsSiloHasMissed(t *testing.T) {
	inOffice(t, 3, silo.Live{Staff: roster}, func(t *testing.T, o *office) {
		token := o.signIn(reader)
		page := o.reads(2, token, "/api/entries?kind=labels", http.StatusOK)
		position := regexp.MustCompile(`"position":"([^"]*)"`).FindStringSubmatch(page)[1]
		polled := make(chan *httptest.ResponseRecorder, 1)
		go func() { polled <- o.ask(2, token, "GET", "/api/entries?kind=labels&after="+position, "") }()
		time.Sleep(time.Second)

		o.network.Cut("silo-2:7000", "silo-0:7000")
		o.network.Cut("silo-2:7000", "silo-1:7000")
		require.NoError(t, o.Revoke(o.ctx, o.principalOf(token)))
		require.NoError(t, Labels.On(o).Add(o.ctx, secretName))
		o.network.Heal("silo-2:7000", "silo-0:7000")
		o.network.Heal("silo-2:7000", "silo-1:7000")

		w := <-polled
		require.NotContains(t, w.Body.String(), secretName)
		require.Equal(t, http.StatusServiceUnavailable, w.Code)
	})
}

func TestARevocationBeforeTheFirstVisitSurvivesARestart(t *testing.T) {
	inOffice(t, 1, silo.Live{Staff: roster}, func(t *testing.T, o *office) {
		token, other := o.signIn(reader), o.signIn(editor)
		require.NoError(t, o.Revoke(o.ctx, o.principalOf(token)))
		require.NoError(t, o.Stop(o.ctx))

		restarted := must(silo.Start(o.ctx, o.config))
		defer func() { require.NoError(t, restarted.Stop(context.Background())) }()
		o.mount(restarted, staffIssuer)
		o.reads(1, token, nameRows, http.StatusUnauthorized)
		o.reads(1, other, nameRows, http.StatusOK)
	})
}

func TestWithoutTheSettingStaffGetNothing(t *testing.T) {
	inOffice(t, 1, everything, func(t *testing.T, o *office) {
		require.Contains(t, o.reads(0, o.signIn(editor), nameRows, http.StatusNotFound), "set Config.Live.Staff")
	})
}
