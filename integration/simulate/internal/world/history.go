package world

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc64"
	"log/slog"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// history prints what happens, hashes it, and ends the simulation when a checker fails.
//
// It writes with the builtin print, which does not pass through the scheduler. So a slow reader cannot change the schedule.
type history struct {
	began  time.Time
	ticks  atomic.Int64
	points *points

	mu     sync.Mutex
	trace  uint64
	counts map[string]int
}

var traceTable = crc64.MakeTable(crc64.ISO)

func newHistory(p *points) *history {
	return &history{began: time.Now(), points: p, counts: map[string]int{}}
}

// tick returns a new number. Ticks order events in real time, even those of one simulated instant, and serve as ids.
func (h *history) tick() int64 { return h.ticks.Add(1) }

func (h *history) note(format string, args ...any) {
	line := fmt.Appendf(nil, "%10.6f %s\n", time.Since(h.began).Seconds(), fmt.Sprintf(format, args...))
	h.mu.Lock()
	defer h.mu.Unlock()
	h.trace = crc64.Update(h.trace, traceTable, line)
	print(string(line))
}

func (h *history) count(what string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts[what]++
}

// logger returns the logger of a silo, a client or a device.
func (h *history) logger(name string) *slog.Logger {
	withoutTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(logWriter{h, name}, &slog.HandlerOptions{ReplaceAttr: withoutTime}))
}

type logWriter struct {
	history *history
	name    string
}

// Write leaves the line out of the trace, because it may name the working directory.
func (l logWriter) Write(line []byte) (int, error) {
	print(fmt.Sprintf("%10.6f log of %s: %s", time.Since(l.history.began).Seconds(), l.name, line))
	if bytes.Contains(line, []byte("panic")) {
		l.history.fail("panics", "%s", line)
	}
	return len(line), nil
}

// fail ends the simulation. The checker is one of those in the table of guarantees, in README.md.
func (h *history) fail(checker, format string, args ...any) {
	h.note("=== the checker %q fails", checker)
	h.exit(checker, fmt.Sprintf(format, args...))
}

// verify fails the checker if there is an error.
func (h *history) verify(checker string, err error) {
	if err != nil {
		h.fail(checker, "%v", err)
	}
}

func (h *history) exit(checker, detail string) {
	replay.Preempt(0, 0)
	h.mu.Lock() // Nothing is printed after the result.
	result := plan.Result{Checker: checker, Detail: detail, Trace: fmt.Sprintf("%016x-%d", h.trace, replay.Steps()), Counts: h.counts}
	result.Points = h.points.counts()
	text, err := json.Marshal(result)
	if err != nil {
		panic(err)
	}
	println(plan.ResultPrefix + string(text))
	os.Exit(0)
}

func stacks() string {
	buffer := make([]byte, 32<<20)
	return string(buffer[:runtime.Stack(buffer, true)])
}

// hangsAfter is how long after its deadline a call counts as hanging. No fault lasts that long.
const hangsAfter = time.Minute

// within calls f with a deadline, and fails the simulation if f hangs.
func (h *history) within(what string, timeout time.Duration, f func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	watchdog := time.AfterFunc(timeout+hangsAfter, func() {
		print(stacks())
		h.fail("deadlines", "%s has not returned %v after its deadline", what, hangsAfter)
	})
	defer watchdog.Stop()
	return f(ctx)
}

// patience is how long a cluster without faults may take for anything. The longest time that the manual states is two minutes.
const patience = 150 * time.Second

// eventually repeats f until it succeeds, and fails the checker if that takes longer than patience.
func (h *history) eventually(checker string, f func(ctx context.Context) error) {
	h.eventuallyWithin(checker, 20*time.Second, f)
}

// eventuallyWithin is eventually with another timeout for each attempt.
func (h *history) eventuallyWithin(checker string, timeout time.Duration, f func(ctx context.Context) error) {
	for began := time.Now(); ; time.Sleep(200*time.Millisecond + time.Since(began)/4) {
		last := time.Since(began) > patience
		err := h.within("the checker "+checker, timeout, f)
		if err == nil {
			if time.Since(began) > 30*time.Second {
				h.count("more than 30 s for " + checker)
			}
			return
		}
		h.note("the checker %q waits: %v", checker, err)
		if last {
			print(stacks())
			h.fail(checker, "after %v without faults: %v", patience, err)
		}
	}
}
