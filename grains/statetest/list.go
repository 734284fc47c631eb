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

// These cases of Run test a state.Lister. They are skipped for a provider that is none.

func lister(t *testing.T, p state.Provider) state.Lister {
	l, ok := p.(state.Lister)
	if !ok {
		t.Skip("the provider is no state.Lister: silos cannot finish a migration of its values, nor a move from it")
	}
	return l
}

func listed(t *testing.T, l state.Lister, kind string) map[state.Entry]bool {
	all := map[state.Entry]bool{}
	for e, err := range l.List(t.Context(), kind) {
		require.NoError(t, err)
		all[e] = true
	}

	return all
}

func testList(t *testing.T, p state.Provider) {
	l := lister(t, p)
	require.Empty(t, listed(t, l, "test.Grain"))
	fields := []state.Field{name, {Number: 1<<32 - 1, Name: "segment"}}
	want := map[state.Entry]bool{}
	for _, kind := range []string{"test.Grai", "test.Grain", "test.Grain2"} {
		for i, key := range keys {
			by := state.Owner{Grain: wire.NewID(kind, key), Slot: i, Token: 1}
			load(t, p, by, fields...)

			for _, f := range fields {
				save(t, p, by, f, "", "")
				if kind == "test.Grain" {
					want[state.Entry{Grain: by.Grain, Field: f.Number}] = true
				}
			}
		}
	}

	require.Equal(t, want, listed(t, l, "test.Grain"))
	for range l.List(t.Context(), "test.Grain") {
		break // it panics if the list goes on
	}
}

// testListBeside lists while writers load and save. It waits until each grain has been saved once, so every list must have
// them all.
func testListBeside(t *testing.T, p state.Provider) {
	const grains, writers, lists = 200, 4, 5
	l := lister(t, p)
	ctx, stop := context.WithCancel(t.Context())
	var running, saved sync.WaitGroup
	defer running.Wait()
	defer stop()

	saved.Add(writers)
	for w := range writers {
		running.Go(func() {
			once := sync.OnceFunc(saved.Done)
			defer once()

			for i := w; ctx.Err() == nil; i += writers {
				if i >= grains {
					once()
				}

				by := owner(fmt.Sprint(i%grains), 1)
				all, err := p.Load(context.Background(), by, []state.Field{name})
				if err == nil {
					_, err = p.Save(context.Background(), by, name, state.Record{Version: all[0].Version, Value: []byte("Ada")})
				}

				if err != nil {
					t.Errorf("beside a list: %v", err)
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
