package main

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/samples/browser"
)

func TestStoryInBrowsers(t *testing.T) {
	browser.Need(t)
	code, stdout, stderr := try(t, "edge", "--data", builtin, "--users", "200", "--screenshots", t.TempDir())
	require.Equal(t, exitOK, code, "%s\n%s", stdout, stderr)
}

func TestEnterStopsAndStartsTheSilos(t *testing.T) {
	browser.Need(t) // it starts no browser, but compiles for one
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	stdin, keys := io.Pipe()
	defer keys.Close()

	screen, stdout := io.Pipe()
	exited := make(chan int, 1)
	go func() {
		defer stdout.Close()
		exited <- run(ctx, []string{"edge", "--serve", "--data", builtin, "--users", "50"}, stdin, stdout, stdout)
	}()

	lines := bufio.NewScanner(screen)
	next := func(prefix string) string {
		for lines.Scan() {
			t.Log(lines.Text())
			if strings.HasPrefix(strings.TrimSpace(lines.Text()), prefix) {
				return strings.TrimSpace(lines.Text())
			}
		}

		t.Fatalf("no line begins with %q", prefix)
		return ""
	}

	url := next("http://")
	served := func() bool {
		answer, err := http.Get(url)
		return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
	}

	for _, prompt := range []string{"The silos run", "The silos are stopped"} {
		next(prompt)
		require.Equal(t, prompt == "The silos run", served())
		_, _ = io.WriteString(keys, "\n")
	}

	next("The silos run")
	require.True(t, served())
	interrupt()
	_, _ = io.Copy(io.Discard, screen)
	require.Equal(t, exitOK, <-exited)
}

func TestPageIsServedOnLoopbackOnly(t *testing.T) {
	t.Parallel()
	require.ErrorContains(t, authorizeCustomers(new(silo.Config), siloOptions{web: "192.0.2.1:80", site: "site"}, nil), "not a loopback address")
}

func TestPageLeavesImageProcessingOut(t *testing.T) {
	t.Parallel()

	list := exec.Command("go", "list", "-deps", "../page")
	list.Env = append(list.Environ(), "GOOS=js", "GOARCH=wasm")
	deps, err := list.Output()
	require.NoError(t, err)

	for _, heavy := range []string{"image", "net", "net/http", "regexp"} {
		require.NotContains(t, strings.Fields(string(deps)), heavy)
	}
}
