package mirror_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/mirror"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The history has snapshots of several records, changes, and a release.
func TestRestartFromWritesThatAreCutAnywhere(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		large := func(i int) []string { return []string{strings.Repeat(fmt.Sprintf("%05d", i), 20_000)} }
		w.change(slices.Concat(large(0), large(1), large(2)), nil)
		d := w.device(1, nil).connect(0)
		var states [][]string
		for i := range 8 {
			state, err := d.read()
			require.NoError(w, err)
			states = append(states, state)
			w.change(large(i+3), large(i))
		}

		final, _ := d.read()
		states = append(states, final)
		d.copies.Release("wines")

		writes := d.saved()
		reached := 0
		for cut := range len(writes) + 1 {
			again := w.device(1, writes[:cut])
			if got, err := again.read(); err != nil {
				require.ErrorIs(w, err, errNotHeld)
				require.Contains(w, []int{0, len(states) - 1}, reached, "cut at %d: a copy is lost", cut)
			} else {
				at := slices.IndexFunc(states, func(s []string) bool { return slices.Equal(s, got) })
				require.GreaterOrEqual(w, at, reached, "cut at %d", cut)
				reached = at
			}

			// What it writes from there on is sound, and leaves nothing behind.
			again.connect(0).shows(final...)
			w.device(1, again.saved()).shows(final...)
			again.copies.Release("wines")
			require.Empty(w, records(again.saved()), "cut at %d", cut)

			again.disconnect()
		}

		require.Equal(w, len(states)-1, reached)
	})
}

func TestStoringCostsWhatChanges(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change(wines(0, 1000), nil)
		d := w.device(1, nil).connect(0)
		d.shows(wines(0, 1000)...)

		for i := 0; i < 2000; i += 20 {
			w.change(wines(1000+i, 1020+i), wines(i, i+20))
		}

		written, kept := 0, 0
		for _, w := range d.saved() {
			written += len(w.value)
		}

		for _, value := range records(d.saved()) {
			kept += len(value)
		}

		const item = 30
		require.Less(w, written, (1000+2*4000)*item)
		require.Less(w, kept, 2*1000*item+1000)

		w.device(1, d.saved()).shows(wines(2000, 3000)...)
	})
}

func TestDamagedOrForeignCopyIsDropped(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		d := w.device(1, nil).connect(0)
		d.shows()
		w.change([]string{"a"}, nil)
		w.change([]string{"b"}, nil)
		stored := records(d.saved())
		keys := slices.Sorted(maps.Keys(stored))
		require.Len(w, keys, 4)

		for i, key := range keys {
			damaged := slices.Clone(stored[key])
			damaged[len(damaged)-11] ^= 1 // in a change, the last byte of the element
			again := w.device(1, append(d.saved(), write{key, damaged}))
			again.fails(errNotHeld)
			again.connect(0).shows("a", "b")

			if i < len(keys)-1 {
				w.device(1, append(d.saved(), write{key, nil})).fails(errNotHeld)
			}
		}

		other := w.device(2, append(d.saved(), write{"wgone/", []byte{1}}, write{"wwines/x", []byte{1}}))
		other.fails(errNotHeld)
		require.Equal(w, keys[:1], slices.Collect(maps.Keys(records(other.saved()))))

		other.connect(0).fails(wire.ErrIncompatible)
		require.Error(w, other.copies.Load(keys[0], stored[keys[0]]), "it is in use")
	})
}

func FuzzLoad(f *testing.F) {
	f.Add("wwines/0000000000000000", []byte("\x01\x01"+strings.Repeat("\x00", 24)), true)
	f.Add("w/", []byte{}, false)
	all := kinds(0)
	delete(all, "shelves") // the fingerprint is 0 then

	f.Fuzz(func(t *testing.T, key string, value []byte, seal bool) {
		if seal {
			value = wire.Append64(value, xxh3.HashSeed(value, xxh3.HashString(key)))
		}

		c := mirror.New(mirror.Config{Kinds: all, Save: func(string, []byte) {}})
		require.NoError(t, c.Load("wwines/", nil))
		require.Equal(t, strings.HasPrefix(key, "w"), c.Load(key, value) == nil)

		c.Release("wines")
		c.Close()
	})
}

func TestChangeIsNotStoredBehindHalfASnapshot(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.change(wines(0, 100), nil)
		d := w.device(1, nil).connect(0)
		d.shows(wines(0, 100)...)
		d.disconnect()
		cut := len(d.saved()) + 1
		more := []string{strings.Repeat("x", 200_000), strings.Repeat("y", 200_000)}
		w.change(more, wines(0, 100))
		d.connect(0).shows(more...)

		w.change(wines(0, 101), more)
		again := w.device(1, d.saved()[:cut])
		again.shows(wines(0, 100)...)
		again.connect(0)
		w.device(1, again.saved()).shows(wines(0, 101)...)
	})
}
