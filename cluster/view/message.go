package view

import (
	"bytes"
	"fmt"
)

// Append appends the probe's encoding to b. The encoding is smaller than a packet.
func (p Probe) Append(b []byte) []byte { return putProbe(append(b, formatV1), &p) }

// DecodeProbe is the inverse of [Probe.Append]. Errors match [ErrMalformed].
func DecodeProbe(b []byte) (Probe, error) { return decodeKnown(b, probeSchema, decodeProbe) }

func decodeProbe(b []byte) (p Probe, err error) {
	err = decodeMessage("probe", b, func(b []byte) error { return consumeProbe(b, &p) }, func() []byte { return p.Append(nil) })
	return p, err
}

func (p *Probe) check() error {
	if p.Kind < Ping || p.Kind > Nack {
		return fmt.Errorf("unknown probe kind %d", p.Kind)
	}
	return nil
}

// Append appends the vote's encoding to b.
func (v Vote) Append(b []byte) []byte { return putVote(append(b, formatV1), &v) }

// DecodeVote is the inverse of [Vote.Append]. Errors match [ErrMalformed].
func DecodeVote(b []byte) (Vote, error) { return decodeKnown(b, voteSchema, decodeVote) }

func decodeVote(b []byte) (v Vote, err error) {
	err = decodeMessage("vote", b, func(b []byte) error { return consumeVote(b, &v) }, func() []byte { return v.Append(nil) })
	return v, err
}

// decodeMessage decodes the fields of b with decode, and then requires that reencode produces the same bytes.
func decodeMessage(name string, b []byte, decode func([]byte) error, reencode func() []byte) error {
	if len(b) == 0 || b[0] != formatV1 {
		return fmt.Errorf("membership: %s: %w: not of a format that this version knows", name, ErrMalformed)
	}
	if err := decode(b[1:]); err != nil {
		return fmt.Errorf("membership: %s: %w: %w", name, ErrMalformed, err)
	}
	if !bytes.Equal(reencode(), b) {
		return fmt.Errorf("membership: %s: %w: not in its canonical form", name, ErrMalformed)
	}

	return nil
}
