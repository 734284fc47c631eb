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
	return Result{Code: Done}
}
