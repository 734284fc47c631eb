package statetest

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// These cases of Run test a state.Lister. They are skipped for a provider that is not a Lister.

func requireLister(t *testing.T, p state.Provider) state.Lister {
	l, ok := p.(state.Lister)
	if !ok {
		t.Skip("the provider is not a state.Lister: silos cannot finish a migration of its values, nor a move from it")
	}
	return l
}

func listed(t *testing.T, l state.Lister, kind string) map[state.Entry]bool {
	entries := map[state.Entry]bool{}
	for e, err := range l.List(t.Context(), kind) {
		require.NoError(t, err)
		entries[e] = true
	}

	return entries
}

func testList(t *testing.T, p state.Provider) {
	l := requireLister(t, p)
	require.Empty(t, listed(t, l, "test.Grain"))
	fields := []state.Field{nameField, {Number: 1<<32 - 1, Name: "segment"}}
	want := map[state.Entry]bool{}
	for _, kind := range []string{"test.Grai", "test.Grain", "test.Grain2"} {
		for i, key := range trickyKeys {
			caller := state.Owner{Grain: wire.NewID(kind, key), Slot: i, Token: 1}
			load(t, p, caller, fields...)

			for _, f := range fields {
				save(t, p, caller, f, "", "")
				if kind == "test.Grain" {
					want[state.Entry{Grain: caller.Grain, Field: f.Number}] = true
				}
			}
		}
	}

	require.Equal(t, want, listed(t, l, "test.Grain"))
	for range l.List(t.Context(), "test.Grain") {
		break // the loop panics if List keeps yielding
	}
}

// testListConcurrently lists while writers load and save. It waits until each grain has been saved once, so every list must
// contain all grains.
func testListConcurrently(t *testing.T, p state.Provider) {
	const grains, writers, lists = 200, 4, 5
	l := requireLister(t, p)
	ctx, stop := context.WithCancel(t.Context())
	var running, saved sync.WaitGroup
	defer running.Wait()
	defer stop()

	saved.Add(writers)
	for w := range writers {
		running.Go(func() {
			markSaved := sync.OnceFunc(saved.Done)
			defer markSaved()

			for i := w; ctx.Err() == nil; i += writers {
				if i >= grains {
					markSaved()
				}

				caller := owner(fmt.Sprint(i%grains), 1)
				records, err := p.Load(context.Background(), caller, []state.Field{nameField})
				if err == nil {
					_, err = p.Save(context.Background(), caller, nameField, state.Record{Version: records[0].Version, Value: []byte("Ada")})
				}

				if err != nil {
					t.Errorf("concurrently with List: %v", err)
					return
				}
			}
		})
	}

	saved.Wait()
	for range lists {
		require.Equal(t, grains, len(listed(t, l, "test.Grain")), "fields in the list")
	}
}
