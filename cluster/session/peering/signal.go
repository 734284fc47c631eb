package peering

import (
	"encoding/binary"
	"errors"
)

// NodeID names one incarnation of an edge node among its peers. It is random.
type NodeID [16]byte

// Kind is the type of a signal. The numbers are part of the wire format. Silos forward kinds that they do not know, and nodes
// ignore them.
type Kind uint8

// The kinds.
const (
	Hello     Kind = 1 // the sender looks for peers
	Offer     Kind = 2 // the body is a WebRTC session description (SDP)
	Answer    Kind = 3 // the body is the session description that answers an offer
	Candidate Kind = 4 // the body is an ICE candidate: a network address at which the sender may be reached
)

// MaxSignal is the size of the largest encoded signal, in bytes. A session description has about 500 bytes.
const MaxSignal = 8 << 10

// A Signal is a notification of session.ServiceSignal. Silos pass it, at most once, to those other sessions of the
// same principal that have sent a signal themselves.
type Signal struct {
	Kind     Kind
	From, To NodeID // a zero To means everybody
	Attempt  uint32 // the offer that it belongs to, as numbered by the node that made the offer
	Body     string
}

const signalHeader = 1 + 16 + 16 + 4

// Encode returns the wire format of the signal.
func (s Signal) Encode() []byte {
	b := append(append([]byte{byte(s.Kind)}, s.From[:]...), s.To[:]...)
	return append(binary.BigEndian.AppendUint32(b, s.Attempt), s.Body...)
}

// ErrSignal means that the bytes are not a valid signal.
var ErrSignal = errors.New("a signal for peers is too short, too long or without a sender: use the same release on both sides")

// DecodeSignal undoes Encode, or returns [ErrSignal].
func DecodeSignal(b []byte) (Signal, error) {
	if len(b) < signalHeader || len(b) > MaxSignal || NodeID(b[1:]) == (NodeID{}) {
		return Signal{}, ErrSignal
	}
	return Signal{Kind(b[0]), NodeID(b[1:]), NodeID(b[17:]), binary.BigEndian.Uint32(b[33:]), string(b[signalHeader:])}, nil
}
