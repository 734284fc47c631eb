package device

import "github.com/martinelli-go/martinelli/grains/wire"

// See doc.go for the terms that this file uses.

// Record is one entry of the store. A nil Value deletes it.
type Record struct {
	Key   string
	Value []byte
}

// Send is a message to be sent.
type Send struct {
	To      PeerID
	Message Message
}

// Effects are what the host of a Machine has to do.
type Effects struct {
	// Records must be written together, after all earlier records. They need not be durable, and the write may be retried.
	Records []Record
	Sends   []Send
	// Changed lists the variables whose shown state has changed, or that have become held or are no longer held.
	Changed []wire.ID
	// Moved means that something has happened that a caller may be waiting for.
	Moved bool
}

// outbox collects the effects of all components, in the order in which they arise, until [Machine.Take] returns them.
type outbox struct{ effects Effects }

func (o *outbox) take() Effects {
	effects := o.effects
	o.effects = Effects{}
	return effects
}

func (o *outbox) write(r Record) { o.effects.Records = append(o.effects.Records, r) }

// store writes a record. A nil value deletes it.
func (o *outbox) store(key string, value []byte) { o.write(Record{key, value}) }

func (o *outbox) send(dest PeerID, message Message) {
	o.effects.Sends = append(o.effects.Sends, Send{dest, message})
}

// changed tells the host that the shown state of a variable has changed.
func (o *outbox) changed(v *variable) {
	o.effects.Changed = append(o.effects.Changed, v.id)
	o.wake()
}

// wake tells the host that something has happened that a caller may be waiting for.
func (o *outbox) wake() { o.effects.Moved = true }

// batch marks the messages to a peer as one batch, which the peer applies atomically (peers_cut.go), starting with the first that
// contains part of a base. It reports whether there is such a message.
func (o *outbox) batch(dest PeerID) (begun bool) {
	for i := range o.effects.Sends {
		if s := &o.effects.Sends[i]; s.To == dest {
			begun = begun || s.Message.Share != nil && len(s.Message.Share.Changes) == 0
			s.Message.InBatch = begun
		}
	}

	return begun
}
