package view

import (
	"bytes"
	"fmt"
)

// Append appends the probe's encoding to b: less than a packet.
func (p Probe) Append(b []byte) []byte { return putProbe(append(b, formatV1), &p) }

// DecodeProbe is the inverse of [Probe.Append]. Errors match [ErrMalformed].
func DecodeProbe(b []byte) (Probe, error) { return decodeKnown(b, probeShape, decodeProbe) }

func decodeProbe(b []byte) (p Probe, err error) {
	err = decodeMessage("probe", b, func(b []byte) error { return takeProbe(b, &p) }, func() []byte { return p.Append(nil) })
	return p, err
}

func (p *Probe) check() error {
	if p.Kind < Ping || p.Kind > Nack {
		return fmt.Errorf("no probe is of kind %d", p.Kind)
	}
	return nil
}

// Append appends the vote's encoding to b.
func (v Vote) Append(b []byte) []byte { return putVote(append(b, formatV1), &v) }

// DecodeVote is the inverse of [Vote.Append]. Errors match [ErrMalformed].
func DecodeVote(b []byte) (Vote, error) { return decodeKnown(b, voteShape, decodeVote) }

func decodeVote(b []byte) (v Vote, err error) {
	err = decodeMessage("vote", b, func(b []byte) error { return takeVote(b, &v) }, func() []byte { return v.Append(nil) })
	return v, err
}

// decodeMessage decodes the fields of b and then requires that again makes the same bytes.
func decodeMessage(what string, b []byte, take func([]byte) error, again func() []byte) error {
	if len(b) == 0 || b[0] != formatV1 {
		return fmt.Errorf("membership: %s: %w: not of a format that this version knows", what, ErrMalformed)
	}
	if err := take(b[1:]); err != nil {
		return fmt.Errorf("membership: %s: %w: %w", what, ErrMalformed, err)
	}
	if !bytes.Equal(again(), b) {
		return fmt.Errorf("membership: %s: %w: not in its canonical form", what, ErrMalformed)
	}

	return nil
}
