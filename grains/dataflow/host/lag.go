package host

import "time"

// Operators returns how many instances of each operator run on this silo. Sources do not count.
func (h *Host) Operators() map[string]int {
	h.instancesMu.Lock()
	defer h.instancesMu.Unlock()

	all := map[string]int{}
	for _, s := range h.instances {
		if s.source == nil && s.relay == nil {
			all[s.node.Name]++
		}
	}

	return all
}

// Lags returns, for each output that is followed here, how long ago its slowest link last had all of it. If all is well,
// that is the time since the last heartbeat: half a second at most.
func (f *Follower) Lags() map[string]time.Duration {
	all := map[string]time.Duration{}
	now := f.peers.now().UnixNano()
	for _, l := range f.linked() { // without their locks, which are held while an operator is at work
		if l.foreign() {
			continue
		}
		node := siteOf(l.node).node
		all[node] = max(all[node], time.Duration(now-l.current.Load()))
	}

	return all
}
