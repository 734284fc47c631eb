package delay

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Injector delays the messages and syncs of one system.
type Injector struct {
	by              time.Duration
	life            context.Context
	end             context.CancelFunc
	tasks           sync.WaitGroup
	messages, syncs tally
}

// New returns an injector that adds at least so much to each.
func New(by time.Duration) *Injector {
	d := &Injector{by: by}
	d.life, d.end = context.WithCancel(context.Background())
	return d
}

// Close ends the relays. Stop the processes first: their syncs fail afterwards.
func (d *Injector) Close() {
	d.end()
	d.tasks.Wait()
}

// String says how long the delays really were. A busy machine makes them longer.
func (d *Injector) String() string {
	return fmt.Sprintf("%d messages by %v and %d syncs by %v, on average.", d.messages.n.Load(), d.messages.mean(), d.syncs.n.Load(), d.syncs.mean())
}

type tally struct{ n, sum atomic.Int64 }

func (t *tally) mean() time.Duration {
	return time.Duration(t.sum.Load() / max(1, t.n.Load())).Round(10 * time.Microsecond)
}

// mostHeld bounds what waits in one call of hold. Then next waits too.
const mostHeld = 1024

// hold calls each function that next returns, in order and after the delay, until next returns nil. The delays overlap.
// It uses a timer of the kernel, because Go's are up to a millisecond late.
func (d *Injector) hold(count *tally, next func() func()) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return // the caller closes its end, so the process fails
	}

	timer := os.NewFile(uintptr(fd), "timer")
	defer timer.Close()

	type held struct {
		since   time.Time
		release func()
	}

	line := make(chan held, mostHeld)
	go func() {
		defer close(line)
		for release := next(); release != nil; release = next() {
			line <- held{time.Now(), release}
		}
	}()

	var ticks [8]byte
	for h := range line {
		for left := d.by - time.Since(h.since); left > 0; left = d.by - time.Since(h.since) {
			if unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil) == nil {
				_, _ = timer.Read(ticks[:]) // the clock decides
			}
		}

		count.n.Add(1)
		count.sum.Add(int64(time.Since(h.since)))
		h.release()
	}
}
