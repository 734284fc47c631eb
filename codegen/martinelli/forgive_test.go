//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATerminalAcceptsSignaturesOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	dev, keyboard := w.devInTerminal()
	w.save("signature")
	require.Regexp(t, `(?s)list.A.F, list.A.G has changed.*ErrNoSuchMethod.*type "accept"`, dev.says("The last good build goes on"))
	fmt.Fprint(keyboard, "fresh\naccept\n")
	dev.says("ready")
	require.Equal(t, "signature after [one;]", dev.get("/api/word"))

	w.write("list/list.go", "package list // the same methods change again\n")
	dev.says(`type "accept"`)
}

func TestRefusalsDoNotBlameDataThatIsSafe(t *testing.T) {
	t.Parallel()

	w := newWorld(t)
	dev := w.dev()
	for word, advice := range map[string]string{"signature": "go tool grainc -accept list.A.F,list.A.G ./...", "sent": "of earlier builds could not work"} {
		w.save(word)
		require.NotRegexp(t, "forbids|fresh", dev.says("The last good build goes on"))
		require.Contains(t, w.status().Problem, advice)
	}
}

func TestEachBranchKeepsItsData(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write(dataDir+"/builds", "old;") // as an earlier release has left it
	w.save("main")
	dev := w.dev()
	checkOut := func(word, data string) string {
		t.Helper()
		w.save(word)
		said := dev.says("ready")
		require.Equal(t, word+" after ["+data+"]", dev.get("/api/word"))
		return said
	}
	require.NotContains(t, checkOut("on-a", "old;main;"), "directory")
	require.Contains(t, checkOut("on-b", ""), "new, empty data directory .martinelli/data-2.")
	require.Equal(t, 1, w.status().Build, "Vite still has the offline node of the other branch")
	require.Equal(t, "vite /", dev.get("/"))
	said := checkOut("on-a", "old;main;on-a;")
	require.Contains(t, said, "using the data directory .martinelli/data\n")
	require.NotContains(t, said, "does not fit")
	checkOut("on-b", "on-b;")
	checkOut("main", "old;main;on-a;on-a;")
	checkOut("on-b", "on-b;on-b;")

	// The last good build goes on with its own data.
	w.save("misfit")
	dev.says("The last good build goes on")
	require.Equal(t, "on-b after [on-b;on-b;on-b;]", dev.get("/api/word"))
	require.Contains(t, checkOut("on-a-merged", "old;main;on-a;on-a;main;"), "directory .martinelli/data, which fits")

	// A fresh start takes only the directory of its branch.
	require.NoError(t, dev.end(syscall.SIGTERM))
	w.save("on-b")
	dev = w.dev("--fresh")
	require.Equal(t, "on-b after []", dev.get("/api/word"))
	require.Equal(t, strings.Repeat("on-b;", 4), w.old("data/builds"))

	// A damaged record loses nothing.
	w.write(dirRecordsFile, "{")
	checkOut("on-a-merged", "old;main;on-a;on-a;main;on-a-merged;")
	checkOut("on-b", "on-b;")
}

func TestADeletedLockFileIsNoBranch(t *testing.T) {
	t.Parallel()

	w := newWorld(t)
	w.save("on-a")
	dev := w.dev()
	w.save("on-lost")
	require.Contains(t, dev.says("The last good build goes on"), "Restore a deleted lock file")
	require.NoDirExists(t, filepath.Join(w.dir, dataDir+"-2"))
}

func TestTypeErrorsShowWithoutDelayingABuild(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.write("web/tsconfig.json", "{}")
	w.write("web/"+typeScript, "")
	require.NoError(t, syscall.Mkfifo(filepath.Join(w.tools, "tsc"), 0o600))
	dev := w.dev() // the first check has not ended
	tsc, err := os.OpenFile(filepath.Join(w.tools, "tsc"), os.O_WRONLY, 0)
	require.NoError(t, err)
	defer tsc.Close()
	check := func(errors ...string) {
		fmt.Fprintf(tsc, "\n1:00:00 PM - File change detected. Starting incremental compilation...\n\n%s\n\n", strings.Join(errors, "\r\n"))
		fmt.Fprintf(tsc, "1:00:01 PM - Found %d errors. Watching for file changes.\n", len(errors))
	}
	const first, second = "List.tsx(3,7): error TS2322: <b>\n  because", `main.tsx(1,1): error TS2322: Type '"Found 0 errors. Watching"' is wrong`
	check(first, second)
	require.Contains(t, dev.says("build will fail"), "web/List.tsx:3:7: error TS2322: <b>\n  because\nweb/main.tsx:1:1")
	check(first)
	dev.says("build will fail")
	require.NotContains(t, w.status().Problem, "main.tsx")

	w.save("two")
	dev.says("ready")
	require.Contains(t, w.status().Problem, "web/List.tsx:3:7")
	before := w.status().Build
	check()
	dev.says("no more errors")
	require.Empty(t, w.status().Problem)
	require.Equal(t, before+1, w.status().Build, "only a reload removes the errors from the page")

	// The error of a build stays in front.
	w.save("broken")
	dev.says("The last good build goes on")
	check(first)
	dev.says("build will fail")
	check()
	dev.says("no more errors")
	require.Contains(t, w.status().Problem, "undefined: <b>")

	require.NoError(t, tsc.Close())
	dev.says("the TypeScript compiler has ended")
}
