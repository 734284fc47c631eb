package core

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
)

// Whatever is appended is there, in order, in each later activation, and the state is what the events come to.
func TestJournals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: saved.Grains(), IdleAfter: time.Second})
		ctx := t.Context()
		r := rand.New(rand.NewPCG(1, 2))
		book := saved.GetBook(c, "cash")
		var want []saved.Entry
		var sum int64
		for round := range 60 {
			entries := make([]saved.Entry, r.IntN(12))
			for i := range entries {
				entries[i] = saved.Entry{Text: fmt.Sprint(len(want)), Cents: r.Int64N(100)}
				if r.IntN(20) == 0 {
					entries[i].Text += strings.Repeat("x", 20_000) // a segment is full by its bytes, too
				}

				want = append(want, entries[i])
				sum += entries[i].Cents
			}

			balance, err := book.Enter(ctx, entries)
			require.NoError(t, err)
			require.Equal(t, saved.Balance{Cents: sum, Entries: int64(len(want))}, balance)

			if round%7 == 0 {
				time.Sleep(5 * time.Second) // the grain leaves memory
			}

			if round == 30 {
				c.Kill(1)
				time.Sleep(10 * time.Second)
				c.Restart(1)
			}

			from := r.IntN(len(want) + 2)
			found, err := book.Since(ctx, uint64(from))
			require.NoError(t, err)
			if from >= len(want) {
				require.Empty(t, found)
			} else {
				require.Equal(t, want[from:], found)
			}
		}

		require.Greater(t, len(want), 200)
	})
}

// What is too large to be saved changes nothing.
func TestJournalsRefuseWhatIsTooLarge(t *testing.T) {
	t.Parallel()

	c := graintest.StartWith(t, graintest.Config{Silos: 1, Grains: saved.Grains(), MaxMessage: 200_000})
	ctx := t.Context()
	book := saved.GetBook(c, "cash")
	enter := func(bytes int) error {
		_, err := book.Enter(ctx, []saved.Entry{{Text: strings.Repeat("x", bytes/2), Cents: 1}, {Text: strings.Repeat("x", bytes/2), Cents: 1}})
		return err
	}
	require.NoError(t, enter(60_000))
	require.ErrorContains(t, enter(190_000), "the limit is 2") // with what is in the segment
	require.NoError(t, enter(100_000))

	balance, err := book.Balance(ctx)
	require.NoError(t, err)
	require.Equal(t, saved.Balance{Cents: 4, Entries: 4}, balance)
}

// doubtful is a provider that loses the answer to each save with the text "doubt".
type doubtful struct{ state.Memory }

func (d *doubtful) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	version, err := d.Memory.Save(ctx, by, f, r)
	if bytes.Contains(r.Value, []byte("doubt")) {
		return "", errors.New("the answer was lost")
	}
	return version, err
}

// What is appended after a failure is there in the next activation.
func TestAJournalGoesOnAfterAFailedAppend(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Grains: saved.Grains(), States: &doubtful{}, IdleAfter: time.Second})
		for name, text := range map[string]string{"in doubt": "doubt", "in doubt and full": strings.Repeat("doubt", 20_000), "fold": "panic"} {
			book := saved.GetBook(c, name)
			one := saved.Entry{Cents: 1}
			_, err := book.Enter(t.Context(), []saved.Entry{one})
			require.NoError(t, err)
			_, err = book.Enter(t.Context(), []saved.Entry{{Cents: 100}, {Text: text}})
			require.Error(t, err, name)

			before, err := book.Enter(t.Context(), []saved.Entry{one})
			require.NoError(t, err, name)
			require.Equal(t, saved.Balance{Cents: 2, Entries: 2}, before, name)

			time.Sleep(3 * time.Second) // the grain leaves memory
			after, err := book.Balance(t.Context())
			require.NoError(t, err, name)
			require.Equal(t, before, after, name)
		}
	})
}
