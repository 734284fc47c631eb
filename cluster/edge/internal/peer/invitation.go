package peer

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/zeebo/xxh3"
)

// This file defines the text that users transfer from one browser to another, to connect the two without a silo. A pairing
// (meeting_js.go) shrinks its browser's WebRTC session description with Condense, and shows Invitation.Text. The other side parses
// the pasted text with FindInvitations, and gives Invitation.Description to its browser. The reply goes back the same way.
//
// A ticket is the credential from a silo with which the devices of one principal authenticate each other, and has one secret seed
// per day.

// ErrInvitation means that a text cannot be accepted. The error's message explains why, and what to do.
var ErrInvitation = errors.New("the invitation cannot be used")

func invitationError(reason string) error { return fmt.Errorf("%w: %s", ErrInvitation, reason) }

// Invitation holds the fields of a WebRTC session description that vary. A full description would make a QR code too dense for a
// camera. An invitation does not identify its author: a [Greeting] does.
//
//pb:options append=Append decode=DecodeInvitation
type Invitation struct {
	// ID is random. A reply has the ID of its invitation.
	ID    uint64 `pb:"1,fixed"`
	Reply bool   `pb:"2"`
	// User and Password are the ICE credentials.
	User     string `pb:"3,max=256"`
	Password string `pb:"4,max=256"`
	// Fingerprint is the SHA-256 of the certificate for DTLS.
	Fingerprint []byte `pb:"5"`
	// Addresses are the UDP candidates, best first. Each is a host, a space and a port.
	Addresses []string `pb:"6,limit=maxAddresses"`
}

// Greeting is the first frame of each side after an invitation.
//
//pb:options append=Append decode=DecodeGreeting
type Greeting struct {
	Node []byte `pb:"1"`
	// Days is the proof that a device of the same principal checks: for each remaining day of the ticket, an HMAC of the
	// connection's binding (see bindingOf) under that day's seed.
	Days [][]byte `pb:"2,limit=32"`
	// Proof is the signature that a friend checks.
	Proof []byte `pb:"3"`
}

// The text of an invitation is textPrefix, followed by these fields in hexadecimal: textVersion, the size in two bytes, the
// message, and four bytes of a hash of the preceding fields. The text contains only digits and capital letters. QR codes encode
// those most compactly, and no messaging app mistakes them for markup.
const (
	textPrefix         = "MEET"
	textVersion        = 1
	headSize, hashSize = 3, 4

	maxAddresses = 10
	maxPasted    = 64 << 10
)

// Text returns the invitation in the form in which users pass it on.
func (i Invitation) Text() string {
	message := i.Append(nil)
	b := append(binary.BigEndian.AppendUint16([]byte{textVersion}, uint16(len(message))), message...)
	b = binary.BigEndian.AppendUint32(b, uint32(xxh3.Hash(b)))
	return textPrefix + strings.ToUpper(hex.EncodeToString(b))
}

// FindInvitations returns the invitations and replies in a pasted text. There may be several: an e-mail with a reply may quote
// the invitation. It skips words around them, and characters within them that are neither letters nor digits. Case does not
// matter. The error is an ErrInvitation.
func FindInvitations(pasted string) (invitations []Invitation, _ error) {
	if len(pasted) > maxPasted {
		return nil, invitationError("the text is too long. Copy only the part that begins with " + textPrefix)
	}

	plain := strings.Map(func(r rune) rune {
		if '0' <= r && r <= '9' || 'A' <= r && r <= 'Z' {
			return r
		}
		return -1
	}, strings.ToUpper(pasted))

	failure := invitationError("the text has none. Copy what the other device shows, from " + textPrefix + " on")
	for _, digits := range strings.Split(plain, textPrefix)[1:] {
		if !strings.HasPrefix(digits, "0") { // the word "meet" in ordinary text
			continue
		}

		if invitation, err := parseInvitation(digits); err == nil {
			invitations = append(invitations, invitation)
		} else {
			failure = err
		}
	}

	if len(invitations) == 0 {
		return nil, failure
	}

	return invitations, nil
}

func parseInvitation(digits string) (Invitation, error) {
	damaged := invitationError("the text is cut short or was changed. Copy all of it again")
	b, _ := hex.DecodeString(digits) // decodes as much as possible, because other words may follow
	if len(b) < headSize {
		return Invitation{}, damaged
	}

	end := headSize + int(binary.BigEndian.Uint16(b[1:]))
	if len(b) < end+hashSize || binary.BigEndian.Uint32(b[end:]) != uint32(xxh3.Hash(b[:end])) {
		return Invitation{}, damaged
	}
	if b[0] != textVersion {
		return Invitation{}, invitationError("a newer release has made it. Update this application")
	}

	i, err := DecodeInvitation(b[headSize:end])
	if err != nil || !i.wellFormed() {
		return Invitation{}, damaged
	}

	return i, nil
}

// wellFormed reports whether the fields are valid, and none of them can inject a line into the session description. A second
// fingerprint there would defeat the greeting's proof.
func (i Invitation) wellFormed() bool {
	unprintable := func(r rune) bool { return r < ' ' || r > '~' }
	return len(i.Fingerprint) == 32 && i.User != "" && i.Password != "" &&
		!strings.ContainsFunc(i.User+i.Password+strings.Join(i.Addresses, ""), unprintable)
}

// Condense creates an invitation from a browser's session description and candidates.
func Condense(description string, candidates []string) (i Invitation, _ error) {
	attribute := func(name string) string {
		_, rest, _ := strings.Cut(description, "\na="+name)
		value, _, _ := strings.Cut(rest, "\n")
		return strings.TrimSpace(value)
	}

	i.User = attribute("ice-ufrag:")
	i.Password = attribute("ice-pwd:")
	i.Fingerprint, _ = hex.DecodeString(strings.ReplaceAll(attribute("fingerprint:sha-256"), ":", "")) // wellFormed checks its size

	for _, candidate := range candidates {
		fields := strings.Fields(candidate) // foundation, component, transport, priority, host, port, "typ", type (RFC 8839, 5.1)
		if len(fields) < 8 || !strings.EqualFold(fields[2], "udp") {
			continue
		}

		limit := maxAddresses
		if fields[7] == "host" { // host candidates come first, and must leave space for STUN and TURN candidates
			limit -= 4
		}
		if len(i.Addresses) < limit {
			i.Addresses = append(i.Addresses, fields[4]+" "+fields[5])
		}
	}

	switch {
	case !i.wellFormed():
		return i, errors.New("this browser describes its connections in an unknown way: use another")
	case len(i.Addresses) == 0:
		return i, fmt.Errorf("%w: this device has no network. Join the Wi-Fi or the hotspot of the other", ErrUnreachable)
	}

	return i, nil
}

// Description returns the session description to give to the other browser.
func (i Invitation) Description() string {
	// The inviter begins the DTLS handshake, once it has the reply. If the invited side began, it would time out while the users
	// transfer the reply.
	setup := "active"
	if i.Reply {
		setup = "passive"
	}

	lines := []string{
		"v=0", "o=- 1 1 IN IP4 127.0.0.1", "s=-", "t=0 0", "a=group:BUNDLE 0",
		"m=application 9 UDP/DTLS/SCTP webrtc-datachannel", "c=IN IP4 0.0.0.0", "a=mid:0", "a=sctp-port:5000",
		"a=setup:" + setup, "a=ice-options:trickle", "a=ice-ufrag:" + i.User, "a=ice-pwd:" + i.Password,
		"a=fingerprint:sha-256 " + strings.ReplaceAll(fmt.Sprintf("% X", i.Fingerprint), " ", ":"),
	}

	// The text has only hosts and ports. So each candidate is declared as "host", with a priority that keeps their order.
	for n, address := range i.Addresses {
		lines = append(lines, fmt.Sprintf("a=candidate:%d 1 udp %d %s typ host", n, (maxAddresses-n)<<24, address))
	}

	return strings.Join(lines, "\r\n") + "\r\n"
}
