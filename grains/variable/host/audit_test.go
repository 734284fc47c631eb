package host

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// note is a struct, so sets of notes are audited.
type note struct{ text string }

var notesID = wire.NewID("test.Notes", "")

func notesWorld(t *testing.T, n int) *world {
	w := newWorld(t, n, 1)
	w.kinds = map[string]wire.Kind{notesID.Kind(): declare.SetKind(declare.Set[note](notesID.Kind()), wire.Codec[note]{
		Append: func(b []byte, n note) []byte { return append(b, n.text...) },
		Decode: func(b []byte) (note, error) { return note{string(b)}, nil },
	})}

	return w
}

// plant gives a host a note under a dot, behind the back of its state machine.
func plant(t *testing.T, h *Host, actor crdt.Actor, note string) {
	delta := crdt.NewSet[string]().Add(&crdt.Minter{Actor: actor}, note).Append(nil, text)
	_, err := h.table.getOrCreate(notesID, h.cfg.Kinds[notesID.Kind()].Variable().Lattice).Join(delta)
	require.NoError(t, err)
}

func (w *world) served(op uint64) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.asked[op]
}

// Silos of an earlier release have dropped a field, and have all stopped. The one that has it starts last.
func TestAnAuditFollowsAStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := notesWorld(t, 3)
		for i := range 2 {
			plant(t, w.start(i), 7, "tax")
		}

		time.Sleep(5 * time.Second)
		plant(t, w.start(2), 7, "tax, due on the 31st")
		full := contents(w.host(2), notesID)
		require.NotEqual(t, full, contents(w.host(0), notesID))

		time.Sleep(5 * time.Second)
		for i := range 3 {
			require.Equal(t, full, contents(w.host(i), notesID))
		}

		audits := w.served(opAudit)
		time.Sleep(time.Minute)
		require.Equal(t, audits, w.served(opAudit), "audits go on without a reason")
	})
}

func TestAnAuditTellsWritesUnderWayFromLostFields(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := notesWorld(t, 2)
		hosts := w.startAll()
		time.Sleep(5 * time.Second)
		plant(t, hosts[0], 1, "tax")
		plant(t, hosts[1], 2, "rent")
		require.NoError(t, hosts[0].auditor.audit(t.Context(), w.nodes[1].id, notesID.Kind()))
		require.Equal(t, 1, w.served(opAuditOne))
		require.Zero(t, w.served(opRepair), "whole states were sent")

		plant(t, hosts[0], 3, "gas")
		plant(t, hosts[1], 3, "gas, due on the 1st")
		plant(t, hosts[1], 4, "water")
		require.NoError(t, hosts[0].auditor.audit(t.Context(), w.nodes[1].id, notesID.Kind()))
		require.Equal(t, 1, w.served(opRepair))
		require.Equal(t, contents(hosts[1], notesID), contents(hosts[0], notesID))
	})
}
