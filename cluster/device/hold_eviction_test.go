package device

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	vars "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func numberedID(key int) wire.ID { return wire.NewID("n", fmt.Sprint(key)) }

// opened returns a machine of counters. The one with the key 2 is in use.
func opened(disk map[string][]byte) *Machine {
	m := New(Config{
		Kinds: map[string]wire.Kind{"n": vars.CounterKindBy(vars.By[string](vars.Counter("n")))},
		Now:   func() int64 { return 1 }, Random: rand.Uint64, Keep: time.Hour, MaxPending: 1 << 20,
		InUse: func(id wire.ID) bool { return id == numberedID(2) },
	})

	for _, key := range slices.Sorted(maps.Keys(disk)) {
		ok(m.Load(key, disk[key]))
	}

	m.Start()
	return m
}

func TestWhatWasOnlyReadIsReleasedLeastUsedFirst(t *testing.T) {
	t.Parallel()

	disk := map[string][]byte{}
	m := opened(disk)
	for key := range MaxHeld {
		ok(m.Borrow(numberedID(key)))
	}

	ok(m.Hold(numberedID(0)))
	write(disk, m.Take().Records, []Record{must(m.Make(numberedID(1), crdt.CounterOp{N: 1}.Append(nil)))})
	m = opened(disk)
	require.True(t, m.Use(numberedID(3)))

	write(disk, m.Take().Records)

	m = opened(disk)
	require.NoError(t, m.Borrow(numberedID(MaxHeld)))

	for key := range MaxHeld + 1 {
		require.Equal(t, key < 4 || key >= 4+maxEvictions, m.Asked(numberedID(key)), key)
	}

	write(disk, m.Take().Records)
	require.NotContains(t, disk, metadataKey(numberedID(4)))
}

// Earlier releases have not stored whether a variable was held or read.
func TestCopiesOfAnEarlierReleaseGoOnlyIfAReadWouldFail(t *testing.T) {
	t.Parallel()

	disk := map[string][]byte{}
	for key := range MaxHeld {
		disk[metadataKey(numberedID(key))] = []byte{}
	}

	m := opened(disk)
	require.False(t, m.Shed(), "not to free disk space")

	for key := range 4 * maxEvictions {
		require.NoError(t, m.Borrow(numberedID(MaxHeld+key)))
	}

	require.Len(t, m.holds.unused(unknownReason), MaxHeld-1-maxEvictions)
}

func TestAVariableIsNotReleasedForItsOwnChange(t *testing.T) {
	t.Parallel()
	m := opened(nil)
	ok(m.Borrow(numberedID(0)))
	must(m.Make(numberedID(0), crdt.CounterOp{N: 1}.Append(nil)))
	require.False(t, m.Shed())
}

func TestARangeIsAskedForAgainWhenThereIsRoom(t *testing.T) {
	t.Parallel()

	m := opened(nil)
	board := wire.NewID("n", "b/")

	for key := range MaxHeld {
		ok(m.Hold(numberedID(key)))
	}

	ok(m.Connect(Welcome{Cluster: "c", Principal: "ada", Now: 1, MaxMessage: 1 << 20}))
	m.silo.capabilities = CanFollow
	ok(m.HoldPrefix(board, false))

	serve := func() (asked int, err error) {
		for range retryTicks {
			m.Tick()
		}

		for _, s := range m.Take().Sends {
			for _, f := range s.Message.Follows {
				asked++
				m.ranges.handleListed(&Listed{Prefix: board, Number: f.Number, Keys: []string{"b/1"}, Ends: true}, true, m.holds.holdForRead)
			}
		}

		_, _, err = m.Keys(board, false)
		return asked, err
	}

	for _, want := range []int{1, 0} {
		asked, err := serve()
		require.ErrorIs(t, err, wire.ErrTooLarge)
		require.Equal(t, want, asked)
	}

	m.Release(numberedID(0))
	require.Equal(t, 1, must(serve()))
	require.True(t, m.Asked(wire.NewID("n", "b/1")))
}
