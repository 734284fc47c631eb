package protocol

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	stamps  = []wire.Stamp{{Silo: 1, Run: 2, Number: 3, View: 4, Hash: 5}}
	request = &Request{
		Op: Read, To: wire.NewID("k", "x"), Body: []byte{1}, Block: 2, ID: wire.BlockID{Client: 3, Seq: 4}, Answered: 5, Retry: true,
		Method: wire.MethodInfo{
			Number: 6,
			Name:   "M",
			Traits: wire.Traits{ReadOnly: true, Idempotent: true, OneWay: true},
			Of:     &wire.Interface{Fingerprint: 7, Lineage: 8},
		},
		Level: wire.All, Session: true, Tail: true, Stamps: stamps, Trail: 9, Number: 10, Once: "o", Silo: "s", Only: "y", Observer: 11, Key: "z",
	}
	reply = &Reply{
		Status: State, Error: &crdt.NoRights{Actor: 1, Have: 2, Want: 3}, Body: []byte{1}, Number: 2, Trail: 3, Novelties: [][]byte{{4}, {}},
		Stamps: stamps, Texts: []string{"", "a"}, Silo: "s", Observer: wire.ObserverRef{Node: "n", Run: 5, Number: 6},
	}
)

func TestAllFieldsTravel(t *testing.T) {
	t.Parallel()
	gotRequest, err := DecodeRequest(request.Append(nil))
	require.NoError(t, err)
	require.Equal(t, request, gotRequest)
	gotReply, err := DecodeReply(reply.Append(nil))
	require.NoError(t, err)
	require.Equal(t, reply, gotReply)

	everywhere := &Reply{Error: &wire.NotEverywhere{Variable: "v", Silos: []string{"a", "b"}}}
	gotReply, err = DecodeReply(everywhere.Append(nil))
	require.NoError(t, err)
	require.Equal(t, everywhere, gotReply)
}

func FuzzMessages(f *testing.F) {
	f.Add(request.Append(nil))
	f.Add(reply.Append(nil))

	f.Fuzz(func(t *testing.T, b []byte) {
		if _, err := DecodeRequest(b); err != nil {
			require.ErrorIs(t, err, wire.ErrNotExecuted)
		}
		if _, err := DecodeReply(b); err != nil {
			require.ErrorIs(t, err, wire.ErrUnknown)
		}
	})
}
