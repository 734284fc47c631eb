package silos

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// faultState counts the faults.
type faultState struct {
	begun  atomic.Int64
	active atomic.Int64
	ended  model.Signal
}

// faultKinds has a function for each fault of the plan, except crash-at-file. It returns when the fault has ended.
func faultKinds() map[string]func(*region) {
	return map[string]func(*region){
		"crash":       func(r *region) { r.crash(model.Pick(r.members()...)) },
		"power-cut":   func(r *region) { r.crash(r.members()...) },
		"stop":        (*region).stopSilo,
		"join":        (*region).join,
		"remove":      (*region).removeSilo,
		"partition":   (*region).partition,
		"cut-regions": (*region).cutLinks,
		"backup":      (*region).backUp,
	}
}

// takeChance reports whether a fault begins, at one chance in odds, and within the plan's number.
func (w *world) takeChance(odds int) bool {
	return w.faulty.Err() == nil && w.faults.begun.Load() < int64(w.plan.Value("events")) && model.OneIn(odds)
}

// beginFault runs a fault in the background. The channel is closed when it has ended.
func (w *world) beginFault(kind string, cause func()) <-chan struct{} {
	w.Count("fault " + kind)
	w.faults.begun.Add(1)
	w.faults.active.Add(1)

	ended := make(chan struct{})
	go func() {
		cause()
		close(ended)
		w.faults.active.Add(-1)
		w.faults.ended.Raise()
	}()

	return ended
}

// mayFail begins a fault at one chance in odds, usually in this region. It returns nil if it begins none.
func (r *region) mayFail(odds int) (ended <-chan struct{}) {
	w := r.w
	kinds := faultKinds()
	chosen := w.plan.Chosen(slices.Sorted(maps.Keys(kinds)))
	if len(chosen) == 0 || !w.takeChance(odds) {
		return nil
	}

	kind := model.Pick(chosen...)
	target := model.Pick(append(w.allRegions(), r, r)...)

	return w.beginFault(kind, func() {
		time.Sleep(model.UpTo(model.Pick(0, 5*time.Millisecond, 100*time.Millisecond)))
		kinds[kind](target)
	})
}

// mayInterrupt is mayFail between two steps of the administrator. The next step may be delayed until the fault has ended.
func (r *region) mayInterrupt(odds int) {
	ended := r.mayFail(odds)

	switch {
	case ended == nil:
	case model.OneIn(2):
		<-ended
	default:
		r.w.hold(model.Pick(0, 200*time.Millisecond))
	}
}

// fileOdds is about the number of files that a silo creates, renames and removes for one erasure.
const fileOdds = 150

// mayFailAtFile is called when a silo changes the name of a file. That reaches the erasures which silos drive themselves.
func (n *node) mayFailAtFile(name string) {
	w := n.w
	if w.erasing.Load() == 0 {
		return
	}

	n.region.mayFail(2 * fileOdds)
	n.mayOverlap(name)

	if w.plan.On("crash-at-file") && w.takeChance(fileOdds) {
		w.Note("* %s loses power at the file %s", n.addr, name)
		w.beginFault("crash-at-file", func() { n.region.crash(n) })
		time.Sleep(time.Microsecond)
	}
}

// awaitCalm waits until no fault is under way, or ctx ends.
func (w *world) awaitCalm(ctx context.Context) {
	w.faults.ended.Await(ctx, func() bool { return w.faults.active.Load() == 0 })
}

// outage waits for as long as a fault lasts.
func (w *world) outage() { w.hold(model.Pick(100*time.Millisecond, time.Second, 6*time.Second)) }

// crash cuts the power of some nodes. Files whose removal was not synced come back, so the disks are searched.
func (r *region) crash(nodes ...*node) {
	var releases []func()
	for _, n := range nodes {
		releases = append(releases, n.keepDown())
		n.crash()
	}

	r.w.checkDisksOf(r)
	r.w.outage()

	for _, release := range releases {
		release()
	}
	r.awaitRestart(nodes...)
}

// awaitRestart waits for a while until some nodes serve.
func (r *region) awaitRestart(nodes ...*node) {
	ctx, cancel := context.WithTimeout(r.life, 5*time.Second)
	defer cancel()

	isDown := func(n *node) bool {
		p := n.process.Load()
		return p == nil || !p.serves()
	}
	r.changed.Await(ctx, func() bool { return !slices.ContainsFunc(nodes, isDown) })
}

// stopSilo shuts a silo down gracefully. It returns later, with the files that it had.
func (r *region) stopSilo() {
	n := model.Pick(r.members()...)

	release := n.keepDown()
	n.shutDown()
	r.w.outage()
	release()

	r.awaitRestart(n)
}

// join starts a new silo.
func (r *region) join() {
	r.addNode()
	r.awaitRestart(r.members()...)
}

// removeSilo stops a silo, removes it and destroys its directory. If another fault may have hindered its handover, the silo
// returns instead.
func (r *region) removeSilo() {
	w := r.w
	serving := r.serving()
	if len(serving) < 2 || len(serving) < len(r.members()) {
		r.join()
		return
	}

	p := model.Pick(serving...)
	n := p.node
	defer n.keepDown()()

	begun := w.faults.begun.Load()
	isAlone := w.faults.active.Load() == 1
	n.shutDown()
	isAlone = isAlone && w.faults.begun.Load() == begun

	w.outage()
	if !isAlone || p.err != nil {
		return
	}

	w.Note("* %s is removed", n.addr)
	w.Count("a silo is removed")
	n.removed.Store(true)
	w.eventually("recovery", func(ctx context.Context) error {
		err := r.admin.Remove(ctx, n.addr, false, nil)
		if errors.Is(err, cluster.ErrUnknownSilo) || r.life.Err() != nil {
			return nil
		}
		return err
	})
}

// partition cuts a silo off from the others, so that its logs fall behind. Users and the administrator still reach it.
func (r *region) partition() { r.partitionDuring(r.w.outage) }

// partitionDuring is like partition, and lasts until wait returns.
func (r *region) partitionDuring(wait func()) {
	members := r.members()
	n := model.Pick(members...)
	if len(members) == 1 || n.cutOffUntil.Swap(never) == never {
		return
	}

	others := slices.DeleteFunc(members, func(other *node) bool { return other == n })
	r.w.Note("* %s is cut off", n.addr)
	for _, other := range others {
		r.network.Cut(n.addr, other.addr)
	}

	wait()

	r.w.Note("* %s is connected", n.addr)
	for _, other := range others {
		r.network.Heal(n.addr, other.addr)
		r.network.Messages.Reset(n.addr, other.addr)
		r.network.Messages.Reset(other.addr, n.addr)
	}
	n.cutOffUntil.Store(r.w.Tick())
}

// cutLinks cuts the region off from one other region or from all, in one direction or in both.
func (r *region) cutLinks() {
	w := r.w
	others := slices.DeleteFunc(w.regionNames(), func(name string) bool { return name == r.name })
	if len(others) > 1 && model.OneIn(2) {
		others = []string{model.Pick(others...)}
	}

	for _, other := range others {
		inbound := link{receiver: r.name, sender: other}
		outbound := link{receiver: other, sender: r.name}

		for _, l := range model.Pick([]link{inbound}, []link{outbound}, []link{inbound, outbound}, []link{inbound, outbound}) {
			w.Note("* %s cannot fetch from %s", l.receiver, l.sender)
			defer w.Note("* %s can fetch from %s", l.receiver, l.sender)
			defer w.links.cut(l)()
		}
	}

	backoff.Sleep(w.faulty, time.Second)
	w.outage()
}

// backUp takes a backup, which keeps old states in the silos' files while it reads them. It may fail.
func (r *region) backUp() {
	if !slices.Contains(r.w.allRegions(), r) { // The region is starting, and has no administrator yet.
		return
	}

	ctx, cancel := context.WithTimeout(r.life, requestTimeout)
	defer cancel()

	_, _ = r.takeBackup(ctx) // The history has the outcome.
}
