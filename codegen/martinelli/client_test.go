//go:build linux

package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNpmRunsOnlyAfterAChange(t *testing.T) {
	w := newWorld(t)
	t.Setenv("PATH", w.tools+":"+os.Getenv("PATH"))
	t.Setenv("TOOLS", w.tools)
	p := project{dir: w.dir, out: io.Discard}
	require.NoError(t, files{"package-lock.json": nil, "node_modules/@types/node/a.ts": nil, "node_modules/vite/a.js": nil}.write(p.path("web")))

	runs := func(packages ...string) bool {
		calls := filepath.Join(w.tools, "calls")
		require.NoError(t, os.RemoveAll(calls))
		require.NoError(t, p.npmInstall(t.Context(), packages...))
		return exists(calls)
	}
	require.True(t, runs())
	require.NoError(t, files{"main.tsx": nil, "node_modules/.vite/a.js": nil}.write(p.path("web")))
	require.False(t, runs())
	require.True(t, runs("react"))

	for _, name := range strings.Fields("package.json package-lock.json .npmrc node_modules/.package-lock.json") {
		require.NoError(t, files{name: []byte("changed")}.write(p.path("web")))
		require.True(t, runs(), name)
		require.False(t, runs(), name)
	}

	for _, name := range strings.Fields("node_modules/@types/node node_modules/vite node_modules") {
		require.NoError(t, os.RemoveAll(p.path("web", name)))
		require.True(t, runs(), name)
	}
}

func TestDevKeepsTheUsersLinkerFlags(t *testing.T) {
	p := project{dir: t.TempDir(), out: io.Discard}
	t.Setenv("GOFLAGS", "-tags=mine")
	require.Equal(t, []string{"-ldflags=-s -w"}, p.fastLinkFlags(t.Context()))
	t.Setenv("GOFLAGS", "-tags=mine -ldflags=-w=0")
	require.Empty(t, p.fastLinkFlags(t.Context()))
}
