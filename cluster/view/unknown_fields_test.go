package view

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// grown returns a message as a later build may write it: with another field in it, and in each message inside.
func grown(b []byte, s schema) []byte {
	var out []byte
	if _, is := s[hasFormatByte]; is {
		out = append(out, b[0])
		b = b[1:]
	}

	for len(b) > 0 {
		number, typ, tag := protowire.ConsumeTag(b)
		size := protowire.ConsumeFieldValue(number, typ, b[tag:])
		if inner := s[number]; inner != nil {
			body, _ := protowire.ConsumeBytes(b[tag:])
			out = protowire.AppendBytes(append(out, b[:tag]...), grown(body, inner))
		} else {
			out = append(out, b[:tag+size]...)
		}

		b = b[tag+size:]
	}

	if _, all := s[rejectUnknown]; all {
		return out
	}

	return appendMessage(wire.AppendUint(out, 100, uint(7)), 101, []byte("of a later build"))
}

func TestFieldsOfLaterBuildsArePassedOver(t *testing.T) {
	t.Parallel()
	l := newLog(t)
	a := l.join(0, 1, "x")
	l.join(1, 1, "x", "y")
	l.put(Renew{[]Renewal{{a, 7}}})

	entry := EncodeCommands(Join{Member{Run: Run{"c", 1}, Labels: []Pair{{"zone", "x"}}}},
		Renew{[]Renewal{{a, 8}}}, Release{Run: a, Pool: 1, Held: []Held{{0, 1}}}, Promote{"a"})
	want, err := DecodeCommands(entry)
	require.NoError(t, err)
	got, err := DecodeCommands(grown(entry, commandsSchema))
	require.NoError(t, err)
	require.Equal(t, want, got)

	table, err := DecodeTable(grown(l.Table().Append(nil), tableSchema))
	require.NoError(t, err)
	require.Equal(t, l.Table(), table)

	g := NewRegistry()
	require.NoError(t, g.Restore(bytes.NewReader(grown(l.Snapshot(), snapshotSchema))))
	require.Equal(t, l.Snapshot(), g.Snapshot())

	p := Probe{Nack, 7, a, Run{"b", 1}, Run{"c", 3}}
	probe, err := DecodeProbe(grown(p.Append(nil), probeSchema))
	require.NoError(t, err)
	require.Equal(t, p, probe)
	v := Vote{a, Run{"b", 1}, true}
	vote, err := DecodeVote(grown(v.Append(nil), voteSchema))
	require.NoError(t, err)
	require.Equal(t, v, vote)
}

// A command that is passed over would leave this replica with another table than the others.
func TestCommandsOfLaterBuildsAreRefused(t *testing.T) {
	t.Parallel()

	_, err := DecodeCommands(appendMessage(EncodeCommands(Promote{"a"}), 100, nil))
	require.ErrorIs(t, err, ErrMalformed)
	twice := append(EncodeCommands(Ready{Run{"a", 1}}), EncodeCommands(Ready{Run{"a", 1}})[0])
	_, err = DecodeCommands(twice)
	require.ErrorIs(t, err, ErrMalformed)
}
