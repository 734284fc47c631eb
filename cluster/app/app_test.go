package app

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/txn"
)

const token = "0123456789abcdef"

var onePage = fstest.MapFS{"index.html": {Data: []byte("the page")}}

// machine has the settings of a server, and runs its commands.
type machine struct {
	*testing.T
	config Config
	env    map[string]string
	stop   func()
}

// newMachine has a service in Go alone, with an API for a token.
func newMachine(t *testing.T) *machine {
	return &machine{T: t, config: Config{
		Silo: silo.Config{
			Grains: bank.Grains(), Rules: []rules.Rule{rules.CallAll(bank.GetAccount, rules.SignedIn), rules.Read(bank.Sent, rules.SignedIn)},
			Logger: slog.New(slog.DiscardHandler),
		},
		Serve: []string{"bank.Account", "bank.sent"},
		Routes: func(_ *silo.Silo, mux *http.ServeMux, authenticate authFunc) {
			mux.HandleFunc("GET /whoami", func(w http.ResponseWriter, r *http.Request) {
				principal, err := authenticate(r)
				if err != nil {
					w.WriteHeader(http.StatusUnauthorized)
				}
				_, _ = io.WriteString(w, principal)
			})
		},
	}, env: map[string]string{
		"HTTP": porttest.Addr(t), "MONITOR": porttest.Addr(t), "LISTEN": porttest.Addr(t), "DATA": filepath.Join(t.TempDir(), "data"), "API_TOKEN": token,
	}}
}

func (m *machine) getenv(name string) string { return m.env[name] }

// run runs a command to its end. A server that should have refused to start is stopped after a while.
func (m *machine) run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(m.Context(), time.Minute)
	defer cancel()
	var out strings.Builder
	err := run(ctx, m.config, args, m.getenv, &out)
	return strings.TrimSpace(out.String()), err
}

// start returns when the server is ready.
func (m *machine) start() {
	m.Helper()
	ctx, cancel := context.WithCancel(m.Context())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx, m.config, nil, m.getenv, io.Discard) }()
	m.stop = sync.OnceFunc(func() {
		cancel()
		assert.NoError(m, <-ended)
	})
	m.Cleanup(m.stop)
	m.await(func() bool { return len(ended) > 0 || m.monitor("/readyz") == "200 ok" })
	require.Empty(m, ended)
}

func (m *machine) await(condition func() bool) {
	m.Helper()
	require.Eventually(m, condition, time.Minute, 20*time.Millisecond)
}

var client = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// ask returns the status and the text of an answer, or the error. It posts if there is a body.
func ask(ctx context.Context, client *http.Client, url, bearer, body string) string {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}

	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err.Error()
	}

	r.Header.Set("Authorization", "Bearer "+bearer)
	answer, err := client.Do(r)
	if err != nil {
		return err.Error()
	}
	defer answer.Body.Close()

	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return err.Error()
	}

	return strings.TrimSpace(answer.Status[:4] + string(text))
}

func (m *machine) ask(path, bearer, body string) string {
	return ask(m.Context(), client, "http://"+m.env["HTTP"]+path, bearer, body)
}

func (m *machine) monitor(path string) string {
	return ask(m.Context(), client, "http://"+m.env["MONITOR"]+path, "", "")
}

// deposit adds 5 to an account, and returns its balance.
func (m *machine) deposit(bearer string) string {
	return m.ask("/api/grains/bank.Account/ada/Deposit", bearer, `{"amount":5}`)
}

func (m *machine) scheduled() []string {
	found, _ := filepath.Glob(filepath.Join(m.env["BACKUPS"], "scheduled-*")) // The pattern is well formed.
	return found
}

func TestDefaults(t *testing.T) {
	t.Parallel()

	s, err := readSettings(Config{}, func(string) string { return "" })
	require.NoError(t, err)
	require.Equal(t, &settings{
		Config: Config{Silo: silo.Config{Listen: "127.0.0.1:7000", DataDir: "data", Live: silo.Live{Loopback: true}}},
		http:   "127.0.0.1:8080", monitor: "127.0.0.1:9090", backupEvery: 24 * time.Hour, backupKeep: 7,
	}, s)
}

func TestWrongSettingIsNamedWithAnExample(t *testing.T) {
	t.Parallel()

	taken, err := net.Listen("tcp", porttest.Addr(t))
	require.NoError(t, err)
	defer taken.Close()

	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))

	for _, c := range []struct{ set, blamed string }{
		{"HTTP=8080", "HTTP"},
		{"HTTP=" + taken.Addr().String(), "HTTP"},
		{"MONITOR=127.0.0.1:metrics", "MONITOR"},
		{"MONITOR=" + taken.Addr().String(), "MONITOR"},
		{"LISTEN=:7000", "LISTEN"},
		{"LISTEN=" + taken.Addr().String(), "LISTEN"},
		{"DATA=" + dir + "/file", "DATA"},
		{"JOIN=" + taken.Addr().String(), "CERTS"},
		{"JOIN=nonsense MARTINELLI_SECRET=s", "JOIN"},
		{"EXPECT=three", "EXPECT"},
		{"EXPECT=3", "EXPECT"},
		{"ZONE=a/b", "ZONE"},
		{"DISTANT_ZONES=far ZONE=a", "DISTANT_ZONES"},
		{"DISTANT_ZONES=true", "DISTANT_ZONES"},
		{"REGION_SECRET=" + token + token, "REGION"},
		{"REGION=eu REGION_SECRET=" + token + token + ",short", "REGION_SECRET"},
		{"REGION=eu REGIONS=us", "REGIONS"},
		{"REGION=eu REGIONS=us=https://us.example" + regionPath + " REGION_SECRET=" + token + token, "REGIONS"},
		{"REGION=eu REGIONS=us=http://us.example REGION_SECRET=" + token + token, "REGIONS"},
		{"REGION=eu REGION_LOG_BYTES=much", "REGION_LOG_BYTES"},
		{"CERTS=" + dir, "CERTS"},
		{"BACKUPS=" + dir + "/backups DATA=" + dir, "BACKUPS"},
		{"BACKUP_EVERY=1h", "BACKUPS"},
		{"BACKUP_EVERY=1d BACKUPS=" + dir, "BACKUP_EVERY"},
		{"BACKUP_EVERY=0s BACKUPS=" + dir, "BACKUP_EVERY"},
		{"BACKUP_KEEP=0 BACKUPS=" + dir, "BACKUP_KEEP"},
		{"LIVE_VALUES=maybe", "LIVE_VALUES"},
		{"API_TOKEN=", "API_TOKEN"},
		{"API_TOKEN=" + token[1:], "API_TOKEN"},
		{"OIDC_ISSUER=http://" + taken.Addr().String(), "OIDC_AUDIENCE"},
		{"OIDC_AUDIENCE=a OIDC_ISSUER=http://" + taken.Addr().String(), "API_TOKEN"},
		{"OIDC_AUDIENCE=a OIDC_ISSUER=nonsense API_TOKEN=", "OIDC_ISSUER"},
		{"OIDC_AUDIENCE=a, API_TOKEN= OIDC_ISSUER=http://" + taken.Addr().String(), "OIDC_AUDIENCE"},
		{"OIDC_AUDIENCE=a OIDC_AUTH_PARAMS=state=1 API_TOKEN= OIDC_ISSUER=http://" + taken.Addr().String(), "OIDC_AUTH_PARAMS"},
	} {
		t.Run(c.blamed, func(t *testing.T) {
			m := newMachine(t)
			for pair := range strings.FieldsSeq(c.set) {
				name, value, _ := strings.Cut(pair, "=")
				m.env[name] = value
			}

			_, err := m.run()
			require.Equal(t, 1, exitCode(err), c.set)
			require.Regexp(t, "(?s)^"+c.blamed+": .*For example: "+c.blamed+"=.", err.Error(), c.set)
		})
	}
}

func TestACommandOrTheExampleIsNoSecret(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"API_TOKEN", "MARTINELLI_SECRET"} {
		for _, text := range []string{"$(openssl rand -hex 24)", "$(cat /etc/app-secret)", randomText} {
			_, err := readSettings(Config{}, (&machine{env: map[string]string{name: text}}).getenv)
			require.ErrorContains(t, err, name+": it is a command or the example", text)
		}
	}

	require.NotContains(t, usage(), "$(")
}

func TestLoginSettingsLoseTheQuotesThatDockerKeeps(t *testing.T) {
	t.Parallel()
	m := &machine{env: map[string]string{
		"OIDC_ISSUER": "https://login.example", "OIDC_AUDIENCE": "web,phone", "OIDC_CLIENT_SECRET": `"secret`, "OIDC_ROLES_CLAIM": `"`,
		"OIDC_SCOPE": `"openid email"`, "OIDC_AUTH_PARAMS": `'a=1&b=2'`,
	}}
	s, err := readSettings(Config{}, m.getenv)
	require.NoError(t, err)
	require.Equal(t, login.Config{
		Issuer: "https://login.example", Audience: "web,phone", ClientSecret: `"secret`, RolesClaim: `"`, Scope: "openid email", AuthParams: "a=1&b=2",
	}, s.login)

	m.env["OIDC_CLIENT_SECRET"] = providerSecret
	_, err = readSettings(Config{}, m.getenv)
	require.ErrorContains(t, err, "OIDC_CLIENT_SECRET: it is the example")
}

func TestUnguardedServerDoesNotStart(t *testing.T) {
	t.Parallel()
	login := func(m *machine) {
		m.env["OIDC_ISSUER"], m.env["OIDC_AUDIENCE"], m.env["API_TOKEN"] = "http://"+porttest.Addr(t), "app", ""
	}
	for _, c := range []struct {
		change func(*machine)
		want   string
	}{
		{func(m *machine) { m.config.Silo.Rules = nil }, "Rules is empty"},
		{func(m *machine) {
			m.config.Silo.Rules = nil
			m.config.Serve = nil
			m.config.Page = onePage
		}, "Rules is empty"},
		{func(m *machine) {
			login(m)
			m.config.Silo.Rules = nil
			m.config.Serve = nil
		}, "Rules is empty"},
		{func(m *machine) { m.config.Page = onePage }, "OIDC_ISSUER: it is not set"},
		{func(m *machine) {
			login(m)
			m.config.Page = fstest.MapFS{"dist/index.html": {}}
		}, "no index.html at its root"},
	} {
		m := newMachine(t)
		c.change(m)
		_, err := m.run()
		require.ErrorContains(t, err, c.want)
		require.NoDirExists(t, m.env["DATA"])
	}
}

func TestCommandsThatNeedNoServer(t *testing.T) {
	t.Parallel()

	m := newMachine(t)
	out, err := m.run("help")
	require.NoError(t, err)
	require.Contains(t, out, "BACKUP_EVERY=24h")

	for _, wrong := range []string{"serve", "backup here", "restore", "verify a b"} {
		_, err = m.run(strings.Fields(wrong)...)
		require.Equal(t, 2, exitCode(err), wrong)
	}

	_, err = m.run("backup")
	require.ErrorContains(t, err, "BACKUPS: it is not set")
	_, err = m.run("restore", t.TempDir())
	require.ErrorContains(t, err, "holds no backup")
}

func TestServiceWithOnlyRoutes(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.config.Silo.Rules = nil
	m.config.Serve = nil
	m.env["API_TOKEN"] = ""
	m.start()
	require.Equal(t, "401", m.ask("/whoami", "", ""))
	for _, path := range []string{"/", "/api/socket", "/edge", "/login/"} {
		require.Regexp(t, "^404", m.ask(path, "", ""), path)
	}
	require.Regexp(t, "^200", m.monitor("/live/"))
	require.NotRegexp(t, "^200", m.monitor("/live/values.json"))

	_, err := bearerAuth("")(&http.Request{Header: http.Header{"Authorization": {"Bearer "}}}) // HTTP/1.1 would trim the space.
	require.Error(t, err)
}

func TestPageElsewhereNeedsNoFiles(t *testing.T) {
	t.Parallel()

	m := newMachine(t)
	m.config.Page = fstest.MapFS{}
	m.env["OIDC_ISSUER"], m.env["OIDC_AUDIENCE"], m.env["API_TOKEN"], m.env["PAGE_ELSEWHERE"] = "http://"+m.env["HTTP"], "shop", "", "true"
	m.start()
	require.Regexp(t, "^421", m.ask("/main.tsx", "", ""))
	require.Regexp(t, "^200", m.ask("/login/config", "", ""))
}

func TestReadinessIsServedBesideAnyRoutes(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.config.Serve = nil
	m.config.Routes = func(_ *silo.Silo, mux *http.ServeMux, _ authFunc) {
		for _, pattern := range []string{"/", "GET /", "GET /readyz", "GET /{tenant}/readyz"} {
			mux.Handle(pattern, http.NotFoundHandler())
		}
	}
	m.start()
	require.Equal(t, "200", m.ask("/.martinelli/readyz", "", ""))
	require.Regexp(t, "^404", m.ask("/.martinelli/metrics", "", ""))

	w := httptest.NewRecorder()
	statusOnly(new(silo.Monitor)).ServeHTTP(w, httptest.NewRequest("GET", "/readyz", nil))
	require.Equal(t, http.StatusServiceUnavailable, w.Code)
	require.Empty(t, w.Body.String())
}

func TestPageWithALogin(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	server := httptest.NewUnstartedServer(nil)
	issuer := "http://" + server.Listener.Addr().String()
	provider, err := logintest.New(logintest.Config{Issuer: issuer})
	require.NoError(t, err)
	server.Config.Handler = provider
	server.Start()
	defer server.Close()
	m.config.Page, m.config.Silo.Rules = onePage, []rules.Rule{rules.Admin(rules.Role[rules.Single]("teller"))}
	m.env["OIDC_ISSUER"], m.env["OIDC_AUDIENCE"], m.env["API_TOKEN"] = issuer, "shop", ""
	m.start()

	teller := provider.Token("shop", logintest.User{Name: "ada", Roles: []string{"teller"}})
	require.Equal(t, "200 the page", m.ask("/accounts/7", "", ""))
	require.Contains(t, m.ask("/login/config", "", ""), issuer)
	require.Equal(t, "200 5", m.deposit(teller))
	require.Regexp(t, "^403", m.deposit(provider.Token("shop", logintest.User{Name: "bob"})))
	require.Regexp(t, "^401", m.deposit(""))
	principal := strings.TrimPrefix(m.ask("/whoami", teller, ""), "200 ")
	require.Contains(t, m.ask("/login/user", teller, ""), `"principal":"`+principal+`"`)

	session, err := cluster.Connect(t.Context(), cluster.Config{
		Silos: "ws://" + m.env["HTTP"] + "/edge", Token: func(context.Context) (string, error) { return teller, nil },
	})
	require.NoError(t, err)
	defer session.Close()
	balance, err := bank.GetAccount(session, "ada").Balance(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 5, balance)
	require.ErrorIs(t, txn.Atomic(t.Context(), session, func(context.Context) error { return nil }), grains.ErrDenied)
}

// The steps are those of docs/server.md.
func TestFromOneServerToARestore(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	data := m.env["DATA"]
	m.env["BACKUPS"], m.env["LIVE_VALUES"] = filepath.Join(t.TempDir(), "backups"), "1"
	m.start()
	require.Equal(t, "200 5", m.deposit(token))
	require.Regexp(t, "^401", m.deposit(token+"0"))
	require.Regexp(t, "^401", m.deposit(""))
	require.Equal(t, "200 token:api", m.ask("/whoami", token, ""))
	require.Regexp(t, "^200", m.monitor("/live/values.json"))
	m.await(func() bool { return strings.Contains(m.monitor("/metrics"), "\nmartinelli_backup_age_seconds ") })

	t.Log("only who reads the secret is an administrator")
	info, err := os.Stat(filepath.Join(data, "secret"))
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode().Perm())
	stranger, err := cluster.Operate(t.Context(), cluster.Config{Silos: m.env["LISTEN"]}, "")
	require.NoError(t, err)
	_, err = stranger.Backup(t.Context(), t.TempDir(), cluster.BackupOptions{})
	require.ErrorIs(t, err, cluster.ErrNotOperator)
	require.NoError(t, stranger.Close())

	taken, err := m.run("backup")
	require.NoError(t, err)
	out, err := m.run("verify", taken)
	require.NoError(t, err)
	require.Contains(t, out, "is intact")
	require.Equal(t, "200 10", m.deposit(token))
	m.stop()

	t.Log("a restore overwrites nothing, and neither does a wrong build")
	_, err = m.run("restore", taken)
	require.ErrorContains(t, err, "move that directory away")
	m.config.Silo.Grains = wire.WithSchema(&wire.Schema{Kinds: []wire.KindSchema{
		{
			Name:  "bank.Account",
			Is:    wire.IsGrain,
			Key:   "string",
			Parts: []wire.PartSchema{{Is: wire.IsTxnState, Number: 1, Name: "balance", Types: []string{"string"}}},
		},
	}}, bank.Grains())
	_, err = m.run()
	require.Equal(t, 3, exitCode(err), err)
	m.config.Silo.Grains = bank.Grains()
	m.start()
	require.Equal(t, "200 15", m.deposit(token))
	m.stop()
	require.Len(t, m.scheduled(), 1)

	require.NoError(t, os.Rename(data, data+".old"))
	_, err = m.run("restore", taken)
	require.NoError(t, err)
	// Of three silos, the restored one starts first, and needs no other.
	m.env["JOIN"], m.env["MARTINELLI_SECRET"] = m.env["LISTEN"]+","+porttest.Addr(t)+","+porttest.Addr(t), token
	m.start()
	require.Equal(t, "200 10", m.deposit(token))
}

func TestAScheduledBackupRestoresAStoredFile(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	photos := files.Of("photos", files.Limits{})
	running := make(chan *silo.Silo, 3)
	m.config.Silo.Grains = append(bank.Grains(), photos.Kind())
	m.config.Routes = func(s *silo.Silo, _ *http.ServeMux, _ authFunc) { running <- s }
	content := strings.Repeat("a portrait ", 100_000)
	m.start()
	_, err := photos.At(<-running, "ada").Put(t.Context(), strings.NewReader(content), files.Options{Owner: "ada"})
	require.NoError(t, err)
	m.stop()

	m.env["BACKUPS"] = t.TempDir()
	m.start()
	<-running
	m.await(func() bool { return len(m.scheduled()) == 1 })
	m.stop()

	require.NoError(t, os.RemoveAll(m.env["DATA"]))
	require.NoError(t, os.MkdirAll(filepath.Join(m.env["DATA"], "lost+found"), 0o700)) // as on a new volume
	_, err = m.run("restore", m.scheduled()[0])
	require.NoError(t, err)
	m.start()
	file, err := photos.At(<-running, "ada").Open(t.Context())
	require.NoError(t, err)
	defer file.Close()
	restored, err := io.ReadAll(file)
	require.NoError(t, err)
	require.True(t, content == string(restored), "the file has other bytes")
}

func TestFromOneSiloToThree(t *testing.T) {
	t.Parallel()

	all := []*machine{newMachine(t), newMachine(t), newMachine(t)}
	all[0].start()
	require.Equal(t, "200 5", all[0].deposit(token))

	all[0].stop()

	certs := t.TempDir()
	ca, err := certtest.New(certs)
	require.NoError(t, err)
	cert, key, err := ca.Issue("silo", "silo.martinelli")
	require.NoError(t, err)

	for from, to := range map[string]string{cert: "tls.crt", key: "tls.key", ca.File: "ca.crt"} {
		require.NoError(t, os.Rename(from, filepath.Join(certs, to)))
	}

	all[0].env["LISTEN"] = porttest.Addr(t)
	join := all[0].env["LISTEN"] + "," + all[1].env["LISTEN"] + "," + all[2].env["LISTEN"]
	last := all[2]
	last.env["BACKUPS"] = t.TempDir()

	for _, m := range all {
		m.env["JOIN"], m.env["CERTS"] = join, certs
		m.start()
	}

	require.Equal(t, "200 10", last.deposit(token))
	last.await(func() bool { return len(last.scheduled()) == 1 })
}
