//go:build unix

// Package firsthour does what a new user does, outside the checkout, with the real tools: make check-release PART=first-hour.
package firsthour

import (
	"flag"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
)

var fromClone = flag.Bool("clone", false, "make the application from the checkout, which compiles less than from the archives")

func TestFromTheArchives(t *testing.T) {
	s := newShell(t)
	app := filepath.Join(t.TempDir(), "shop")
	var tarball string
	if *fromClone {
		s.run("go", "run", "./codegen/martinelli", "new", app)
	} else {
		r := s.release()
		s.useOnly("file://" + filepath.Join(r.dir, "proxy"))
		s.dir, tarball = filepath.Dir(app), r.tarball()
		s.run("go", "run", command+"@"+r.version, "new", "shop")
		require.NotContains(t, s.read("shop/go.mod"), "replace")
	}

	s.dir = app
	require.NoDirExists(t, filepath.Join(app, "web/node_modules/eslint"), "it has the development packages of cluster/web")

	develop(s)
	s.run("go", "test", "-vet=off", "./list")
	s.run("npx", "--no", "--prefix", "web", "--", "tsc", "-p", "web")

	if tarball != "" { // dev has used the client that new has compiled
		s.run("npm", "install", "--prefix", "web", "--no-audit", tarball)
	}

	s.run("go", "tool", "martinelli", "build")
	operate(s)
}

// develop has two users share the list, while the application is changed.
func develop(s *shell) {
	t, addr := s.t, porttest.Addr(s.t)
	dev := s.start("go", "tool", "martinelli", "dev", "--http", addr)
	dev.says("http://" + addr + "/_dev/live/")
	dev.says("the offline node is ready")
	require.Contains(t, get(t, "http://"+addr+"/_dev/live/api/config"), `"changes":true`)
	cable := newCable(t, addr)
	ada := signIn(t, "Ada", addr)
	bob := signIn(t, "Bob", cable.addr)
	ada.adds("milk")
	ada.attachesPhoto()
	bob.sees("milk")
	bob.seesPhoto()

	t.Log("Bob goes offline")
	cable.cut(true)
	bob.sees("offline")
	bob.adds("eggs")
	bob.sees("1 waiting")
	ada.adds("flour")
	cable.cut(false)
	ada.sees("eggs")
	ada.sees("Bob")
	bob.sees("flour")

	t.Log("a method changes")
	ada.reloadedBy(func() {
		s.edit("list/list.go", "Swept so far", "Gone by now")
		require.NotContains(t, dev.says("ready after"), "offline node")
	})
	ada.clicks("li:last-child [type=checkbox]")
	bob.waits(`document.querySelector(":checked")`)
	ada.clicks("footer button")
	ada.sees("Gone by now: 1")

	t.Log("the compiler finds an error")
	s.edit("main.go", "func main() {", "func main() { var _ int = `<b>text</b>`")
	require.NotContains(t, dev.says("The last good build goes on"), "offline node")
	ada.seesProblem("<b>text</b>")
	ada.reloads()
	ada.seesProblem("<b>text</b>")
	bob.isInStep()
	bob.adds("butter")
	ada.sees("butter")
	ada.reloadedBy(func() { s.edit("main.go", " var _ int = `<b>text</b>`", "") })
	ada.waits("!" + overlay)

	t.Log("the README adds a field")
	s.applyDiffs("README.md")
	dev.says("building the offline node")
	ada.reloadedBy(func() { dev.says("the offline node is ready") })
	ada.adds("honey")
	bob.waits(`/honey.*\d:\d\d/s.test(document.querySelector("li:last-child").innerText)`)
	bob.seesPhoto()

	t.Log("a rule refuses a read")
	ada.reloadedBy(func() {
		s.edit("list/rules.go", "rules.Read(Items, member)", `rules.Read(Items, rules.Role[rules.Single]("staff"))`)
	})
	ada.sees("The list cannot be shown")
	ada.sees("Our list")
	ada.shoots("refused-read")
	ada.reloadedBy(func() {
		s.edit("list/rules.go", `rules.Read(Items, rules.Role[rules.Single]("staff"))`, "rules.Read(Items, member)")
	})
	ada.sees("honey")
	bob.sees("honey")

	t.Log("stored data forbids a change")
	s.edit("list/list.go", "grains.State[int]", "grains.State[float64]")
	require.Contains(t, dev.says("The last good build goes on"), "--fresh")
	ada.seesProblem("Stored data forbids this change")
	require.NoError(t, os.Remove(filepath.Join(s.dir, "list/grain_gen.lock")))
	require.Contains(t, dev.says("The last good build goes on"), "exit status 3")
	ada.seesProblem("does not fit")
	bob.adds("salt")
	ada.sees("salt")
	s.edit("list/list.go", "grains.State[float64]", "grains.State[int]")
	dev.says("The last good build goes on")
	dev.end(syscall.SIGKILL)

	t.Log("a fresh directory")
	dev = s.start("go", "tool", "martinelli", "dev", "--http", addr, "--fresh")
	dev.says("the offline node is ready")
	ada.waits(`!document.querySelector("li") && document.querySelector("[role=status]").innerText == "online"`)
	ada.adds("tea")
	bob.sees("tea")
	require.Len(t, s.glob(".martinelli/old-*/data"), 1)
	require.Len(t, s.glob(".martinelli/old-*/list/grain_gen.lock"), 1)
	require.NoError(t, dev.end(os.Interrupt))
}

// operate runs the built program alone, loses its data, and restores a scheduled backup.
func operate(s *shell) {
	t, addr, program := s.t, porttest.Addr(s.t), filepath.Join(s.t.TempDir(), "shop")
	require.NoError(t, os.WriteFile(program, []byte(s.read("bin/shop")), 0o700))
	s.dir = filepath.Dir(program)
	issuer := httptest.NewUnstartedServer(nil)
	provider, err := logintest.New(logintest.Config{Issuer: "http://" + issuer.Listener.Addr().String()})
	require.NoError(t, err)
	issuer.Config.Handler = provider
	issuer.Start()
	defer issuer.Close()
	s.env = append(s.env, "HTTP="+addr, "MONITOR="+porttest.Addr(t), "LISTEN="+porttest.Addr(t), "DATA=data",
		"OIDC_ISSUER="+issuer.URL, "OIDC_AUDIENCE=shop", "BACKUPS=backups", "BACKUP_EVERY=2s", "BACKUP_KEEP=1000", "ERASE_EVERY=2s")

	server := s.start(program)
	server.says("the application serves")
	require.NotContains(t, get(t, "http://"+addr+"/_dev/login/.well-known/openid-configuration"), "jwks_uri", "it has the login of dev")
	ada := signIn(t, "Ada", addr)
	ada.sees("The list is empty")
	ada.shoots("empty")
	ada.adds("milk")
	ada.attachesPhoto()
	ada.seesPhoto()
	ada.isInStep()
	earlier := len(s.glob(backups))
	eventually(t, func() bool { return len(s.glob(backups)) >= earlier+2 }) // the first of them may have begun before the photo
	backup := slices.Max(s.glob(backups))
	ada.adds("eggs")
	ada.isInStep()
	ada.waits("navigator.serviceWorker.controller")
	require.NoError(t, server.end(syscall.SIGTERM))
	ada.reloads()
	ada.sees("eggs")
	ada.sees("Ada")
	ada.seesPhoto()

	t.Log("Ada takes a photo offline")
	ada.attachesPhoto()
	ada.sees("2 waiting")
	ada.reloads()
	ada.seesPhotos(2)
	ada.shoots("offline")

	require.NoError(t, os.RemoveAll(filepath.Join(s.dir, "data")))
	s.run(program, "verify", backup)
	s.run(program, "restore", backup)
	s.start(program).says("the application serves")
	bob := signIn(t, "Bob", addr)
	bob.sees("milk")
	bob.seesPhoto()
	bob.sees("eggs") // the backup lacks it, and Ada's page has resubmitted it
	bob.seesPhotos(2)

	t.Log("a photo is too large")
	bob.adds("a ladder that is long enough for the gutter at the back of the house")
	bob.attaches(append(newPhoto(t), make([]byte, 10<<20)...))
	bob.sees("A photo was not saved")
	bob.clicks("[type=checkbox]")
	bob.shoots("refused-photo")
	bob.clicks("aside button:last-child")

	deleteAccount(s, program, addr, bob)
}

// backups matches those that are complete.
const backups = "backups/scheduled-*Z"

func TestFromAGitURL(t *testing.T) {
	s := newShell(t)
	r := s.release()
	repository := t.TempDir()
	git := []string{"--git-dir", repository, "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false"}
	s.run("git", "init", "--quiet", "--bare", repository)

	for _, args := range [][]string{{"add", "--all"}, {"commit", "--quiet", "--message", "All"}, {"tag", "--no-sign", r.version}} {
		s.run("git", slices.Concat(git, []string{"--work-tree", "."}, args)...)
	}

	s.useOnly()
	s.env = append(s.env, "GOPRIVATE=github.com/martinelli-go", "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module)
	s.withoutNode()
	s.dir = t.TempDir()
	s.run("go", "run", command+"@"+r.version, "new", "--no-web", "service")
	s.dir = filepath.Join(s.dir, "service")
	sum := regexp.MustCompile(module + " " + regexp.QuoteMeta(r.version) + " h1:.*").FindString(s.read("go.sum"))
	require.NotEmpty(t, sum)
	require.Contains(t, s.read(filepath.Join(r.dir, "commit/cluster/grpcapi/go.sum")), sum, "make release builds another archive than the tag gives")

	// The second start has the data of the first, and other ports behind its address.
	addr := porttest.Addr(t)
	for _, want := range []string{"Swept so far: 1", "Swept so far: 2"} {
		dev := s.start("go", "tool", "martinelli", "dev", "--http", addr)
		dev.says("/_dev/live/")
		token := get(t, "http://"+addr+"/_dev/token?name=ada")
		me := regexp.MustCompile("user:[[:alnum:]]*").FindString(send(t, http.MethodGet, "http://"+addr+"/login/user", token, ""))
		id := "1-" + me
		send(t, http.MethodPost, "http://"+addr+"/api/variables/items", token, `{"put": [{"key": "`+id+`", "value": {"text": "milk", "author": "`+me+`"}}]}`)
		send(t, http.MethodPost, "http://"+addr+"/api/variables/items", token, `{"update": [{"key": "`+id+`", "value": {"done": true}}]}`)
		require.Contains(t, send(t, http.MethodPost, "http://"+addr+"/api/grains/list.Janitor/main/Sweep", token, "{}"), want)
		require.NoError(t, dev.end(syscall.SIGTERM))
	}
}

func get(t *testing.T, url string) string { return send(t, http.MethodGet, url, "", "") }

func send(t *testing.T, method, url, token, body string) string {
	t.Helper()

	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	require.NoError(t, err)
	request.Header.Set("Authorization", "Bearer "+token)
	answer, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer answer.Body.Close()

	text, err := io.ReadAll(answer.Body)
	require.NoError(t, err)
	return string(text)
}
