package peering

import (
	"bytes"
	"math"
	"testing"
)

// Whatever decodes must encode to the same bytes.
func FuzzDecode(f *testing.F) {
	ticket := (&Ticket{Group: [32]byte{1}, First: 2, Seeds: [TicketDays][32]byte{{3}, 6: {31: 4}}}).Encode()
	for _, b := range [][]byte{
		nil, ticket, ticket[:len(ticket)-1], append([]byte{2}, ticket[1:]...), (&Ticket{First: math.MaxUint32 - 6}).Encode(),
		Signal{Offer, NodeID{1}, NodeID{2}, 3, "body"}.Encode(), Signal{Kind: Hello}.Encode(),
	} {
		f.Add(b)
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		if ticket, err := DecodeTicket(b); err == nil && (!bytes.Equal(b, ticket.Encode()) || ticket.Last() == math.MaxUint32) {
			t.Fatalf("%x gives %+v", b, ticket)
		}
		if signal, err := DecodeSignal(b); err == nil && (!bytes.Equal(b, signal.Encode()) || signal.From == NodeID{}) {
			t.Fatalf("%x gives %+v", b, signal)
		}
	})
}
