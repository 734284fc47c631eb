package commit

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Became calls each with the names that the ledger has given to dots of a device, as a hand-in would. The error is ErrNameLost if
// it has not counted the changes that made them, or no longer knows. each must not call the ledger.
func (l *Ledger) Became(owner Owner, variable wire.ID, run crdt.Run, each func(crdt.Run)) error {
	if !run.Actor.IsOpening() {
		return nil
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	r, _ := l.devices.liveReceipt(receiptKey{owner, Sequence{run.Actor, variable}})
	return r.receipt.Became(run, Actor, each)
}
