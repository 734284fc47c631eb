package device

import (
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
)

// Each message of a friend costs its principal some time. One that has spent more than burst is not read until that time has
// passed. The costs are several times what the work takes, so most of the device's time stays its own.
const (
	messageCost, byteCost = 100 * time.Microsecond, 100 * time.Nanosecond
	// signatureCost is not charged for a change that the device takes. The room for those is bounded.
	signatureCost = 400 * time.Microsecond
	// A hello or an inventory makes the device go through all that it has.
	reviewCost, reviewCostEach = 10 * time.Millisecond, 5 * time.Microsecond

	burst = 10 * time.Second
	// longestPause also bounds the harm of a clock that is set back.
	longestPause = 10 * time.Second
)

func (x *exchange) costOf(m *friend.Message) time.Duration {
	cost := messageCost + time.Duration(len(m.Stated))*signatureCost
	if m.Hello != nil || m.Inventory != nil {
		cost += reviewCost + time.Duration(len(x.units.all)+len(x.shared.byID))*reviewCostEach
	}
	return cost
}

// Pause returns how long the host waits before it reads on from a connection. It calls that after each message, with its size.
func (f *Friends) Pause(id PeerID, size int) time.Duration { return f.exchange.pause(id, size) }

// pause is [Friends.Pause].
func (x *exchange) pause(id PeerID, size int) time.Duration {
	l := x.links.find(id)
	if l == nil || l.peer {
		return 0
	}

	now := x.clock.now()
	owed := max(0, time.Duration(x.spentUntil[l.who.Principal]-now))
	owed = min(owed+l.spent+time.Duration(size)*byteCost, burst+longestPause)
	l.spent = 0
	x.spentUntil[l.who.Principal] = now + int64(owed)

	return max(0, owed-burst)
}

// dropPaidDebts forgets the principals whose spent time has passed. The others stay, so that nobody gets rid of a debt by
// connecting again.
func (x *exchange) dropPaidDebts() {
	now := x.clock.now()
	maps.DeleteFunc(x.spentUntil, func(_ string, until int64) bool { return until <= now })
}
