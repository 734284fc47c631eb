package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	files "github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// The method for stalled disks.
//
// The fault: syncs, or writes too, of one silo stop returning, in its whole directory or in one store. They never return. The
// silo runs with the default limit. It must end by itself, and name its directory.
//
// The measure is the recovery: the time from the fault until all grains of that silo answer elsewhere, and then twelve
// registers have been written. It is taken in the same way after each killed silo.
//
// The bar: the longest recovery from a stalled disk is at most twice the median recovery from a killed silo in the same run,
// plus the limit.

const (
	// diskTimeout is the limit that the manual states.
	diskTimeout = 15 * time.Second
	// recoveryWithin is how long after the limit a recovery is waited for; what takes longer counts as this.
	recoveryWithin = 20 * time.Second
	// rewritten is how many registers are written for a recovery.
	rewritten = 12
)

// hang is what stalls.
type hang struct {
	Below string    `json:"below,omitempty"` // the store; empty: all
	Ops   files.Ops `json:"ops,omitempty"`
}

// stores are those that each silo writes all the time under load.
var stores = []string{"", "views", "variables"}

func (h hang) String() string {
	return fmt.Sprintf("%s in /%s", map[files.Ops]string{files.Syncs: "syncs", files.Writes: "writes and syncs"}[h.Ops], h.Below)
}

// recovery is takeover, and how long it takes until writes succeed too.
func (l *load) recovery(at map[int]int64, victim int, since time.Time, within time.Duration) (took []time.Duration, all time.Duration) {
	took = l.takeover(at, victim, since, within)
	each(rewritten, func(i int) {
		for time.Since(since) < within && l.call(l.clients[i%clients], &operation{
			Client: -1,
			Kind:   register.Write,
			Key:    string(registerKey(i)),
		}, probeWithin) != nil {
			time.Sleep(10 * time.Millisecond) // a refusal may come at once
		}
	})

	return took, min(time.Since(since), within)
}

// stallDisk stalls the disk of a silo, measures the recovery, and starts the silo again when it has ended.
func (r *run) stallDisk(ctx context.Context, s *member, f fault) error {
	at := r.locate(ctx, bystanders)
	p := s.current()
	if p == nil {
		return fmt.Errorf("silo %d does not run", s.number)
	}

	began := time.Now()
	if err := p.Tell(fmt.Sprintf("%s%d %s", tellStall, f.Hang.Ops, f.Hang.Below)); err != nil {
		return fmt.Errorf("silo %d: %w", s.number, err)
	}

	hold(ctx, diskTimeout) // to look for its grains meanwhile would only add load
	_, took := r.load.recovery(at, s.number, began, diskTimeout+recoveryWithin)
	r.say("%s: calls succeed %v after the disk of silo %d stalled", r.name, took.Round(time.Millisecond), s.number)

	select {
	case <-p.Exited():
	case <-time.After(stopWithin):
	case <-ctx.Done():
	}

	runs := s.crash()
	if tail := s.tail(); ctx.Err() == nil && (runs || !strings.Contains(tail, "the disk of "+s.dir+" failed: it has stalled")) {
		r.violate(found(checkSilosStand, "silo %d must name its stalled disk and end: %s", s.number, tail))
	}

	hold(ctx, f.For)
	r.revive(ctx, s)
	r.mu.Lock()
	defer r.mu.Unlock()

	r.result.AfterStall = append(r.result.AfterStall, took)
	return nil
}

func afterStall(r *result) []time.Duration { return r.AfterStall }

// requireRecovery adds the bar for the recoveries from one kind of fault.
func requireRecovery(r *report.Report, name string, after func(*result) []time.Duration, results ...*result) {
	var killed, recovered []time.Duration
	for _, res := range results {
		if res != nil {
			killed, recovered = append(killed, res.AfterKill...), append(recovered, after(res)...)
		}
	}

	slices.Sort(killed)
	slices.Sort(recovered)
	usual := stats.NearestRank(killed, 0.5)
	longest := stats.NearestRank(recovered, 1)
	limit := 2*usual + diskTimeout
	r.Require(name+": calls succeed again within, s", longest.Seconds(),
		fmt.Sprintf("<= %.1f", limit.Seconds()), len(killed) > 0 && len(recovered) > 0 && longest <= limit)
	r.Figure(name+": after a killed silo they do within, p50, s", usual.Seconds())
}

// hangs is what the experiment stall has found.
type hangs struct{ runs }

// hanging kills a silo and stalls a disk in turn: of the leader of the membership, of that of the ledger, and of another silo.
func hanging(ctx context.Context, e *experiment) error {
	h := &hangs{}
	defer func() { h.sum(e.report) }()

	return h.run(ctx, e, &run{}, func(r *run) func(context.Context) error {
		follower := func(ctx context.Context) (int, error) {
			leader, err := r.leader(ctx)
			return leader%silos + 1, err
		}

		victims := []func(context.Context) (int, error){r.leader, r.ledgerLeader, follower}
		if e.short {
			victims = victims[:1]
		}

		return func(ctx context.Context) error {
			return r.underLoad(ctx, func(ctx context.Context) error {
				for _, who := range victims {
					for _, k := range []kind{killed, stalledDisk} {
						if _, err := r.settled(ctx, bystanders); err != nil {
							return err
						}

						victim, err := who(ctx)
						if err == nil {
							err = r.make(ctx, fault{Kind: k, Silo: victim})
						}

						if err != nil {
							return err
						}
					}
				}

				return nil
			})
		}
	})
}

func (h *hangs) sum(r *report.Report) {
	h.runs.sum(r, "stalled disk")
	requireRecovery(r, "stalled disk", afterStall, h.result)
}
