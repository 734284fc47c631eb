package link

import (
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// leaveGracePeriod is how long a silo that has left may take to answer requests that it received earlier.
const leaveGracePeriod = 2 * time.Second

// FailRemoved fails the requests in flight to silos that have died between two versions of the membership, old and current. A
// dead silo cannot report that no answer will come. Silos and clients call it whenever their membership changes.
//
// It exempts a silo that was leaving in old: that silo still answers the requests that it has received, and then closes its
// connections. If versions between the two were skipped, a silo may have left in one of them, so it gets leaveGracePeriod. views
// is this node's membership, and self is "" for a client.
func FailRemoved(node *actor.Node, views *view.Holder, old, current *view.Table, self view.SiloID) {
	for _, m := range current.Members {
		previous, known := old.Member(m.ID)
		left := known && previous.Run == m.Run && previous.State == view.Leaving
		if m.Alive() || m.ID == self || left || known && !previous.Alive() && previous.Run == m.Run {
			continue
		}

		isGone := func(t *view.Table) bool { // false if another silo, or the next incarnation, is alive at the address
			member, ok := t.At(m.Addr)
			return !ok || !member.Alive()
		}

		switch {
		case !isGone(current):
		case current.Number > old.Number+1 && self == "":
			// A client's membership lags. Meanwhile a silo may redirect it to the next incarnation, so only the requests that are
			// in flight now fail.
			time.AfterFunc(leaveGracePeriod, node.FailLater(m.Addr))
		case current.Number > old.Number+1:
			time.AfterFunc(leaveGracePeriod, func() {
				if isGone(views.Current()) {
					node.Fail(m.Addr)
				}
			})
		default:
			node.Fail(m.Addr)
		}
	}
}
