package commit

import (
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Owner is who may use the ids of a client number: to make blocks by them, to have them forgotten, and to ask what
// became of them. The zero Owner is everybody.
type Owner [16]byte

func decodeOwner(f wire.Field) (none Owner, _ error) {
	_, b := f.Raw()
	if len(b) != len(none) || Owner(b) == none {
		return none, fmt.Errorf("%w: an owner of %d bytes", errMalformed, len(b))
	}
	return Owner(b), nil
}

// isOver says whether nothing that is a part of that execution of a call may commit any more: the call was called aborted,
// or was retried. One whose outcome is forgotten may have left something behind that goes on.
func (l *Ledger) isOver(call Attempt) bool {
	k, ok := l.kept.get(call.ID)
	return !call.IsZero() && ok && k.n >= call.N
}

// takePart notes that a part of a call has committed, if its outcome is remembered.
func (l *Ledger) takePart(call ID) {
	c, known := l.clients.get(call.Client)
	if call.IsZero() || !known || call.Seq <= c.horizon || call.Seq > maxSeq {
		return
	}
	k, _ := l.kept.get(call)
	k.part = true
	l.keep(call, k)
}

// Owner returns who may use the ids of a client number, and the next number that is given out: those from there on are
// not known here yet.
func (l *Ledger) Owner(client uint64) (o Owner, next uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	c, _ := l.clients.get(client)
	return c.owner, l.nextClient
}
