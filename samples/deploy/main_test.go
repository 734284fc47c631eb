package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// asServer makes the tests' program the server.
const asServer = "DEPLOY_TEST_SERVER"

func TestMain(m *testing.M) {
	if os.Getenv(asServer) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// certs returns a directory like the manifest's secret.
func certs(t *testing.T) string {
	dir := t.TempDir()
	ca, err := certtest.New(dir)
	require.NoError(t, err)
	cert, key, err := ca.Issue("silo", "silo.martinelli")
	require.NoError(t, err)

	for from, to := range map[string]string{cert: "tls.crt", key: "tls.key", ca.File: "ca.crt"} {
		require.NoError(t, os.Rename(from, filepath.Join(dir, to)))
	}

	return dir
}

// The process answers its probes, ends in order after each signal, and keeps its counts. The files that the manifest gives
// to siloctl make an administrator.
func TestServer(t *testing.T) {
	t.Parallel()
	web := porttest.Addr(t)
	monitor := porttest.Addr(t)
	listen := porttest.Addr(t)
	data := t.TempDir()
	secret := certs(t)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	ask := func(method, url string) string {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+url, nil)
		require.NoError(t, err)
		answer, err := client.Do(r)
		if err != nil {
			return err.Error()
		}
		defer func() { _ = answer.Body.Close() }()
		text, err := io.ReadAll(answer.Body)
		require.NoError(t, err)
		return answer.Status[:4] + string(text)
	}
	for want, signal := range []os.Signal{syscall.SIGTERM, os.Interrupt} {
		var log bytes.Buffer
		server := exec.CommandContext(t.Context(), os.Args[0])
		server.Env = append(os.Environ(), asServer+"=1", "HTTP="+web, "MONITOR="+monitor, "LISTEN="+listen, "DATA="+data, "CERTS="+secret)
		server.Stderr = &log
		require.NoError(t, server.Start())
		require.Eventually(t, func() bool { return ask("GET", monitor+"/readyz") == "200 ok\n" }, time.Minute, 10*time.Millisecond)
		require.Equal(t, "200 ok\n", ask("GET", monitor+"/healthz"))
		require.Equal(t, fmt.Sprintln(200, want+1), ask("POST", web+"/visits/home"))

		file := func(name string) string { return strings.Replace(manifest(t)[name], "/certs", secret, 1) }
		operator, err := cluster.Operate(t.Context(), cluster.Config{
			Silos: listen, TLS: silo.TLS{CA: file("MARTINELLI_CA"), Cert: file("MARTINELLI_CERT"), Key: file("MARTINELLI_KEY")},
		}, "")
		require.NoError(t, err)
		require.ErrorIs(t, operator.Remove(t.Context(), listen, false, nil), cluster.ErrAlive, "others are refused before that is looked at")
		require.NoError(t, operator.Close())

		probe := porttest.Addr(t)
		guard := exec.CommandContext(t.Context(), os.Args[0], "guard")
		guard.Env = append(os.Environ(), asServer+"=1", "MONITOR="+probe, "JOIN="+listen, "CERTS="+secret)
		require.NoError(t, guard.Start())
		require.Eventually(t, func() bool { return ask("GET", probe+"/readyz") == "200 ok\n" }, time.Minute, 10*time.Millisecond)

		require.NoError(t, server.Process.Signal(signal))
		require.NoError(t, server.Wait(), "%s", &log)

		require.Regexp(t, "^503 ", ask("GET", probe+"/readyz"))
		require.NoError(t, guard.Process.Kill())
		require.Error(t, guard.Wait())
	}
}

// manifest returns the environment that kubernetes.yaml sets.
func manifest(t *testing.T) map[string]string {
	text, err := os.ReadFile("kubernetes.yaml")
	require.NoError(t, err)
	set := map[string]string{}
	for _, found := range regexp.MustCompile(`\{name: ([A-Z_]+), value: "?([^"}]+)`).FindAllStringSubmatch(string(text), -1) {
		set[found[1]] = found[2]
	}

	return set
}

// The manifest sets what the server and siloctl read.
func TestSettingsOfTheManifest(t *testing.T) {
	t.Parallel()

	set := manifest(t)
	delete(set, "GOMEMLIMIT")  // Go's own
	set["ZONE"] = "eu-west-1a" // from the pod's label

	c, err := config(func(name string) string {
		value := set[name]
		delete(set, name)
		return strings.ReplaceAll(value, "$(POD_IP)", "10.0.0.1")
	})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"MARTINELLI_SILOS": c.Join, "MARTINELLI_CA": c.TLS.CA, "MARTINELLI_CERT": c.TLS.Cert, "MARTINELLI_KEY": c.TLS.Key}, set)
	require.Equal(t, "10.0.0.1:7000", c.Listen)
	require.Equal(t, "dns:visits-silos:7000", c.Join)
	require.Equal(t, 3, c.Expect)
	require.Equal(t, 5*time.Minute, c.StopTimeout)
	require.Equal(t, "eu-west-1a", c.Zone)
	require.Equal(t, "/data/silo", c.DataDir)
	require.Equal(t, "/certs/ca.crt", c.TLS.CA)

	image, err := os.ReadFile("Dockerfile")
	require.NoError(t, err)
	require.Contains(t, string(image), "go build -o /siloctl ./cluster/siloctl")
	require.Contains(t, string(image), "COPY --from=build /siloctl /usr/local/bin/siloctl")
}
