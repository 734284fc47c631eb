package dev

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// adoptOrphans keeps a process in the tree after its parent has ended without waiting for it, as Vite does with esbuild.
func adoptOrphans() error { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// descendants reads /proc. The result is exact only if no process ends meanwhile.
func descendants() (t tree) {
	type times struct{ own, ofChildren time.Duration }
	all := map[string]times{}
	children := map[string][]string{}
	files, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, file := range files {
		stat, _ := os.ReadFile(file) // the process may have ended

		// The fields behind the name are in proc(5). A tick is 10 ms on every Linux that Go runs on.
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if len(fields) < 15 {
			continue
		}

		ticks := func(at int) time.Duration {
			n, _ := strconv.ParseInt(fields[at], 10, 64)
			return time.Duration(n) * 10 * time.Millisecond
		}

		pid, parent := filepath.Base(filepath.Dir(file)), fields[1]
		all[pid], children[parent] = times{ticks(11) + ticks(12), ticks(13) + ticks(14)}, append(children[parent], pid)
	}

	self := strconv.Itoa(os.Getpid())
	t.cpu = all[self].ofChildren
	for queue := children[self]; len(queue) > 0; queue = append(queue[1:], children[queue[0]]...) {
		t.count++
		t.cpu += all[queue[0]].own + all[queue[0]].ofChildren
	}

	return t
}
