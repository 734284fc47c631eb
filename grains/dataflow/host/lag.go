package host

import "time"

// Operators returns how many instances of each operator run on this silo. Sources do not count, and neither do relays, which only
// forward the output of another build.
func (h *Host) Operators() map[string]int {
	h.instancesMu.Lock()
	defer h.instancesMu.Unlock()

	counts := map[string]int{}
	for _, s := range h.instances {
		if s.source == nil && s.relay == nil {
			counts[s.node.Name]++
		}
	}

	return counts
}

// Lags returns, for each output that this silo or client subscribes to, how long ago its slowest subscription was last known to be
// up to date. In a healthy cluster, this is the time since the last heartbeat: half a second at most.
func (f *Follower) Lags() map[string]time.Duration {
	lags := map[string]time.Duration{}
	now := f.messenger.now().UnixNano()
	for _, sub := range f.openSubscriptions() { // the subscriptions' locks are not taken, because they are held while an operator is busy
		if sub.followsOtherBuild() {
			continue
		}
		node := parseInstanceID(sub.node).node
		lags[node] = max(lags[node], time.Duration(now-sub.upToDateAt.Load()))
	}

	return lags
}
