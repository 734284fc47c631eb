package placement

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/integration/suites/pipelining"
)

// withBooks adds a kind that has only a txn.State, and an ordered method.
func withBooks() []grains.Kind { return slices.Concat(shop.Grains(), pipelining.Grains()) }

// contendOnBooks makes the transfers use books in place of accounts.
func contendOnBooks(f *fixture) {
	f.transfer = func(ctx context.Context, from shop.AccountID, to []shop.AccountID) error {
		return pipelining.GetBook(f, fmt.Sprint(from)).AppendTo(ctx, 1, []string{fmt.Sprint(to[0]), fmt.Sprint(to[1])})
	}
}

// One silo has no room for the queues of all the others.
func TestContentionLosesNoOrderedCalls(t *testing.T) {
	t.Parallel()

	onCluster(t, graintest.Config{Grains: withBooks(), Calls: 120}, func(t *testing.T, f *fixture) {
		const books = 24
		key := func(book int) string { return fmt.Sprint("backlog-", book) }

		// The first call of each book holds up its queue, and after a move the second does.
		resume := make(chan struct{})
		holdUp := func(n int64) {
			if n < 2 {
				<-resume
			}
		}
		for book := range books {
			pipelining.Scripts.Store(key(book), pipelining.Script{Attempt: holdUp})
			defer pipelining.Scripts.Delete(key(book))
		}

		queued := make([][]int64, books)
		for n := range int64(20) {
			for book := range books {
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
				err := pipelining.GetBook(f, key(book)).AppendOrdered(ctx, n)
				cancel()

				if err == nil && n >= 2 {
					queued[book] = append(queued[book], n)
				}
			}
		}

		contendOnBooks(f)
		f.mayFail = true
		f.contend(4 * time.Second)

		time.Sleep(90 * time.Second)
		close(resume)

		for book := range books {
			numbers, err := pipelining.GetBook(f, key(book)).Read(t.Context())
			require.NoError(t, err)
			require.NotEmpty(t, queued[book])
			require.Subset(t, numbers, queued[book], "book %d", book)
		}
	})
}
