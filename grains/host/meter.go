package host

import (
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file measures the kinds whose grains the cluster may co-locate with the ledger's leader, where their transactions commit
// ([MayMove]). It records how many calls they get from callers that would not be co-located with them, how much time their
// methods take, and how much memory their activations need. Package cluster/silo/internal/attract reads the measurements. A few
// calls are timed, each with a stopwatch (meter_stopwatch.go).

// Meter measures the calls of the kinds that may be co-located with the ledger's leader. It is off at first.
type Meter struct {
	on    atomic.Bool
	kinds map[*wire.GrainKind]*kindMeter // never changes
	// colocatedKinds has the kinds that MayMove accepts, and those with //grain:place ledger. It never changes.
	colocatedKinds map[string]bool
}

type kindMeter struct {
	name         string
	calls        atomic.Uint64
	outsideCalls atomic.Uint64 // the calls whose callers are not in Meter.colocatedKinds
	timings      atomic.Uint64 // how many calls were chosen for timing since the last Take
	pinned       atomic.Bool

	mu        sync.Mutex
	durations []time.Duration // of the timed calls
}

const (
	// alwaysTimed is how many calls after each Take are all timed. After that, one call in eight is timed.
	alwaysTimed = 8
	// maxTimed bounds the timed calls between two Takes.
	maxTimed = 64
)

// NewMeter returns a meter for those of the kinds that [MayMove] accepts.
func NewMeter(kinds map[string]wire.Kind) *Meter {
	m := &Meter{kinds: map[*wire.GrainKind]*kindMeter{}, colocatedKinds: map[string]bool{}}
	for name, k := range kinds {
		switch grain := k.Grain(); {
		case MayMove(grain):
			m.kinds[grain] = &kindMeter{name: name}
			m.colocatedKinds[name] = true
		case grain != nil && grain.WithLedger:
			m.colocatedKinds[name] = true
		}
	}

	return m
}

// MayMove reports whether the grains of a kind may be co-located with the ledger's leader. They must have only transactional
// state, have no directive for their placement, and not be the framework's own (Sealed). The kind may be nil.
//
// A kind with ordered methods must not be co-located. One silo lacks the capacity for the queues of all others, so a move
// could lose calls.
func MayMove(k *wire.GrainKind) bool {
	return k != nil && !HasPlacement(k) && !k.Sealed && !k.HasOrdered() && k.Impl != nil && hasOnlyTxnFields(reflect.PointerTo(k.Impl))
}

// HasPlacement reports whether a directive determines where the grains of a kind are placed.
func HasPlacement(k *wire.GrainKind) bool {
	return k.WithLedger || k.Workers > 0 || k.Label != "" || k.ChoosesSlot() || k.Group != wire.Ungrouped
}

// Switch turns the measurement on or off.
func (m *Meter) Switch(on bool) { m.on.Store(on) }

// forKind returns the meter of a kind, or nil. m may be nil.
func (m *Meter) forKind(kind *wire.GrainKind) *kindMeter {
	if m == nil {
		return nil
	}

	return m.kinds[kind]
}

// begin counts a call whose method is about to run. It returns a running stopwatch if the call is timed, and else nil. m may be nil.
// callerKind is empty unless a grain has made the call.
func (m *Meter) begin(t *turn, callerKind string) *stopwatch {
	if m == nil || !m.on.Load() {
		return nil
	}

	k := m.kinds[t.activation.kind]
	if k == nil {
		return nil
	}

	if !m.colocatedKinds[callerKind] {
		k.outsideCalls.Add(1)
	}

	calls := k.calls.Add(1)
	if calls > alwaysTimed && !sampled(t.call) {
		return nil
	}

	timings := k.timings.Add(1)
	if timings > maxTimed {
		return nil
	}

	watch := &stopwatch{kind: k}
	t.transactions().watch = watch
	t.flags.set(isTimed)
	watch.restart()

	return watch
}

func (k *kindMeter) add(spent time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.durations = append(k.durations, spent)
}

// Take returns an estimate of the time that the methods of a kind have taken since the last Take. It also returns how many of
// their calls have come from callers that would not move to the silo of the ledger's leader together with the kind.
func (m *Meter) Take(kind *wire.GrainKind) (work time.Duration, outsideCalls uint64) {
	k := m.kinds[kind]
	outsideCalls = k.outsideCalls.Swap(0)
	calls := k.calls.Swap(0)
	k.timings.Store(0)

	k.mu.Lock()
	defer k.mu.Unlock()

	mean := robustMean(k.durations)
	k.durations = k.durations[:0]

	return mean * time.Duration(calls), outsideCalls
}

// robustMean returns the winsorized mean: the few longest times are clamped to the next longest. A goroutine that the Go runtime
// has preempted can seem a thousand times slower than it is. The function sorts its argument.
func robustMean(times []time.Duration) time.Duration {
	if len(times) == 0 {
		return 0
	}

	slices.Sort(times)
	outliers := (len(times) + 24) / 32 // one outlier for 8 to 39 times, and two for more
	limit := times[len(times)-1-outliers]

	var sum time.Duration
	for _, t := range times {
		sum += min(t, limit)
	}

	return sum / time.Duration(len(times))
}

// pin notes that an activation has something that a move would end: a timer, an observer or an open iterator. m may be nil.
func (m *Meter) pin(a *activation) {
	if k := m.forKind(a.kind); k != nil {
		k.pinned.Store(true)
	}
}

// IsPinned reports whether a grain of the kind has ever had a timer, an observer or an open iterator on this host.
func (m *Meter) IsPinned(kind *wire.GrainKind) bool {
	k := m.forKind(kind)
	return k != nil && k.pinned.Load()
}

// These constants estimate the memory of an activation. Only the encodings of large states are available. A decoded value is
// larger than its encoding, and a transaction makes a copy of it.
const (
	activationBytes = 1 << 10
	cellBytes       = 1 << 10 // the fixed overhead of each field of transactional state (a cell)
	decodedFactor   = 4
	// sampledActivations bounds the activations that MemoryByKind looks at. The table's order does not depend on the kinds.
	sampledActivations = 1 << 10
)

// MemoryByKind estimates how many bytes the activations of each kind in Config.Meter take.
func MemoryByKind(h *Host) map[string]int64 {
	bytes := map[string]int64{}
	visited := 0

	h.table.each(func(a *activation) bool {
		if k := h.Meter.forKind(a.kind); k != nil {
			bytes[k.name] += estimateMemory(a)
		}

		visited++
		return visited < sampledActivations
	})

	total := max(h.Len(), visited)
	for kind := range bytes {
		bytes[kind] = bytes[kind] * int64(total) / int64(visited)
	}

	return bytes
}

func estimateMemory(a *activation) int64 {
	a.scheduler.mu.Lock()
	defer a.scheduler.mu.Unlock()

	bytes := activationBytes
	for c := a.states.first; c != nil; c = c.next {
		bytes += cellBytes + decodedFactor*len(c.base)
	}

	return int64(bytes)
}

// LiveHeap returns how many bytes the last garbage collection has left on the heap.
func LiveHeap() int64 {
	live, _ := liveHeap()
	return int64(live)
}

// GrainOf returns the grain in whose turn a transaction was begun, or false if initiator is nil.
func GrainOf(initiator Opener) (grain wire.ID, ok bool) {
	switch o := initiator.(type) {
	case *turn:
		return o.activation.id(), true
	case parallelOpener:
		return o.activation.id(), true
	}

	return grain, false
}
