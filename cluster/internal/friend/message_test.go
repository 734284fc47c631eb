package friend

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/grant/signing"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The simulator of package device tests the verifier and the notary.

var change = commit.Change{Opening: commit.Opening{Name: crdt.FirstOpening + 1, Born: 1}, Variable: wire.NewID("k", "v"), Number: 1, Op: []byte("op")}

func TestGoldenBytes(t *testing.T) {
	t.Parallel()

	// Made-up changes and receipts are invalid, and package commit has their samples.
	decodetest.Golden(t, "Unit", func(p Unit) []byte {
		p.Changes = []commit.Change{change}
		return p.Append(nil)
	}, consumeUnit)

	decodetest.Golden(t, "Statement", func(s Statement) []byte {
		s.Receipts = []Receipt{{crdt.FirstOverlay, commit.Receipt{Count: 3}}}
		return s.Append(nil)
	}, DecodeStatement)

	decodetest.Golden(t, "Message", func(m Message) []byte { return m.Append(nil) }, DecodeMessage)
	decodetest.Golden(t, "Request", func(r Request) []byte { return r.Append(nil) }, DecodeRequest)
	decodetest.Golden(t, "Answer", func(a Answer) []byte { return a.Append(nil) }, DecodeAnswer)
	decodetest.Golden(t, "Identity", func(i Identity) []byte { return i.Append(nil) }, DecodeIdentity)
	decodetest.Golden(t, "Carried", func(c Carried) []byte { return c.Append(nil) }, DecodeCarried)
}

// Stored changes and revocation lists have these names, so they never change.
func TestNamesStay(t *testing.T) {
	t.Parallel()

	s := signing.Scheme{}
	owner := OwnerOf(s, "alice")
	require.Equal(t, commit.OwnerOf("alice"), owner)
	require.Equal(t, commit.TagOf(change.Variable), TagOf(s, change.Variable))
	require.Equal(t, "dcebe451747903d86e81a0c6769287a2", fmt.Sprintf("%x", TagOf(s, change.Variable)), "SHA-256")
	require.NotEqual(t, TagOf(s, wire.NewID("ab", "c")), TagOf(s, wire.NewID("a", "bc")))
	require.Equal(t, []uint64{0x3b5b263f427db72d, 0x8f61e81a825f8071},
		[]uint64{uint64(Alias(s, owner, change.Opening.Name)), uint64(grant.OfPrincipal(s, "alice"))})
}

func TestAUnitHasOneChangeOrOneWholeGroup(t *testing.T) {
	t.Parallel()

	open := func(changes ...commit.Change) error {
		p := Unit{Changes: changes, Bases: make([]grant.Point, len(changes))}
		_, err := Open(append(p.Append(nil), make([]byte, grant.SignatureSize)...))
		return err
	}

	first := change
	second := change
	refused := change
	large := change
	first.Group = commit.Group{ID: 1, Size: 2}
	second.Group = commit.Group{ID: 1, Index: 1, Size: 2}
	refused.Refusal = commit.CauseDenied
	large.Op = make([]byte, MaxUnit)
	require.NoError(t, open(change))
	require.NoError(t, open(first, second))

	for i, changes := range [][]commit.Change{
		nil, {change, change}, {first}, {second, first}, {refused}, {large}, slices.Repeat([]commit.Change{first}, MaxBatch+1),
	} {
		require.Error(t, open(changes...), i)
	}
}

// The constants are what the longest lists take, while they grow.
func FuzzMessagesOfStrangers(f *testing.F) {
	id := change.Variable
	one := []byte{1}
	request := Request{Key: one, Scopes: []grant.Scope{{Variable: id}}, Wants: []Want{{id, one}}, Units: [][]byte{one}}

	unit := Unit{
		Grants:   [][]byte{one},
		Changes:  []commit.Change{change},
		Bases:    []grant.Point{{Era: 1}},
		Needs:    []Need{{commit.Tag{1}, 1, 1, 1, 1}},
		Past:     one,
		Locators: [][]byte{one},
	}

	message := Message{
		Hello: &Hello{one, [][]byte{one}, one}, Inventory: &Inventory{[]Have{{Variable: id, Number: 1}}},
		Stated: []Stated{{one, one}}, Units: [][]byte{one},
	}

	open := func(b []byte) { _, _ = Open(slices.Concat(b, make([]byte, grant.SignatureSize))) }
	decodetest.Fuzz(f, []decodetest.Decoder{
		{Name: "DecodeRequest", Decode: func(b []byte) { _, _ = DecodeRequest(b) }, Seeds: [][]byte{request.Append(nil)}, Constant: 128 << 10},
		{Name: "DecodeMessage", Decode: func(b []byte) { _, _ = DecodeMessage(b) }, Seeds: [][]byte{message.Append(nil)}, Constant: 12 << 20},
		{Name: "Open", Decode: open, Seeds: [][]byte{unit.Append(nil)}, Constant: 1 << 20},
	})
}
