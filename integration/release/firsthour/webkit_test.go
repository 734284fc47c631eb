//go:build unix

package firsthour

import (
	"bufio"
	"encoding/base64"
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
)

// The users are in cluster/web/test/webkit/template.test.ts, because the driver of WebKit is there.
func TestInWebKit(t *testing.T) {
	if os.Getenv("MARTINELLI_WEBKIT") != "1" {
		t.Skip("this test needs WebKitGTK: run make test-webkit")
	}
	s := newShell(t)
	web := filepath.Join(s.dir, "cluster/web")
	app := filepath.Join(t.TempDir(), "shop")
	s.run("npm", "run", "--prefix", web, "build:webkit")
	s.run("go", "run", "./codegen/martinelli", "new", app)
	s.dir = app
	s.edit("web/vite.config.ts", "martinelli()", "martinelli({ quality: 0 })") // The best compression takes half a minute.
	s.run("go", "tool", "martinelli", "build")

	issuer := httptest.NewUnstartedServer(nil)
	provider, err := logintest.New(logintest.Config{Issuer: "http://" + issuer.Listener.Addr().String()})
	require.NoError(t, err)
	issuer.Config.Handler = provider
	issuer.Start()
	defer issuer.Close()

	addr := porttest.Addr(t)
	s.env = append(s.env, "HTTP="+addr, "MONITOR="+porttest.Addr(t), "LISTEN="+porttest.Addr(t), "DATA=data",
		"OIDC_ISSUER="+issuer.URL, "OIDC_AUDIENCE=shop")
	serve := func() *job {
		server := s.start(filepath.Join(app, "bin/shop"))
		server.says("the application serves")
		return server
	}
	server := serve()

	users := s.command("node", "--enable-source-maps", "--test-reporter=spec", "build/webkit/template.test.js")
	users.Dir = web
	users.Env = append(users.Environ(), "APPLICATION=http://"+addr, "PHOTO="+base64.StdEncoding.EncodeToString(newPhoto(t)))
	users.Stderr = t.Output()
	requests, err := users.StdoutPipe()
	require.NoError(t, err)
	answers, err := users.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, users.Start())
	defer func() { _ = users.Process.Kill() }() // It has ended, unless the server has failed.

	for lines := bufio.NewScanner(requests); lines.Scan(); {
		t.Log(lines.Text())
		switch strings.TrimSpace(lines.Text()) {
		case "stop the server":
			require.NoError(t, server.end(syscall.SIGTERM))
		case "start the server":
			server = serve()
		default:
			continue
		}
		_, err := io.WriteString(answers, "done\n")
		require.NoError(t, err)
	}
	require.NoError(t, users.Wait())
}
