package link

import (
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// partingTime is how long a silo that has left may take to answer what it was asked before.
const partingTime = 2 * time.Second

// FailRemoved fails the requests in flight to silos that have died between two versions of the membership, old and now. A
// dead silo does not say that no answer will come. Silos and clients call it whenever their membership changes.
//
// It spares a silo that was leaving in old: that silo still answers what it was asked, and then closes its connections. If
// versions between the two were skipped, a silo may have left in one of them, so it gets partingTime. views is this node's
// membership, and self is "" for a client.
func FailRemoved(node *actor.Node, views *view.Holder, old, now *view.Table, self view.SiloID) {
	for _, m := range now.Members {
		was, known := old.Member(m.ID)
		left := known && was.Run == m.Run && was.State == view.Leaving
		if m.Alive() || m.ID == self || left || known && !was.Alive() && was.Run == m.Run {
			continue
		}

		gone := func(t *view.Table) bool { // false if another silo, or the next incarnation, lives at the address
			at, ok := t.At(m.Addr)
			return !ok || !at.Alive()
		}

		switch {
		case !gone(now):
		case now.Number > old.Number+1 && self == "":
			// A client's membership lags. Meanwhile a silo may send it to the next incarnation, so only the present requests fail.
			time.AfterFunc(partingTime, node.FailLater(m.Addr))
		case now.Number > old.Number+1:
			time.AfterFunc(partingTime, func() {
				if gone(views.Current()) {
					node.Fail(m.Addr)
				}
			})
		default:
			node.Fail(m.Addr)
		}
	}
}
