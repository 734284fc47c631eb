package edge

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// StartOver resets the store to that of a new device, for use with another user or another cluster. This is called starting over.
// It moves the pending changes to Refused, where Redo can retry them. It moves the copies, and everything else that the silos may
// lack, to Leftovers, unless a silo has reported another principal. The variables that were held are fetched again.
func (n *Node) StartOver(ctx context.Context) error {
	return n.startOver(ctx, func(m *device.Machine) error {
		m.StartOver()
		return nil
	})
}

// HandBack resubmits changes to a cluster that has reverted to an earlier state; see Mismatch. It resets the store as StartOver
// does. The node then pushes the changes of this store that the cluster lacks: the pending changes, and the acknowledged changes
// that it has kept within Config.MaxAcknowledged. Each change is applied once, even if a copy of the store resubmits it too.
// Flush waits for these changes. A change that cannot be resubmitted is listed in Refused, as an ErrLost.
//
// HandBack does nothing if the node can connect without it. The error is an ErrOffline if no silo can be reached, and a *Mismatch
// if the silo reports another principal.
//
// Changes that the node has made in transactions or by calling grains are not resubmitted. The kept changes include elements that
// have since been removed, and they are dropped when the disk is full. A change is listed in Refused in the following four cases.
// Inspect the variable, and then call Redo or make the change again.
//
//   - The silos lack an earlier change of the same variable and incarnation, and the node no longer has it.
//   - The change removes or replaces what others have added, and the silos may have lost those additions.
//   - The change writes a register or a map, and its timestamp may have been in the future, so that it would now win over later
//     writes. The node compares its clock with that of the silo or the peer to which it sends the write. A node with peers also
//     refuses each write whose timestamp is still in the future when HandBack runs. The clock of a peer that runs an earlier
//     release is ignored.
//   - Another change of its group cannot be resubmitted. If the node has only a part of that group, Redo fails with
//     ErrPartOfGroup.
func (n *Node) HandBack(ctx context.Context) error {
	err := n.ensureOnline(ctx)
	if !errors.As(err, new(*Mismatch)) {
		return err
	}

	err = n.startOver(ctx, (*device.Machine).HandBack)
	if err == nil {
		_ = n.ensureOnline(ctx) // Status reports the reason if this fails
	}

	return err
}

// startOver calls reset, which turns the store into that of a new device, and returns when the result is on disk. It first waits
// until no change is being written to the store. In the same step as reset it closes all sessions, so that no message for the old
// state reaches the new one. It then drops the data that is kept outside the state machine: the credential for peers (the ticket),
// and the copies of views.
func (n *Node) startOver(ctx context.Context, reset func(*device.Machine) error) (resetErr error) {
	err := n.await(ctx, func(m *device.Machine) bool {
		if m.Drafts() > 0 { // some changes have not been stored yet
			return false
		}

		for id, conn := range n.connections {
			conn.session.Close(nil)
			n.drop(id)
		}

		resetErr = reset(m)
		n.applyEffects()
		return true
	})
	if err != nil || resetErr != nil {
		return errors.Join(err, resetErr)
	}

	n.peers.Forget()
	n.viewCopies.Clear()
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
	Since  time.Time
	stored *device.Leftover
}

// Leftovers returns what StartOver and HandBack have set aside, oldest first. It hides a copy that no silo has confirmed for
// Config.Keep. The node deletes a leftover when it finds that the silos have all of it, when they report another principal or
// deny its variable, at the first connection after Config.Keep, and on Discard. Reading a hidden or deleted leftover fails with
// ErrNotHeld.
//
// A leftover also includes the changes of peers, and the node's own changes that the silos had acknowledged. If Config.Keep has
// passed for a copy already, only the changes are set aside.
func (n *Node) Leftovers() (leftovers []*Leftover) {
	n.mu.Lock()
	defer n.mu.Unlock()

	for _, l := range n.machine.Leftovers() {
		readOnly := fixedEngine{wire.Of(place{}), n, l.Variable, func(m *device.Machine) (wire.Object, error) {
			if !m.Shows(l) {
				return nil, ErrNotHeld
			}
			return m.Show(l), nil
		}}

		leftovers = append(leftovers, &Leftover{wire.NewPlace(readOnly), l.Variable, time.Unix(0, l.Since), l})
	}

	return leftovers
}

// Discard deletes leftovers.
func (n *Node) Discard(leftovers ...*Leftover) {
	discarded := map[*device.Leftover]bool{}
	for _, l := range leftovers {
		discarded[l.stored] = true
	}
	n.step(func(m *device.Machine) { m.Discard(func(l *device.Leftover) bool { return discarded[l] }) })
}
