//go:build unix

package firsthour

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

const (
	module  = "github.com/martinelli-go/martinelli"
	command = module + "/codegen/martinelli"
	// buildTime and stepTime bound a test that fails.
	buildTime, stepTime = 15 * time.Minute, 2 * time.Minute
)

// shell is the user's. It begins in the checkout.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

func newShell(t *testing.T) *shell {
	if os.Getenv("MARTINELLI_FIRST_HOUR") != "1" {
		t.Skip("this test needs Chromium, npm and some minutes: set MARTINELLI_FIRST_HOUR=1")
	}

	root, err := filepath.Abs("../../..")
	require.NoError(t, err)
	return &shell{t: t, dir: root, env: append(os.Environ(), "GOWORK=off")}
}

// options logs a command line, and returns the options that run its program in this shell.
func (s *shell) options(name string, args []string) child.Options {
	s.t.Log("$", name, strings.Join(args, " "))
	return child.Options{Command: []string{name}, Dir: s.dir, Env: s.env}
}

// try runs a program that may fail. The error includes its output.
func (s *shell) try(name string, args ...string) (string, error) {
	result, err := child.RunWith(context.Background(), s.options(name, args), args...)
	return strings.TrimSpace(result.Output), err
}

func (s *shell) run(name string, args ...string) string {
	s.t.Helper()
	output, err := s.try(name, args...)
	require.NoError(s.t, err)
	return output
}

func (s *shell) read(file string) string {
	s.t.Helper()
	if !filepath.IsAbs(file) {
		file = filepath.Join(s.dir, file)
	}

	text, err := os.ReadFile(file)
	require.NoError(s.t, err)
	return string(text)
}

func (s *shell) edit(file, before, after string) {
	s.t.Helper()
	text := s.read(file)
	require.Equal(s.t, 1, strings.Count(text, before), "%s has %q", file, before)
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dir, file), []byte(strings.Replace(text, before, after, 1)), 0o600))
}

// applyDiffs makes the changes that a page shows in blocks of "diff FILE".
func (s *shell) applyDiffs(page string) {
	blocks := regexp.MustCompile("(?ms)^```diff (\\S+)\n(.*?)^```").FindAllStringSubmatch(s.read(page), -1)
	require.NotEmpty(s.t, blocks)

	for _, block := range blocks {
		side := func(own, other string) string {
			kept := regexp.MustCompile("(?m)^["+other+"].*\n").ReplaceAllString(block[2], "")
			return strings.TrimSpace(regexp.MustCompile("(?m)^[ "+own+"]").ReplaceAllString(kept, ""))
		}
		s.edit(block[1], side("-", "+"), side("+", "-"))
	}
}

func (s *shell) glob(pattern string) []string {
	found, err := filepath.Glob(filepath.Join(s.dir, pattern))
	require.NoError(s.t, err)
	return found
}

// withoutNode makes node and npm fail.
func (s *shell) withoutNode() {
	dir := s.t.TempDir()
	for _, name := range []string{"node", "npm"} {
		require.NoError(s.t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\nexit 1\n"), 0o700))
	}
	s.env = append(s.env, "PATH="+dir+":"+os.Getenv("PATH"))
}

// published is what make release has written.
type published struct{ dir, version string }

func (p published) tarball() string {
	return filepath.Join(p.dir, "martinelli-client-"+strings.TrimPrefix(p.version, "v")+".tgz")
}

// release builds the archives. Their version is the checkout's own, and always the same, so that the build cache serves the next
// test. Go takes a version for immutable: so it leaves the cache of modules again, and Go's index of that cache is off.
func (s *shell) release() published {
	p := published{filepath.Join(s.t.TempDir(), "release"), fmt.Sprintf("v0.0.0-test.x%.4x", sha256.Sum256([]byte(s.dir)))}
	s.run("go", "run", "./integration/release", "-version", p.version, "-o", p.dir)
	cache := s.run("go", "env", "GOMODCACHE")
	clone := fmt.Sprintf("cache/vcs/%x*", sha256.Sum256([]byte("git3:https://"+module)))
	forget := func() {
		for _, pattern := range []string{module + "@" + p.version, "cache/download/" + module + "/@v/" + p.version + ".*", clone} {
			found, _ := filepath.Glob(filepath.Join(cache, pattern))
			for _, path := range found {
				require.NoError(s.t, os.RemoveAll(path))
			}
		}
	}

	forget()
	s.t.Cleanup(forget)
	s.env = append(s.env, "GODEBUG=goindex=0", "GOFLAGS="+s.run("go", "env", "GOFLAGS")+" -modcacherw")

	return p
}

// useOnly keeps the go command from asking the network for a module that is not published. The cache has all other modules.
func (s *shell) useOnly(proxies ...string) {
	_, _ = s.try("go", "mod", "tidy", "-diff") // It downloads what the tidying of an application needs. Its verdict does not matter.
	proxies = append(proxies, "file://"+s.run("go", "env", "GOMODCACHE")+"/cache/download")
	s.env = append(s.env, "GOPROXY="+strings.Join(proxies, ","), "GOSUMDB=off")
}

// job is a program that keeps running.
type job struct {
	t       *testing.T
	process *child.Process
	lines   chan string
	// alive is a pipe that the program and all its descendants inherit.
	alive *os.File
}

func (s *shell) start(name string, args ...string) *job {
	alive, inherited, err := os.Pipe()
	require.NoError(s.t, err)
	defer inherited.Close()

	j := &job{t: s.t, lines: make(chan string, 1<<16), alive: alive} // room for all that it prints
	options := s.options(name, args)
	options.Files = []*os.File{inherited}
	options.Take = func(line []byte) bool {
		s.t.Log(string(line))
		j.lines <- string(line)
		return true
	}

	j.process, err = child.StartTool(context.Background(), options, args...)
	require.NoError(s.t, err)

	go func() {
		<-j.process.Drained()
		close(j.lines)
	}()

	s.t.Cleanup(func() {
		_ = j.end(os.Kill)
		<-j.process.Drained()
	})

	return j
}

// says returns the output up to the next line with that text.
func (j *job) says(text string) (said string) {
	j.t.Helper()
	for late := time.After(buildTime); !strings.Contains(said, text); {
		select {
		case line, open := <-j.lines:
			require.True(j.t, open, "it has ended, and not said %q", text)
			said += line + "\n"
		case <-late:
			j.t.Fatalf("it has not said %q", text)
		}
	}

	return said
}

// end signals the program, and waits until all its processes have ended.
func (j *job) end(signal os.Signal) error {
	j.t.Helper()
	_ = j.process.Signal(signal)
	require.NoError(j.t, j.alive.SetDeadline(time.Now().Add(stepTime)))
	_, err := io.ReadAll(j.alive)
	require.NoError(j.t, err, "a process is left")

	<-j.process.Exited()
	return j.process.Err()
}

func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	require.Eventually(t, condition, stepTime, 50*time.Millisecond)
}
