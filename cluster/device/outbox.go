package device

import "github.com/martinelli-go/martinelli/grains/wire"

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
	// Records are to be written together, after all earlier ones. They need not be durable, and may be tried again.
	Records []Record
	Sends   []Send
	// Changed are the variables that show something else now, or are held or not held anew.
	Changed []wire.ID
	// Moved says that something has happened that a caller may be waiting for.
	Moved bool
}

// outbox collects the effects of all parts, in the order in which they arise, until [Machine.Take] returns them.
type outbox struct{ effects Effects }

func (o *outbox) take() Effects {
	effects := o.effects
	o.effects = Effects{}
	return effects
}

func (o *outbox) write(r Record) { o.effects.Records = append(o.effects.Records, r) }

// store writes a record. A nil value deletes it.
func (o *outbox) store(key string, value []byte) { o.write(Record{key, value}) }

func (o *outbox) send(to PeerID, message Message) {
	o.effects.Sends = append(o.effects.Sends, Send{to, message})
}

// changed tells the host that a variable shows something else.
func (o *outbox) changed(v *variable) {
	o.effects.Changed = append(o.effects.Changed, v.id)
	o.wake()
}

// wake tells the host that something has happened that a caller may be waiting for.
func (o *outbox) wake() { o.effects.Moved = true }

// batch marks the messages to a peer as one batch, from the first that has a part of a base. It says whether there is such a message.
func (o *outbox) batch(to PeerID) (begun bool) {
	for i := range o.effects.Sends {
		if s := &o.effects.Sends[i]; s.To == to {
			begun = begun || s.Message.Share != nil && len(s.Message.Share.Changes) == 0
			s.Message.InBatch = begun
		}
	}

	return begun
}
