package clocks

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
)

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
		Heard.add(time.Since(time.Unix(0, sent)))
	}
	return nil
}

// Hearing records what listeners of this process have received.
type Hearing struct {
	mu     sync.Mutex
	delays []time.Duration
}

// Heard records this process's listeners.
var Heard = &Hearing{}

func (h *Hearing) add(d time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.delays = append(h.delays, d)
}

// Count is how many beats were received.
func (h *Hearing) Count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.delays)
}

// Take returns how long each took, and forgets them.
func (h *Hearing) Take() (all []time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	all, h.delays = h.delays, nil
	return all
}
