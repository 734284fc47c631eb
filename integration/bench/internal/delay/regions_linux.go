package delay

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// Regions delays the connections between processes in different regions, and none within a region. Each server listens on
// one port, and advertises another, which [Regions.Relay] passes on.
type Regions struct {
	injector *Injector
	mu       sync.Mutex
	pids     map[string][]int // by region
}

// NewRegions returns regions that are all a round trip apart.
func NewRegions(roundTrip time.Duration) *Regions {
	return &Regions{injector: New(roundTrip / 2), pids: map[string][]int{}}
}

// Place puts this process, or a child, into a region. Call it before that process connects. Otherwise it is far from all.
func (r *Regions) Place(pid int, region string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pids[region] = append(r.pids[region], pid)
}

// Relay passes the connections to one port of loopback on to another, where a server of a region listens.
func (r *Regions) Relay(from, to int, region string) error {
	return r.injector.relay(from, to, func(caller int) bool {
		r.mu.Lock()
		pids := r.pids[region]
		r.mu.Unlock()
		socket := socketOf(caller, from)
		return slices.ContainsFunc(pids, func(pid int) bool { return holds(pid, socket) })
	})
}

// Close ends the relays.
func (r *Regions) Close() { r.injector.Close() }

// RoundTrip is how long one has really taken, on average. A busy machine makes it longer.
func (r *Regions) RoundTrip() time.Duration { return 2 * r.injector.messages.mean() }

// socketOf names the socket from one port of loopback to another, as the links in /proc do. It is "" if that is closed.
func socketOf(from, to int) string {
	const local, remote, inode = 1, 2, 9     // columns
	table, _ := os.ReadFile("/proc/net/tcp") // without it, all are delayed
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if len(f) > inode && strings.HasSuffix(f[local], fmt.Sprintf(":%04X", from)) && strings.HasSuffix(f[remote], fmt.Sprintf(":%04X", to)) {
			return "socket:[" + f[inode] + "]"
		}
	}

	return ""
}

// holds reports whether a process has a socket open.
func holds(pid int, socket string) bool {
	open, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	return slices.ContainsFunc(open, func(fd string) bool {
		target, err := os.Readlink(fd)
		return err == nil && target == socket
	})
}
