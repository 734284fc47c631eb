package host

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func warningsOf(h *Host) []wire.Trouble {
	var f wire.Findings
	h.Examine(&f)
	return f.Troubles
}

// An operator that hangs holds the lock of its instance. Simulated time would stand still while a tick waits for that.
func TestAnOperatorThatHangsIsATrouble(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 0, 1)
	w.times.run = 200 * time.Millisecond
	w.view = []view.Member{{Run: view.Run{ID: "a", Incarnation: 1}, State: view.Active, Addr: "a"}}
	w.setView()
	n := w.add(w.view[0])
	_, err := dataflow.On(n.place(), likes).Len(t.Context())
	require.NoError(t, err)

	s := n.host.findRunning(&message{Node: "likes"})
	hangs := func() bool {
		for _, found := range warningsOf(n.host) {
			if found.Name == "likes" && strings.Contains(found.What, "has not returned") {
				return true
			}
		}

		return false
	}

	func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		require.Eventually(t, hangs, 30*time.Second, 10*time.Millisecond)
	}()

	require.Eventually(t, func() bool { return !hangs() }, 30*time.Second, 10*time.Millisecond)
}

func TestRowsThatCannotBeReadAreATrouble(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		index := &wire.Index{Row: func(_ string, state []byte) ([]byte, error) {
			if string(state) == "bad" {
				return nil, errors.New("it does not decode")
			}
			return state, nil
		}}

		s := &operatorInstance{host: newWorld(t, 1, 1).at(0).host, source: &indexFeed{index: index, rows: map[string]string{}}}
		after := func(key string, state []byte) []wire.Trouble {
			s.join(key, state)
			var f wire.Findings
			s.unreadable.report(&f, "index")
			return f.Troubles
		}
		require.Empty(t, after("ann", []byte("good")))
		require.Equal(t, 1, after("ann", []byte("bad"))[0].Count)
		require.Equal(t, 2, after("bob", []byte("bad"))[0].Count)
		require.Equal(t, "bob: it does not decode", after("ann", []byte("good"))[0].Cause)
		require.Empty(t, after("bob", nil))
	})
}
