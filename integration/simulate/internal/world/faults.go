package world

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// fault is one occurrence of a kind of fault. Its function returns when it has healed.
type fault struct {
	*world
	site     *site
	a, b     *node // random ones, perhaps the same
	duration time.Duration
	until    context.Context // ends the fault before its duration
	allLinks bool            // a fault of links concerns all those of the first node, in one direction
}

// faultKinds has a function for each name in plan.Faults.
var faultKinds = map[string]func(fault){
	"crash":         func(f fault) { f.a.tell(order{how: byCrash, downtime: f.duration}) },
	"crash-leader":  fault.crashLeader,
	"crash-at-file": nil, // The disks cause it: see mayCrashAt.
	"crash-at-call": crashAtCall,
	"power-cut":     fault.powerCut,
	"stop":          fault.stop,
	"drain":         fault.drain,
	"remove":        fault.remove,
	"scale-down":    nil, // It happens once: see causeFaults.
	"join":          func(f fault) { f.site.addNode() },
	"upgrade":       fault.upgrade,
	"backup":        func(f fault) { f.backUp() },
	"cut":           fault.cut,
	"cut-client":    fault.cutClient,
	"partition":     fault.partition,
	"one-way":       fault.oneWay,
	"no-inbound":    fault.noInbound,
	"no-outbound":   fault.noOutbound,
	"pause":         fault.pause,
	"slow-link":     fault.slowLink,
	"reset":         fault.reset,
	"reset-at-call": resetAtCall,
	"stall-disk":    fault.stallDisk,
	"fail-disk":     func(f fault) { f.a.tell(order{how: byDiskError, timeout: shutdownTimeout, downtime: f.duration}) },
	"fill-disk":     fault.fillDisk,
	"lose-disk":     func(f fault) { f.endangerDisk(withDiskLoss) },
	"damage-disk":   func(f fault) { f.endangerDisk(withDamage) },
}

// causeFaults starts faults at random times, without waiting for earlier ones to heal, unless the plan has lone-faults.
func (w *world) causeFaults() {
	chosen := slices.DeleteFunc(w.plan.Chosen(plan.Faults), func(kind string) bool { return faultKinds[kind] == nil })
	if w.plan.On("scale-down") {
		w.main.scalesDown.Store(true)
		w.work.Go(w.main.scaleDown)
	}
	for w.hold(upTo(w.stretched(w.millis("gap-ms")))) {
		if len(chosen) == 0 {
			continue
		}
		duration := upTo(pick(100*time.Millisecond, time.Second, 4*time.Second, 10*time.Second))
		if w.plan.On("lone-faults") { // There would be time for hardly any other.
			duration = min(duration, 4*time.Second)
		}
		if w.plan.Value("stretch") > 1 && oneIn(2) {
			duration += 30 * time.Second
		}

		healed := make(chan struct{})
		w.work.Go(func() {
			defer close(healed)
			w.newFault(w.faulty, pick(w.main, pick(w.sites...)), duration).cause(pick(chosen...))
		})

		if w.plan.On("lone-faults") && w.hold(duration) {
			select {
			case <-healed:
			case <-w.faulty.Done():
			}
		}
	}
	<-w.faulty.Done()
}

func (w *world) newFault(until context.Context, s *site, duration time.Duration) fault {
	nodes := s.nodes()
	return fault{world: w, site: s, a: pick(nodes...), b: pick(nodes...), duration: duration, until: until}
}

func (f fault) cause(kind string) {
	f.note("* fault %s at %s and %s for %v", kind, f.a.addr, f.b.addr, f.duration)
	f.count("fault " + kind)
	if slices.Contains(partitions, kind) {
		f.failures.begin()
		defer f.failures.end()
	}

	faultKinds[kind](f)
}

func (f fault) hold(d time.Duration) bool { return backoff.Sleep(f.until, d) }

// status returns a report with a problem if no silo answers.
func (f fault) status() (status *cluster.Report) {
	err := f.within("the status", 10*time.Second, func(ctx context.Context) (err error) {
		status, err = f.site.admin.Inspect(ctx, cluster.Inspection{})
		return err
	})
	if err != nil {
		return &cluster.Report{Problems: []string{err.Error()}}
	}

	return status
}

// leader returns the leader of one of the logs, or else the fault's first node.
func (f fault) leader() *node {
	status := f.status()
	addr := pick(status.Leader, status.LedgerLeader)
	if len(status.Ledgers) > 0 && oneIn(3) {
		addr = pick(status.Ledgers...).Leader
	}

	for _, n := range f.site.nodes() {
		if n.addr == addr {
			return n
		}
	}

	return f.a
}

func (f fault) crashLeader() {
	if n := f.leader(); f.until.Err() == nil {
		n.tell(order{how: byCrash, downtime: f.duration})
	}
}

func (f fault) powerCut() {
	for _, n := range f.site.nodes() {
		n.tell(order{how: byCrash, downtime: upTo(f.duration)})
	}
}

func (f fault) stop() {
	f.a.tell(order{how: gracefully, timeout: pick(shutdownTimeout, shutdownTimeout, upTo(time.Second)), downtime: f.duration})
}

func (f fault) drain() {
	err := f.within("a drain", 40*time.Second, func(ctx context.Context) error { return f.site.admin.Drain(ctx, f.a.addr, nil) })
	f.note("* the drain of %s has ended: %v", f.a.addr, err)
}

// remove takes a silo away as the manual says. The first node stays, so that Config.Join always leads to the cluster.
func (f fault) remove() {
	if !f.site.maintenance.TryLock() {
		return
	}
	defer f.site.maintenance.Unlock()

	if len(f.site.nodes()) < 3 || f.a.index == 0 || f.a.leaving.Load() || f.within("the status", 10*time.Second, f.site.healthy) != nil {
		return
	}

	f.a.leaving.Store(true)
	f.eventually("removal", func(ctx context.Context) error {
		err := f.site.admin.Drain(ctx, f.a.addr, nil)
		if errors.Is(err, cluster.ErrNotHandedOver) { // No fault of this plan prevents a handover.
			f.fail("removal", "%v", err)
		}
		return err
	})

	f.hold(upTo(3 * time.Second)) // Until its removal, a voter may remain a replica of variables.
	f.a.remove()
	f.count("a silo is taken away")
}

// upgrade is a rolling deployment of the build that the fault's first node does not have. So every other one is a rollback.
func (f fault) upgrade() {
	if !f.site.maintenance.TryLock() {
		return
	}
	defer f.site.maintenance.Unlock()

	second := !f.a.upgraded.Load()
	for _, n := range f.site.nodes() {
		if n.upgraded.Swap(second) == second {
			continue
		}

		f.note("* %s is %s", n.addr, map[bool]string{true: "upgraded", false: "rolled back"}[second])
		n.tell(order{how: gracefully, timeout: shutdownTimeout})

		for back := false; !back; back = n.serving.Load() != nil || n.retired.Load() {
			if !f.hold(100 * time.Millisecond) {
				return
			}
		}

		if oneIn(6) { // The deployment is abandoned halfway.
			return
		}
	}
}
