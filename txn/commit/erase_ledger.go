//go:build !martinelli_page

package commit

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// HiddenPlace is the record of the slot that an erased grain had chosen. The choice cannot be forgotten: a silo whose replica is
// behind would serve the grain in the old slot, while another serves it in a new one.
func HiddenPlace(grain wire.ID) StateKey {
	sum := sha256.Sum256(wire.AppendText(wire.AppendText(nil, grain.Kind()), grain.Key()))
	return StateKey{Grain: wire.NewID("martinelli.places", hex.EncodeToString(sum[:16])), State: wire.PlaceState}
}

func (l *Ledger) erase(c Erase) Result {
	if c.Variable {
		l.deleteVariable(c.Grain)
	}
	place := StateKey{Grain: c.Grain, State: wire.PlaceState}
	if chosen, ok := l.states.get(place); ok {
		l.states.put(HiddenPlace(c.Grain), chosen)
		l.states.remove(place)
	}
	if c.Replies {
		all := l.kept.capture()
		defer l.kept.release()
		for id, k := range all.all {
			if k.reply.len() > 0 {
				of, _ := l.clients.get(id.Client)
				l.dropReply(id, k, &of)
				l.clients.put(id.Client, of)
			}
		}
	}
	if c.Reasons {
		next := l.dropReasons(c.From)
		return Result{Code: Done, Reply: []byte(next), HasReply: next != ""}
	}
	return Result{Code: Done}
}

// receiptsAtOnce is how many receipts one Erase looks at. No block commits meanwhile.
const receiptsAtOnce = 4096

// dropReasons gives denials the plain reason, in the receipts from a name on. It returns where to go on, or "".
func (l *Ledger) dropReasons(from string) (next string) {
	for len(l.devices.gone) > 0 { // replicas may differ in the receipts of these
		l.bury(l.devices.gone[0].deviceKey)
	}
	rows := l.devices.rows.CaptureRows()
	defer rows.Release()
	plain, left := wire.ErrDenied.Error(), receiptsAtOnce
	_ = rows.Scan(receiptRow, from, func(key, row string) bool { // a failure halts the ledger
		if left--; left < 0 {
			next = key[len(receiptRow):]
			return false
		}
		r, changed := receiptOf(row), false
		for i, refusal := range r.receipt.Refusals {
			if refusal.Cause == CauseDenied && refusal.Reason != plain {
				r.receipt.Refusals[i].Reason, changed = plain, true
			}
		}
		if changed {
			l.devices.putReceipt(r, false)
		}
		return true
	})
	return next
}
