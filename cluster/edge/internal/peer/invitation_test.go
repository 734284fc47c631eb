//go:build !js

package peer

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "Invitation", func(i Invitation) []byte { return i.Append(nil) }, DecodeInvitation)
	decodetest.Golden(t, "Greeting", func(g Greeting) []byte { return g.Append(nil) }, DecodeGreeting)
}

var invitation = Invitation{ID: 7, User: "user", Password: "password", Fingerprint: make([]byte, 32), Addresses: []string{"127.0.0.1 9"}}

func TestInvitationsAsPeoplePasteThem(t *testing.T) {
	t.Parallel()

	text := invitation.Text()
	require.Equal(t, "MEET0100480907000000000000001A0475736572220870617373776F72642A20"+strings.Repeat("00",
		32)+"320B3132372E302E302E31203938E6A570", text, "other releases must read it")

	broken := func(by string) string { return regexp.MustCompile(".{31}").ReplaceAllString(text, "${0}"+by) }
	for name, pasted := range map[string]string{
		"in a message":      "[09:41] Alice: let's meet 08:00 at the café: “" + text + "” be fast, 1 min",
		"quoted in a mail":  "> " + broken("\r\n> "),
		"hyphenated":        broken("-\n"),
		"invisible marks":   "\ufeff" + broken("\u200b\u00ad\u00a0"),
		"in lower case":     strings.ToLower(text),
		"in a link":         "<https://shop.example/meet#" + text + ">",
		"after a half copy": text[:40] + text,
	} {
		found, err := FindInvitations(pasted)
		require.NoError(t, err, name)
		require.Equal(t, []Invitation{invitation}, found, name)
	}

	refused := func(pasted, wantMessage string) {
		_, err := FindInvitations(pasted)
		require.ErrorIs(t, err, ErrInvitation)
		require.ErrorContains(t, err, wantMessage)
	}

	refused("", "has none")
	refused("meet me", "has none")
	refused(text+strings.Repeat(" ", maxPasted), "too long")

	for i := len(textPrefix) + 1; i < len(text); i++ {
		refused(text[:i], "cut short")
		refused(text[:i]+string(text[i]^1)+text[i+1:], "changed")
	}

	twoLines := invitation
	twoLines.User += "\r\na=fingerprint:sha-256 00"
	refused(twoLines.Text(), "changed")
}

func TestManyInterfacesLeaveRoomForARelay(t *testing.T) {
	t.Parallel()

	candidates := slices.Repeat([]string{"candidate:1 1 UDP 1 a.local 9 typ host", "candidate:1 1 tcp 1 b.local 9 typ host"}, 20)
	i, err := Condense(invitation.Description(), append(candidates, "candidate:1 1 udp 1 ::1 9 typ relay raddr :: rport 0"))
	require.NoError(t, err)
	require.Equal(t, append(slices.Repeat([]string{"a.local 9"}, 6), "::1 9"), i.Addresses)

	_, err = Condense(invitation.Description(), nil)
	require.ErrorIs(t, err, ErrUnreachable)
}
