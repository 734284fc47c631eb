package app

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/rules"
)

// aloneOnLoopback keeps Caddy from the network, from the machine's trusted certificates, and from other files than its own.
const aloneOnLoopback = `{
	admin off
	local_certs
	skip_install_trust
	ocsp_stapling off
	auto_https disable_redirects
	default_bind 127.0.0.1
	storage file_system %q
	servers {
		protocols h1 h2
	}
}
`

// startCaddy runs the template's Caddyfile before a server. It returns its URL, and a client that trusts it.
func startCaddy(m *machine) (string, *http.Client) {
	text, err := os.ReadFile("../../codegen/martinelli/template/deploy/Caddyfile")
	require.NoError(m, err)
	dir, url := m.TempDir(), "https://"+porttest.Addr(m)
	for from, to := range map[string]string{"example.com {": url + " {", "127.0.0.1:8080": m.env["HTTP"]} {
		require.Contains(m, string(text), from)
		text = []byte(strings.Replace(string(text), from, to, 1))
	}

	file := filepath.Join(dir, "Caddyfile")
	require.NoError(m, os.WriteFile(file, append(fmt.Appendf(nil, aloneOnLoopback, dir), text...), 0o600))
	caddy := exec.CommandContext(m.Context(), "caddy", "run", "--config", file)
	caddy.Env, caddy.Stderr = []string{"HOME=" + dir}, m.Output()
	require.NoError(m, caddy.Start())
	m.Cleanup(func() { _ = caddy.Wait() }) // It was killed.

	roots := x509.NewCertPool()
	m.await(func() bool {
		root, _ := os.ReadFile(filepath.Join(dir, "pki/authorities/local/root.crt"))
		return roots.AppendCertsFromPEM(root)
	})

	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}}
	m.await(func() bool { return ask(m.Context(), client, url+"/whoami", token, "") == "200 token:api" })
	return url, client
}

func needCaddy(t *testing.T) {
	if os.Getenv("MARTINELLI_CADDY") == "" {
		t.Skip("run it with make test-caddy")
	}
	t.Parallel()
}

func TestThroughCaddy(t *testing.T) {
	needCaddy(t)
	m := newMachine(t)
	m.start()
	url, client := startCaddy(m)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	t.Log("a call, whose key stays as it is")
	const key = "x%2F..%2Fada"
	require.Equal(t, "200 7", ask(ctx, client, url+"/api/grains/bank.Account/"+key+"/Deposit", token, `{"amount":7}`))
	require.Equal(t, "200 5", m.deposit(token))

	t.Log("an event stream, each event of which arrives at once")
	watch, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/api/variables/bank.sent/"+key, nil)
	require.NoError(t, err)
	watch.Header = http.Header{"Authorization": {"Bearer " + token}, "Accept": {"text/event-stream"}}
	stream, err := client.Do(watch)
	require.NoError(t, err)
	defer stream.Body.Close()
	lines := bufio.NewScanner(stream.Body)
	event := func() string {
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "data: ") {
		}
		return lines.Text()
	}
	require.Equal(t, `data: {"value":0}`, event())
	require.Regexp(t, "^200", ask(ctx, client, url+"/api/grains/bank.Account/"+key+"/Transfer", token, `{"to":"ada","amount":1,"note":"tea"}`))
	require.Equal(t, `data: {"value":1}`, event())

	t.Log("a WebSocket, from a page of the same origin")
	socket, _, err := websocket.Dial(ctx, url+"/api/socket", &websocket.DialOptions{HTTPClient: client, HTTPHeader: http.Header{"Origin": {url}}})
	require.NoError(t, err)
	defer socket.CloseNow()
	say := func(message string) string {
		require.NoError(t, socket.Write(ctx, websocket.MessageText, []byte(message)))
		_, answer, err := socket.Read(ctx)
		require.NoError(t, err)
		return string(answer)
	}
	require.Contains(t, say(`{"op":"hello","version":1,"token":"`+token+`"}`), `"principal":"token:api"`)
	require.Contains(t, say(`{"id":1,"op":"call","name":"bank.Account","key":"ada","method":"Balance"}`), `"result":6`)
}

// faultyFiles is a storage that can stall its transfers after their first mebibyte, or change a byte of what it reads.
type faultyFiles struct {
	files.Provider
	stalls, damages atomic.Bool
	stalled         atomic.Int64
}

type readFunc func([]byte) (int, error)

func (f readFunc) Read(p []byte) (int, error) { return f(p) }

func (f *faultyFiles) stalling(ctx context.Context, content io.Reader) io.Reader {
	if !f.stalls.Load() {
		return content
	}

	return io.MultiReader(io.LimitReader(content, 1<<20), readFunc(func([]byte) (int, error) {
		f.stalled.Add(1)
		<-ctx.Done()
		return 0, ctx.Err()
	}))
}

func (f *faultyFiles) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	if size > 1<<20 {
		content = f.stalling(ctx, content)
	}
	return f.Provider.Put(ctx, name, content, size)
}

func (f *faultyFiles) Get(ctx context.Context, name string, offset int64) (io.ReadCloser, error) {
	file, err := f.Provider.Get(ctx, name, offset)
	if err != nil {
		return nil, err
	}

	var content io.Reader = file
	switch {
	case offset == 0 && f.damages.Load():
		_, err = io.CopyN(io.Discard, file, 1)
		content = io.MultiReader(strings.NewReader("?"), file)
	case offset == 0:
		content = f.stalling(ctx, file)
	}

	return struct {
		io.Reader
		io.Closer
	}{content, file}, err
}

// The steps are in cluster/web/test/caddy. They send their orders for the server to this test.
func TestARestartBehindCaddyInChromium(t *testing.T) {
	needCaddy(t)
	m := newMachine(t)
	docs := files.Of("docs", files.Limits{})
	storage := &faultyFiles{Provider: silo.FilesIn(t.TempDir())}
	c := &m.config
	routes := m.config.Routes
	c.Silo.Files, c.Silo.Grains, c.Serve = storage, append(c.Silo.Grains, docs.Kind()), append(c.Serve, "docs")
	c.Silo.Rules = append(c.Silo.Rules, rules.Read(docs, rules.SignedIn), rules.Write(docs, rules.SignedIn))

	c.Routes = func(s *silo.Silo, mux *http.ServeMux, authenticate authFunc) {
		routes(s, mux, authenticate)
		mux.Handle("GET /page.js", http.FileServer(http.Dir("../web/build/caddy")))
		mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, `<!doctype html><body data-token="`+token+`"><script type="module" src="/page.js"></script>`)
		})
	}

	m.start()
	url, _ := startCaddy(m)

	actions := map[string]func(){
		"/damage": func() { storage.damages.Store(true) },
		"/repair": func() { storage.damages.Store(false) },
		"/stall":  func() { storage.stalls.Store(true) },
		"/stop": func() {
			m.await(func() bool { return storage.stalled.Load() >= 3 })
			storage.stalls.Store(false)
			m.stop()
		},
		"/start": m.start,
	}

	orders, done := make(chan string), make(chan struct{}, 1) // one: an order is done before the next is taken
	control := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		orders <- r.URL.Path
		<-done
	}))
	defer control.Close()
	defer close(done)

	steps := exec.CommandContext(t.Context(), "npm", "run", "--silent", "test:caddy")
	steps.Dir, steps.Env, steps.Stdout, steps.Stderr = "../web", append(os.Environ(), "SITE="+url, "CONTROL="+control.URL), os.Stdout, os.Stderr
	ended := make(chan error, 1) // one: Run returns once
	go func() { ended <- steps.Run() }()

	for {
		select {
		case order := <-orders:
			actions[order]()
			done <- struct{}{}
		case err := <-ended:
			require.NoError(t, err)
			return
		}
	}
}
