package app

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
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

func TestThroughCaddy(t *testing.T) {
	if os.Getenv("MARTINELLI_CADDY") == "" {
		t.Skip("set MARTINELLI_CADDY=1 to run it. .ci/caddy installs Caddy")
	}
	t.Parallel()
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
