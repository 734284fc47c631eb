package gateway

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type spentBudget struct{}

func (spentBudget) Take(int) error { return wire.ErrOverloaded }
func (spentBudget) Give(int)       {}

func TestOnlySoManyLightCallsPassTheBudget(t *testing.T) {
	t.Parallel()

	type page [1 << 10]byte // Each byte of a body decodes to one.
	method := &wire.Method[[]page, struct{}]{Number: 1, Args: wire.Codec[[]page]{
		Decode: func(b []byte) ([]page, error) { return meter.Grow(b, []page(nil), len(b)), nil },
	}}
	kind := wire.NewKind("book", wire.KindOptions{}, func(g *wire.Grain) *wire.Grain { return g }, method)
	unused, _ := session.Pipe()
	node := &Guest{Session: session.New(unused, session.Config{Budget: spentBudget{}}), apiSession: &Visitor{host: &Host{}}}
	defer node.Session.Close(nil)

	weigh := func(pages int, want error) *decodedMemory {
		w := &decodedMemory{node: node, body: pages}
		require.ErrorIs(t, w.checkCallSize(kind, &protocol.Request{Method: method.Info(), Body: make([]byte, pages)}, 1<<20), want)
		return w
	}

	const small, heavy = 32, 512
	weigh(heavy, wire.ErrOverloaded).release()
	var last *decodedMemory
	for range maxSmallCalls {
		last = weigh(small, nil)
	}

	weigh(small, wire.ErrOverloaded).release()
	last.release()
	weigh(small, nil)
	weigh(small, wire.ErrOverloaded)
}
