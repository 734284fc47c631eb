package device

import (
	"maps"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/friend"
)

// See doc.go for the terms that this file uses.

// These constants rate-limit friends. Each message is charged to its sender's principal as an amount of time. Once a principal
// has been charged more than burst, its messages are not read until the excess time has passed. The costs are several times what
// the work really takes, so friends can use only a small part of the device's time.
const (
	messageCost, byteCost = 100 * time.Microsecond, 100 * time.Nanosecond
	// signatureCost is not charged for a change that the device accepts, because the capacity for such changes is limited.
	signatureCost = 400 * time.Microsecond
	// A hello or an inventory makes the device scan all its units and shared variables.
	scanCost, scanCostEach = 10 * time.Millisecond, 5 * time.Microsecond

	burst = 10 * time.Second
	// maxPause limits how long the reading of a connection is delayed. It also bounds the harm of a clock that is set back.
	maxPause = 10 * time.Second
)

func (x *exchange) costOf(m *friend.Message) time.Duration {
	cost := messageCost + time.Duration(len(m.Stated))*signatureCost
	if m.Hello != nil || m.Inventory != nil {
		cost += scanCost + time.Duration(len(x.units.all)+len(x.shared.byID))*scanCostEach
	}
	return cost
}

// Pause returns how long the host must wait before it continues to read from a connection. The host calls it after each message,
// with the size of that message.
func (f *Friends) Pause(id PeerID, size int) time.Duration { return f.exchange.pause(id, size) }

// pause implements [Friends.Pause].
func (x *exchange) pause(id PeerID, size int) time.Duration {
	l := x.links.find(id)
	if l == nil || l.peer {
		return 0
	}

	now := x.clock.now()
	charged := max(0, time.Duration(x.busyUntil[l.certificate.Principal]-now))
	charged = min(charged+l.cost+time.Duration(size)*byteCost, burst+maxPause)
	l.cost = 0
	x.busyUntil[l.certificate.Principal] = now + int64(charged)

	return max(0, charged-burst)
}

// dropExpiredCosts forgets the principals whose charged time has passed. The others are kept, so that nobody can reset the rate
// limit by reconnecting.
func (x *exchange) dropExpiredCosts() {
	now := x.clock.now()
	maps.DeleteFunc(x.busyUntil, func(_ string, until int64) bool { return until <= now })
}
