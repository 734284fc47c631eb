package edge

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// StartOver makes the store that of a new device: for another user, or for another cluster. It moves the changes that wait to
// Refused, from where Redo makes them again. It moves its copies, and all else that the silos may lack, to Leftovers, unless a
// silo has named another principal. What was held is fetched again.
func (n *Node) StartOver(ctx context.Context) error {
	return n.startOver(ctx, func(m *device.Machine) error {
		m.StartOver()
		return nil
	})
}

// HandBack is StartOver for a cluster that has gone back in time; see Mismatch. The node then hands in the changes of this store
// that the cluster lacks: those that wait, and those that were acknowledged, within Config.MaxAcknowledged. Each counts once,
// also if a copy of the store hands it back too. Flush waits for them. One that cannot be handed back comes to Refused, as an
// ErrLost.
//
// HandBack does nothing if the node can connect as it is. The error is an ErrOffline if it reaches no silo, and a *Mismatch if
// the silo names another principal.
//
// What the node has changed in atomic blocks or by calls is not handed back. The kept changes include elements that were
// removed since, and a full disk takes their room. A change comes to Refused in four cases. Look at the variable, and then call
// Redo or make the change anew.
//
//   - The silos lack an earlier change of the same variable and incarnation, and the node no longer has it.
//   - The change removes or replaces what others have added, and the silos may have lost that.
//   - It writes a register or a map, and may have been dated in the future, so that it would now win over later writes. The
//     node compares its clock with that of the silo or the peer that it gives the write to. A node with peers also refuses each
//     write whose date has not come at the hand-back. The clock of a peer with an earlier release does not count.
//   - Another change of its group cannot be handed back. If the node has only a part of that group, Redo fails with
//     ErrPartOfGroup.
func (n *Node) HandBack(ctx context.Context) error {
	err := n.contact(ctx)
	if !errors.As(err, new(*Mismatch)) {
		return err
	}

	err = n.startOver(ctx, (*device.Machine).HandBack)
	if err == nil {
		_ = n.contact(ctx) // Status says why if it fails
	}

	return err
}

// startOver has reset make the store that of a new device, and returns when that is on the disk. It waits until no change is
// on its way to the store. In the same step it closes all sessions, so that no message for the old state reaches the new
// one. It then drops what the machine does not keep: the ticket for peers, and the copies of views.
func (n *Node) startOver(ctx context.Context, reset func(*device.Machine) error) (refused error) {
	err := n.await(ctx, func(m *device.Machine) bool {
		if m.Drafts() > 0 {
			return false
		}

		for id, l := range n.lines {
			l.session.Close(nil)
			n.drop(id)
		}

		refused = reset(m)
		n.applyEffects()
		return true
	})
	if err != nil || refused != nil {
		return errors.Join(err, refused)
	}

	n.peers.Forget()
	n.copies.Clear()
	if n.link != nil {
		n.link.Retry()
	}

	return n.writer.sync(ctx)
}

// Leftover is a variable as the store had it before StartOver or HandBack. It may be the only copy of changes that the silos
// have lost. It is a variable.Place, at which the variable shows that state:
//
//	before, err := wine.Favorites.At(l, wine.UserID(l.Variable.Key())).All(ctx)
type Leftover struct {
	place
	Variable grains.ID
	// Since is when the node started over.
	Since time.Time
	kept  *device.Leftover
}

// Leftovers returns what StartOver and HandBack have set aside, oldest first. It hides a copy that no silo has confirmed for
// Config.Keep. The node deletes a leftover when it finds that the silos have all of it, when they name another principal or deny
// its variable, at the first contact after Config.Keep, and on Discard. Reading one that is hidden or deleted is an ErrNotHeld.
//
// A leftover has the changes of peers too, and the node's own acknowledged ones. If Config.Keep has passed for a copy already,
// only the changes are set aside.
func (n *Node) Leftovers() (all []*Leftover) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for _, l := range n.machine.Leftovers() {
		shown := fixedEngine{wire.Of(place{}), n, l.Variable, func(m *device.Machine) (wire.Object, error) {
			if !m.Shows(l) {
				return nil, ErrNotHeld
			}
			return m.Show(l), nil
		}}

		all = append(all, &Leftover{wire.NewPlace(shown), l.Variable, time.Unix(0, l.Since), l})
	}

	return all
}

// Discard deletes leftovers.
func (n *Node) Discard(all ...*Leftover) {
	gone := map[*device.Leftover]bool{}
	for _, l := range all {
		gone[l.kept] = true
	}
	n.step(func(m *device.Machine) { m.Discard(func(l *device.Leftover) bool { return gone[l] }) })
}
