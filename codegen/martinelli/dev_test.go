//go:build linux

package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func (w *world) status() (s status) {
	require.NoError(w.t, json.Unmarshal([]byte(w.read(devDir+"/status.json")), &s))
	return s
}

// old reads a file that the one fresh start has moved aside.
func (w *world) old(name string) string {
	found, err := filepath.Glob(filepath.Join(w.dir, devDir, "old-*", name))
	require.NoError(w.t, err)
	require.Len(w.t, found, 1)
	return w.read(found[0])
}

func TestDevServesAllAtOneAddress(t *testing.T) {
	t.Parallel()

	w := newWorld(t)
	w.env = append(w.env, "JOIN=127.0.0.1:1", "BACKUPS=backups", "MINE=kept", "GOOS=plan9")
	dev := w.dev()
	require.Equal(t, "one after []", dev.get("/api/word"))
	require.Equal(t, "vite /main.tsx", dev.get("/main.tsx"))
	require.Equal(t, "monitor /live/values.html", dev.get(dashboardPath+"values.html"))
	require.Contains(t, dev.get(issuerPath+"/.well-known/openid-configuration"), `"`+dev.get("/env/OIDC_ISSUER")+`"`)

	token := strings.Split(dev.get(tokenPath+"?name=ada&email=ada@example.com"), ".")
	require.Len(t, token, 3)
	claims, err := base64.RawURLEncoding.DecodeString(token[1])
	require.NoError(t, err)
	require.Contains(t, string(claims), `"email":"ada@example.com"`)

	for name, value := range map[string]string{
		"JOIN":          "",
		"BACKUPS":       "",
		"MINE":          "kept",
		"LIVE_VALUES":   "true",
		"LIVE_REQUESTS": "true",
		"LIVE_CHANGES":  "true",
	} {
		require.Equal(t, value, dev.get("/env/"+name), name)
	}

	require.Contains(t, w.calls(), "go build GOFLAGS=-mine GOOS=\n")

	request, err := http.NewRequest(http.MethodGet, dev.url+tokenPath+"?name=ada", nil)
	require.NoError(t, err)
	request.Host = "shop.example"
	answer, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer answer.Body.Close()

	require.Equal(t, http.StatusForbidden, answer.StatusCode)
}

func TestDevKeepsTheLastGoodBuild(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	dev := w.dev()
	w.save("two")
	dev.says("ready")
	require.Equal(t, "two after [one;]", dev.get("/api/word"))

	w.save("broken")
	require.Contains(t, dev.says("The last good build goes on"), "undefined: <b>")
	require.Contains(t, w.status().Problem, "undefined: <b>")
	require.Equal(t, "two after [one;]", dev.get("/api/word"))

	w.save("misfit")
	require.Regexp(t, `(?s)does not fit.*migration.*--fresh`, dev.says("The last good build goes on"))
	require.Contains(t, w.status().Problem, "does not fit")
	require.Equal(t, "two after [one;two;]", dev.get("/api/word"))

	w.save("three")
	dev.says("ready")
	require.Equal(t, status{Build: 3, Shared: w.status().Shared}, w.status())
	require.Equal(t, 5, strings.Count(w.calls(), "go generate"), "its own outputs have started a build")

	dev.get("/api/panic")
	dev.says("No server runs")
	require.Contains(t, w.status().Problem, "a bug")
	require.Contains(t, dev.get("/api/word"), "the server does not run")
	require.Equal(t, "vite /", dev.get("/"))
}

func TestASaveDuringABuildIsNotLost(t *testing.T) {
	t.Parallel()

	w := newWorld(t)
	slow := filepath.Join(w.tools, "slow")
	require.NoError(t, syscall.Mkfifo(slow, 0o600))
	dev := w.dev()
	w.save("slow")
	w.read(slow) // the build has read main.go
	w.save("two")
	require.NoError(t, os.WriteFile(slow, nil, 0))

	dev.says("ready")
	dev.says("ready")
	require.Equal(t, "two after [one;slow;]", dev.get("/api/word"))
}

func TestTheFlagFreshKeepsTheOldDataAndLock(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	dev := w.dev()
	lock := w.read("list/grain_gen.lock")
	w.save("refused")
	require.Contains(t, dev.says("The last good build goes on"), "list/grain_gen.lock move")
	require.NoError(t, dev.end(syscall.SIGTERM))
	require.Equal(t, "one;", w.read(dataDir+"/builds"))

	require.Equal(t, "refused after []", w.dev("--fresh").get("/api/word"))
	require.Equal(t, "one;", w.old("data/builds"))
	require.Equal(t, lock, w.old("list/grain_gen.lock"))
}

func TestAnEditOfARefusingLockStartsABuild(t *testing.T) {
	t.Parallel()

	w := newWorld(t)
	dev := w.dev()
	w.save("refused")
	dev.says("The last good build goes on")
	w.write("list/grain_gen.lock", "")
	dev.says("ready")
	require.Equal(t, "refused after [one;]", dev.get("/api/word"))
}

// devInTerminal starts dev with a terminal, and returns its keyboard too.
func (w *world) devInTerminal() (*running, *os.File) {
	t := w.t
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { _ = keyboard.Close() })
	require.NoError(t, unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)

	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	require.NoError(t, err)
	defer tty.Close()

	cmd := w.command("dev", "--http", "127.0.0.1:0")
	cmd.Stdin = tty
	return w.start(cmd), keyboard
}

func TestATerminalIsOfferedAFreshDirectory(t *testing.T) {
	t.Parallel()

	w := newWorld(t)
	dev, keyboard := w.devInTerminal()
	w.save("misfit")
	require.Contains(t, dev.says("The last good build goes on"), `type "fresh"`)

	fmt.Fprint(keyboard, "\nyes\nfresh\n")
	dev.says("ready")
	require.Equal(t, "misfit after []", dev.get("/api/word"))
	require.Equal(t, "one;one;", w.old("data/builds"))
}

func TestDevLeavesNoProcess(t *testing.T) {
	t.Parallel()
	for _, signal := range []os.Signal{os.Interrupt, syscall.SIGTERM, os.Kill} {
		w := newWorld(t)
		slow := filepath.Join(w.tools, "slow")
		require.NoError(t, syscall.Mkfifo(slow, 0o600))
		dev := w.dev()
		w.save("slow")
		w.read(slow)
		require.Equal(t, signal == os.Kill, dev.end(signal) != nil, signal)
	}
}

func TestDevEndsWithTheGoCommand(t *testing.T) {
	t.Parallel()

	w := newWorld(t)
	cmd := exec.Command("sh", "-c", `mkdir "$TOOLS/exe" && cp "$SELF" "$TOOLS/exe/martinelli" && "$TOOLS/exe/martinelli" dev --http 127.0.0.1:0; exit`)
	cmd.Dir = w.dir
	cmd.Env = w.env
	require.Error(t, w.start(cmd).end(os.Kill))
}

func TestDevRefuses(t *testing.T) {
	t.Parallel()

	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()

	w := newWorld(t)
	refuses := func(addr, why string) {
		t.Helper()
		said, err := w.command("dev", "--http", addr).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(said), why)
	}

	refuses(taken.Addr().String(), "choose another with --http")
	refuses(":no-port", "not a loopback address")
	w.dev()
	refuses("127.0.0.1:0", "another martinelli dev runs")
	w.write("main.go", "package shop\n")
	refuses("127.0.0.1:0", "has no package main")
}

func TestBuild(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	build := func(flags ...string) {
		t.Helper()
		said, err := w.command(append([]string{"build"}, flags...)...).CombinedOutput()
		require.NoError(t, err, "%s", said)
	}
	archives := func() []string {
		found, _ := filepath.Glob(filepath.Join(w.dir, "web", "*.tgz"))
		return found
	}
	w.env = append(w.env, "GOOS=windows")
	build()
	require.FileExists(t, filepath.Join(w.dir, "bin", "shop.exe"))
	require.Regexp(t, `(?s)^go generate GOFLAGS=-mine GOOS=\n.*npm run build GOOS=\ngo build GOFLAGS=-mine GOOS=windows\n$`, w.calls())
	first := archives()

	build("--target", "darwin/arm64", "-o", "other")
	require.FileExists(t, filepath.Join(w.dir, "other"))
	require.Contains(t, w.calls(), "GOOS=darwin")
	require.Equal(t, 1, strings.Count(w.calls(), "npm pack"), "the client has not changed")

	require.NoError(t, files{"src": []byte("the next release")}.write(filepath.Join(w.clone, "cluster/web")))
	build()
	require.Len(t, archives(), 1)
	require.NotEqual(t, first, archives())

	w.write("web/package.json", `{"dependencies": {"@martinelli/client": "^1.0.0"}}`)
	build()
	require.Contains(t, w.read("web/package.json"), "^1.0.0")
}

func TestAChangeOutsideOfTheSourcesStartsABuild(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	dependency := filepath.Join(w.clone, "lib.go") // The fake go list names the clone.
	require.NoError(t, os.WriteFile(dependency, []byte("package lib\n"), 0o600))
	dev := w.dev()
	shared := w.status().Shared

	require.NoError(t, os.WriteFile(dependency, []byte("package lib // edited\n"), 0o600))
	dev.says("ready")
	require.NotEqual(t, shared, w.status().Shared)

	w.write("list/queries.go", "// Code generated by another tool. DO NOT EDIT.\n\npackage list\n")
	dev.says("ready")
	require.Equal(t, "one after [one;one;]", dev.get("/api/word"))
}

func TestEachEmptyDataDirectoryIsSeededOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.env = append(w.env, "MARTINELLI_SILOS=127.0.0.1:1", "MARTINELLI_SECRET=deployed")
	w.write("seed.sh", `echo "$MARTINELLI_URL $MARTINELLI_SILOS [$MARTINELLI_SECRET]" >>seeded; [ ! -e fail ]`)
	seeds := func() int { return strings.Count(w.read("seeded"), "\n") }

	w.save("on-a")
	dev := w.dev("--seed", "sh seed.sh")
	require.Equal(t, dev.url+" "+dev.get("/env/LISTEN")+" []\n", w.read("seeded"))

	w.write("fail", "")
	w.save("on-b")
	require.Regexp(t, `(?s)seeding .martinelli/data-2.*--seed has failed`, dev.says("ready"))
	for _, word := range []string{"on-a", "on-b"} {
		w.save(word)
		dev.says("ready")
	}
	require.Equal(t, 2, seeds())

	require.NoError(t, dev.end(syscall.SIGTERM))
	w.dev("--seed", "sh seed.sh", "--fresh")
	require.Equal(t, 3, seeds())
}
