package peering

import (
	"encoding/binary"
	"errors"
	"time"
)

// Day is the number of UTC days since 1970.
type Day uint32

// DayOf returns the day of a time.
func DayOf(t time.Time) Day { return Day(max(t.Unix(), 0) / (24 * 60 * 60)) }

// TicketDays is the number of days that a ticket has seeds for.
const TicketDays = 7

// A Ticket is the answer to a request of session.ServiceTicket. It is a secret: whoever has it counts as a device of
// the principal, until its last day is over.
type Ticket struct {
	// Group is the same in all tickets of one principal of one cluster.
	Group [32]byte
	// Seeds are for First and the days after it. Peers derive the key of a day from its seed, and prove to each other that they
	// have it. All tickets with one Group have the same seed for the same day.
	First Day
	Seeds [TicketDays][32]byte
}

// Last returns the last day on which the ticket is valid.
func (t *Ticket) Last() Day { return t.First + TicketDays - 1 }

const ticketVersion, ticketSize = 1, 1 + 4 + 32 + TicketDays*32

// Encode returns the ticket in the format in which it is sent and saved.
func (t *Ticket) Encode() []byte {
	b := append(binary.BigEndian.AppendUint32([]byte{ticketVersion}, uint32(t.First)), t.Group[:]...)
	for _, seed := range t.Seeds {
		b = append(b, seed[:]...)
	}
	return b
}

// ErrTicket means that the bytes are not a valid ticket.
var ErrTicket = errors.New("the ticket for peers is damaged, or of a newer release: connect to a silo to get another")

// DecodeTicket undoes Encode, or returns [ErrTicket].
func DecodeTicket(b []byte) (*Ticket, error) {
	if len(b) != ticketSize || b[0] != ticketVersion {
		return nil, ErrTicket
	}

	t := &Ticket{First: Day(binary.BigEndian.Uint32(b[1:])), Group: [32]byte(b[5:])}
	if t.Last()+1 < t.First {
		return nil, ErrTicket
	}

	for i := range t.Seeds {
		t.Seeds[i] = [32]byte(b[5+32+i*32:])
	}

	return t, nil
}
