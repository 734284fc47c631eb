//go:build unix

package firsthour

import (
	"encoding/base64"
	"math"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/integration/internal/child"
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

	args := []string{"--enable-source-maps", "--test-reporter=spec", "build/webkit/template.test.js"}
	options := s.options("node", args)
	options.Dir = web
	options.Env = append(options.Env, "APPLICATION=http://"+addr, "PHOTO="+base64.StdEncoding.EncodeToString(newPhoto(t)))
	options.Log = t.Output()
	users, err := child.Start(options, args...)
	require.NoError(t, err)
	defer func() { _ = users.Signal(os.Kill) }() // It has ended, unless the server has failed.

	for {
		request, err := users.Hear(t.Context(), math.MaxInt64) // only the test's timeout applies
		if err != nil {
			break // the users have ended
		}

		t.Log(request)
		switch strings.TrimSpace(request) {
		case "stop the server":
			require.NoError(t, server.end(syscall.SIGTERM))
		case "start the server":
			server = serve()
		default:
			continue
		}

		require.NoError(t, users.Tell("done"))
	}

	<-users.Exited()
	require.NoError(t, users.Err())
}
