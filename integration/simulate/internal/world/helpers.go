package world

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

func pick[T any](values ...T) T { return values[rand.IntN(len(values))] }

func oneIn(n int) bool { return rand.IntN(n) == 0 }

func upTo(d time.Duration) time.Duration { return rand.N(d + 1) }

func occurrences(ids []int64, id int64) (n int) {
	for _, other := range ids {
		if other == id {
			n++
		}
	}

	return n
}

// list is an append-only slice that several goroutines use.
type list[T any] struct {
	mu    sync.Mutex
	items []T
}

func (l *list[T]) add(item T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.items = append(l.items, item)
}

// all returns the items so far. The caller must not change the slice.
func (l *list[T]) all() []T {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.items)
}
