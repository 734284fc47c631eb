package limiter_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/decodetest"
	"github.com/martinelli-go/martinelli/txn/internal/limiter"
)

func TestGoldenBytes(t *testing.T) {
	t.Parallel()
	decodetest.Golden(t, "State", func(b []byte, s limiter.State) []byte { return s.Append(b) }, limiter.Decode)
}

// host drives a limiter with runs that are slow, that miss their wake-up, and that never release their lease.
type host struct {
	*testing.T
	rand   *rand.Rand
	limits limiter.Limits
	state  limiter.State
	pages  map[uint64][]string
	now    time.Time

	asking  []string // the runs that are about to call Acquire
	queued  map[string]bool
	permits map[string]limiter.Permit // those that are not released
	starts  []time.Time
}

func (h *host) spill() {
	for page, runs := h.state.Spill(); runs != nil; page, runs = h.state.Spill() {
		h.pages[page] = runs
	}
	require.LessOrEqual(h, len(h.state.Head)+len(h.state.Tail), 4*limiter.PageSize)
}

func (h *host) acquire() {
	i := h.rand.IntN(len(h.asking))
	run := h.asking[i]
	h.asking = slices.Delete(h.asking, i, i+1)
	permit := h.state.Acquire(h.limits, run, limiter.Request{Lease: 30 * time.Second}, h.now)
	h.spill()

	if permit.Start.IsZero() {
		h.queued[run] = true
		return
	}

	require.WithinRange(h, permit.Start, h.now, h.now.Add(2*time.Second))
	if n := len(h.starts); n > 0 {
		require.GreaterOrEqual(h, permit.Start.Sub(h.starts[n-1]), h.limits.Interval)
	}

	h.starts = append(h.starts, permit.Start)
	h.permits[run] = permit
	held := 0
	for _, p := range h.permits {
		if p.Expires.After(h.now) {
			held++
		}
	}

	require.LessOrEqual(h, held, h.limits.Concurrency)
}

func (h *host) admit() {
	for _, lease := range h.state.Check(h.limits, h.now) {
		if _, holds := h.permits[lease.ID]; !holds {
			h.state.Revoke(lease, h.now)
		}
	}

	if page, ok := h.state.Refill(); ok {
		h.state.Head = h.pages[page]
		delete(h.pages, page)
	}

	for _, run := range h.state.Admit(h.limits, h.now) {
		switch {
		case h.rand.IntN(20) == 0: // The call that wakes it is lost.
		case h.queued[run]:
			delete(h.queued, run)
			h.asking = append(h.asking, run)
		default:
			h.state.Decline(run, h.now)
		}
	}

	h.spill()
}

func TestTheLimitsHoldAndEveryRunGetsItsTurn(t *testing.T) {
	t.Parallel()
	const runs = 300
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &host{
				T: t, rand: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(2e9, 0),
				pages: map[uint64][]string{}, queued: map[string]bool{}, permits: map[string]limiter.Permit{},
				limits: limiter.Limits{
					Interval: []time.Duration{0, time.Millisecond, 200 * time.Millisecond, time.Hour}[seed%4], Concurrency: []int{0, 1, 100}[seed%3],
				},
			}

			for i := range runs {
				h.asking = append(h.asking, fmt.Sprint(i))
			}

			for steps := 0; ; steps++ {
				require.Less(t, steps, 100*runs, "it makes no progress")
				due, ok := h.state.Due(h.limits, h.now)
				switch n := h.rand.IntN(100); {
				case !ok && len(h.asking) == 0:
					require.Len(t, h.starts, runs)
					require.Empty(t, h.pages)
					return
				case n == 0: // an outage
					h.now = h.now.Add(time.Minute)
				case n < 30:
					for _, run := range slices.Sorted(maps.Keys(h.permits)) {
						h.state.Release(run, h.permits[run])
						delete(h.permits, run)
					}
				case len(h.asking) > 0 && (n < 90 || !ok || due.After(h.now)):
					h.acquire()
				default:
					h.now = due
					h.admit()
				}
			}
		})
	}
}

func TestALateReleaseLeavesANewLeaseAlone(t *testing.T) {
	t.Parallel()

	var s limiter.State
	limits := limiter.Limits{Concurrency: 1}
	request := limiter.Request{Lease: time.Hour}
	now := time.Unix(2e9, 0)
	old := s.Acquire(limits, "a", request, now)
	require.NotZero(t, s.Acquire(limits, "a", request, now.Add(time.Second)), "the run replaces its own lease")

	s.Release("a", old)
	require.Zero(t, s.Acquire(limits, "b", request, now.Add(time.Second)))
}

func TestLeasesAreCheckedOnlyWhileRunsWait(t *testing.T) {
	t.Parallel()
	var s limiter.State
	limits := limiter.Limits{Concurrency: 1}
	request := limiter.Request{Lease: time.Hour}
	now := time.Unix(2e9, 0)

	permit := s.Acquire(limits, "holder", request, now)
	due, _ := s.Due(limits, now)
	require.Equal(t, permit.Expires, due)

	s.Acquire(limits, "waiter", request, now)
	require.Empty(t, s.Check(limits, now), "a new lease was checked")
	due, _ = s.Due(limits, now)
	require.Equal(t, now.Add(limiter.CheckInterval), due)

	leases := s.Check(limits, due)
	require.Len(t, leases, 1)
	require.Equal(t, "holder", leases[0].ID)
	require.Empty(t, s.Check(limits, due))

	s.Revoke(leases[0], due.Add(time.Second))
	require.Empty(t, s.Admit(limits, due))
	require.Equal(t, []string{"waiter"}, s.Admit(limits, due.Add(time.Second)))
}

func TestALateRevocationLeavesANewLeaseAlone(t *testing.T) {
	t.Parallel()
	var s limiter.State
	limits := limiter.Limits{Concurrency: 1}
	request := limiter.Request{Lease: time.Hour}
	now := time.Unix(2e9, 0)
	s.Acquire(limits, "holder", request, now)
	s.Acquire(limits, "waiter", request, now)

	now = now.Add(limiter.CheckInterval)
	leases := s.Check(limits, now)
	require.NotZero(t, s.Acquire(limits, "holder", request, now))
	s.Revoke(leases[0], now)

	require.Empty(t, s.Admit(limits, now))
}

func TestALeaseOfRelease05CountsUntilItExpires(t *testing.T) {
	t.Parallel()
	limits := limiter.Limits{Concurrency: 1}
	now := time.Unix(2e9, 0)
	s := limiter.State{Leases: []limiter.Lease{{Run: 1, Expires: now.Add(time.Hour)}}, Tail: []string{"waiter"}}

	require.Len(t, s.Check(limits, now), 1)
	require.Empty(t, s.Admit(limits, now))
	due, _ := s.Due(limits, now)
	require.Equal(t, now.Add(limiter.CheckInterval), due)

	require.Equal(t, []string{"waiter"}, s.Admit(limits, now.Add(time.Hour)))
}

func TestALargeBatchKeepsItsOrderInPages(t *testing.T) {
	t.Parallel()
	h := &host{T: t, limits: limiter.Limits{Concurrency: 1}, pages: map[uint64][]string{}}
	var want, got []string
	for i := range 500 {
		want = append(want, fmt.Sprint(i))
	}
	h.state.Tail = slices.Clone(want)

	for range want {
		if page, ok := h.state.Refill(); ok {
			h.state.Head = h.pages[page]
			require.Len(t, h.state.Head, limiter.PageSize)
		}
		got = append(got, h.state.Admit(h.limits, h.now)...)
		h.spill()
		h.state.Decline(got[len(got)-1], h.now)
	}

	require.Equal(t, want, got)
}

func TestALateDeclineLeavesTheNextReservationAlone(t *testing.T) {
	t.Parallel()
	limits := limiter.Limits{Concurrency: 1}
	first := time.Unix(1e9, 0)
	second := first.Add(time.Second)

	s := limiter.State{Head: []string{"run"}}
	require.Equal(t, []string{"run"}, s.Admit(limits, second))
	s.Decline("run", first)

	// The wake-up is lost, so the run gets another.
	require.Equal(t, []string{"run"}, s.Admit(limits, second.Add(limiter.ReservationTime)))
}
