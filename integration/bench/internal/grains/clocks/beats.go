package clocks

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
)

// This file has the streams of bench grains, and the grain that subscribes. Each event carries the time of its publishing,
// and Heard collects the delays.

// Beats are events for listeners: when each was published, in nanoseconds since 1970.
var Beats = stream.By[int64](stream.Of[int64]("beats"))

// Unheard has no subscriber, like the bare stream that it is compared with.
var Unheard = stream.By[int64](stream.Of[int64]("unheard"))

// Listener receives the beats of its key.
type Listener interface {
	grains.Keyed[int64]
	// Listen does nothing.
	Listen(ctx context.Context) error
}

type listener struct {
	grains.Implements[Listener]
	last stream.Position
}

func (l *listener) Listen(context.Context) error { return nil }

//grain:subscribe Beats
func (l *listener) onBeat(_ context.Context, sent int64, at stream.Position) error {
	if at > l.last {
		l.last = at
		Heard.Add(sent)
	}
	return nil
}

// Hearing records what listeners of this process have received.
type Hearing struct {
	mu     sync.Mutex
	delays []float64
	wanted int
	enough chan struct{} // closed when there are as many delays as wanted
}

// Heard records this process's listeners.
var Heard = &Hearing{}

// Add records the arrival of a beat.
func (h *Hearing) Add(sent int64) {
	delay := time.Since(time.Unix(0, sent))
	h.mu.Lock()
	defer h.mu.Unlock()

	h.delays = append(h.delays, float64(delay))
	if len(h.delays) == h.wanted {
		close(h.enough)
	}
}

// Take waits for exactly n beats, returns how many nanoseconds each took, and forgets them.
func (h *Hearing) Take(ctx context.Context, n int) (all []float64, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if len(h.delays) < n {
		h.wanted = n
		h.enough = make(chan struct{})
		h.mu.Unlock()

		select {
		case <-h.enough:
		case <-time.After(time.Minute):
		case <-ctx.Done():
		}

		h.mu.Lock()
	}

	all = h.delays
	h.delays = nil
	h.wanted = 0

	if len(all) != n {
		return nil, fmt.Errorf("%d events of %d have arrived", len(all), n)
	}

	return all, nil
}
