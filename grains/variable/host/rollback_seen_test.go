package host

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestSeenTellsWhichSideHasGoneBack(t *testing.T) {
	t.Parallel()

	store := uint64(nodeOf("a"))
	with := func(w LastWrite) Seen {
		w.Store = store
		return Seen{Writes: []LastWrite{w}}
	}

	other := with(LastWrite{Run: 2, Position: 7, RunBefore: 1, PositionBefore: 3})
	for name, c := range map[string]struct {
		own            Seen
		lacks, repeats bool
	}{
		"the same":                           {own: other},
		"further in that run":                {own: with(LastWrite{Run: 2, Position: 9})},
		"a later run":                        {own: with(LastWrite{Run: 4, Position: 1, RunBefore: 2, PositionBefore: 7})},
		"two runs later":                     {own: with(LastWrite{Run: 4, Position: 1, RunBefore: 3, PositionBefore: 1})},
		"a copy":                             {own: with(LastWrite{Run: 2, Position: 6}), lacks: true},
		"a copy from before any write":       {lacks: true},
		"a copy that has written":            {own: with(LastWrite{Run: 4, Position: 9, RunBefore: 2, PositionBefore: 6}), repeats: true},
		"one from before that run, likewise": {own: with(LastWrite{Run: 4, Position: 9, RunBefore: 1, PositionBefore: 3}), repeats: true},
	} {
		require.Equal(t, []bool{c.lacks, c.repeats, c.repeats}, []bool{c.own.Lacks("a", other), c.own.Repeats("a", other), other.Outdated(c.own)}, name)
		require.False(t, c.own.Outdated(other), name)
	}
}

func onTrial(t *testing.T) (_ *Host, other view.SiloID, fatal chan error) {
	w := newWorld(t, 2, 1)
	fatal = make(chan error, 1)
	config := w.config(0)
	config.Incarnation = 1
	config.OnTrial = true
	config.Fatal = func(err error) { fatal <- err }
	config.Misfit = func(_ view.SiloID, older bool) error { return fmt.Errorf("older: %v", older) }
	h, err := Open(t.Context(), config)
	require.NoError(t, err)

	w.nodes[0].host = h
	return h, w.nodes[1].id, fatal
}

// The silos did not reach each other when they started.
func TestAMessageProvesThatDirectoriesDoNotFit(t *testing.T) {
	t.Parallel()

	own := uint64(nodeOf("store-0"))
	others := uint64(nodeOf("store-1"))
	for want, writes := range map[string][]LastWrite{
		"older: true":  {{Store: own, Run: 1, Position: 1}},
		"older: false": {{Store: others, Run: 1, Position: 5}, {Store: others, Run: 2, Position: 1, RunBefore: 1, PositionBefore: 4}},
	} {
		h, other, fatal := onTrial(t)
		h.Trust()

		for _, w := range writes {
			h.ServeNotify(other, 1, wire.AppendElement(nil, seenField, Seen{Writes: []LastWrite{w}}, func(b []byte, s Seen) []byte { return s.Append(b) }))
		}

		select {
		case err := <-fatal:
			require.ErrorContains(t, err, want)
		case <-time.After(10 * time.Second):
			t.Fatal("the host goes on")
		}
	}
}

func TestAHostOnTrialOnlySaysWhatItHasLost(t *testing.T) {
	t.Parallel()

	h, other, _ := onTrial(t)
	ask := func(r request) []byte {
		b, err := h.ServeRequest(t.Context(), other, r.append(nil))
		require.NoError(t, err)
		return b
	}
	require.Equal(t, Refused(errUnverified), ask(request{op: opRead, kind: "test.Bag"}))

	ahead := h.Progress()
	ahead.Run, ahead.Position = ahead.Run-1, ahead.Position+10
	require.Equal(t, reply{more: true}.append(nil), ask(request{op: opLost, guarantees: guarantees{stamps: []wire.Stamp{ahead.stamp()}}}))
}

// A store that has used its lost dots again may have the same hashes as the others, so that no delta ever travels.
func TestAComparisonProvesThatADirectoryIsACopy(t *testing.T) {
	t.Parallel()
	h, other, fatal := onTrial(t)
	h.Trust()

	witness := &dependencies{cfg: &Config{Self: other}}
	for _, store := range []view.SiloID{"store-0", "store-1", "store-2"} {
		witness.now.Writes = append(witness.now.Writes, LastWrite{Store: uint64(nodeOf(store)), Run: 1, Position: 1})
	}
	comparison := request{op: opHashes, kind: "test.Bag"}.append(nil)
	short := witness.withSeenFor(opHashes, comparison, "store-0")
	require.Less(t, len(short), len(witness.withSeenFor(opSendDelta, comparison, "store-0")))

	answer, err := h.ServeRequest(t.Context(), other, short)
	require.NoError(t, err)
	require.Equal(t, Refused(errFailed), answer)
	require.ErrorContains(t, <-fatal, "older: true")
}
