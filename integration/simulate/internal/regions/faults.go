package regions

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// faultKinds has a function for each name in plan.RegionFaults. It returns when the fault is over.
var faultKinds = map[string]func(*world, *linked.Cluster){
	"cut-region":     (*world).cutRegion,
	"cut-link":       (*world).cutLink,
	"break-streams":  (*world).breakStreams,
	"restore-region": func(w *world, c *linked.Cluster) { w.restore(c, false) },
	"partial-backup": func(w *world, c *linked.Cluster) { w.restore(w.withSeveralSilos(c), true) },
	"replace-region": (*world).replace,
	"lose-region":    (*world).lose,
	"relink-region":  (*world).removeByMistake,
	"elect":          func(_ *world, c *linked.Cluster) { c.Depose() },
	"crash":          atSilo((*linked.Process).Crash),
	"isolate":        atSilo(func(p *linked.Process) { p.Isolate(model.UpTo(5 * time.Second)) }),
	"lose-disk":      (*world).loseDisk,
}

// atSilo returns a fault that hits one silo of a cluster, and most often its leader.
func atSilo(fault func(*linked.Process)) func(*world, *linked.Cluster) {
	return func(_ *world, c *linked.Cluster) {
		silos := c.Serving()
		if leader := c.Leader(); leader != nil {
			silos = append(silos, leader)
		}

		if len(silos) > 0 {
			fault(model.Pick(silos...))
		}
	}
}

// causeFaults starts the faults of the plan at random times, without waiting for earlier ones. It returns when all are over.
func (w *world) causeFaults() {
	w.allowTransferFaults(2 * w.Plan.Value("in-transfer"))
	defer w.allowTransferFaults(0)

	if w.Plan.On("late-start") {
		w.faults.Go(func() {
			time.Sleep(time.Second + model.UpTo(4*time.Second))
			w.Regions()[len(w.Regions())-1].Bootstrap(w.drawSilos())
		})
	}

	time.Sleep(500*time.Millisecond + model.UpTo(time.Second))
	for range w.Plan.Value("events") {
		w.startFault(model.Pick(w.Regions()...))
		time.Sleep(model.UpTo(w.Millis("gap-ms")))

		if serving := w.serving(); len(serving) > 0 {
			model.Pick(serving...).DrawLags()
		}
	}

	// The regions catch up under load. That may begin further faults.
	w.faults.Wait()
	time.Sleep(model.UpTo(2 * time.Second))
	w.faults.Wait()
}

// startFault starts one of the plan's faults in a region, and waits for nothing.
func (w *world) startFault(r *linked.Region) {
	chosen := w.Plan.Chosen(plan.RegionFaults)
	c := r.Cluster()
	if len(chosen) == 0 || c == nil || !c.Alive() {
		return
	}

	kind := model.Pick(chosen...)
	w.Count("fault " + kind)
	w.faults.Go(func() { faultKinds[kind](w, c) })
}

func (w *world) allowTransferFaults(count int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.transferFaults = count
}

// disturbTransfer is called with world.mu for each entry during a transfer. It sometimes starts a fault at either end.
func (w *world) disturbTransfer(receiver, sender *linked.Region, isLastPiece bool) {
	if w.transferFaults == 0 || !model.OneIn(12) && !(isLastPiece && model.OneIn(3)) {
		return
	}

	w.transferFaults--
	w.Count("a fault hits a transfer of states")
	w.faults.Go(func() { w.startFault(model.Pick(receiver, sender)) })
}

func (w *world) othersThan(r *linked.Region) []*linked.Region {
	return slices.DeleteFunc(slices.Clone(w.Regions()), func(other *linked.Region) bool { return other == r })
}

func cutTime() time.Duration {
	return model.UpTo(model.Pick(time.Second, 4*time.Second, 7*time.Second))
}

// cutRegion disconnects a region from all others.
func (w *world) cutRegion(c *linked.Cluster) { w.cutRegionBefore(c, func() {}) }

// cutRegionBefore is like cutRegion, and calls last just before the region is connected again.
func (w *world) cutRegionBefore(c *linked.Cluster, last func()) {
	for _, other := range w.othersThan(c.Region) {
		defer w.Cut(c.Region, other)()
		defer w.Cut(other, c.Region)()
	}

	w.Hold(cutTime())
	last()
}

// cutLink cuts one direction between two regions.
func (w *world) cutLink(c *linked.Cluster) {
	defer w.Cut(c.Region, model.Pick(w.othersThan(c.Region)...))()

	w.Hold(cutTime())
}

func (w *world) breakStreams(c *linked.Cluster) {
	w.Note("* the streams of %s are reset", c.Region.Name)

	for _, other := range w.othersThan(c.Region) {
		w.BreakStreams(c.Region, other)
		w.BreakStreams(other, c.Region)
	}
}

// withSeveralSilos returns a cluster that has more than one silo. It returns c if that has, or if none has.
func (w *world) withSeveralSilos(c *linked.Cluster) *linked.Cluster {
	for _, candidate := range append([]*linked.Cluster{c}, w.current()...) {
		if len(candidate.Serving()) > 1 {
			return candidate
		}
	}

	return c
}

// loseDisk often disconnects the region first, so that the disk has writes which no other region has.
func (w *world) loseDisk(c *linked.Cluster) {
	c = w.withSeveralSilos(c)
	lose := func() {
		silos := c.Serving()
		if len(silos) > 0 && model.Pick(silos...).LoseDisk() {
			w.Count("a region loses a disk")
		}
	}

	if model.OneIn(2) {
		w.cutRegionBefore(c, lose)
	} else {
		lose()
	}
}

// reserve keeps other faults from ending a cluster, and reports whether it has. The caller must then call release.
func (w *world) reserve(c *linked.Cluster) bool {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.busy[c.Region] || !c.Alive() || c.Region.Cluster() != c {
		return false
	}

	w.busy[c.Region] = true

	return true
}

func (w *world) release(c *linked.Cluster) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.busy[c.Region] = false
}

// withholdLastWrites lets the next writes of a region reach only some of the others, or none. heal ends that.
func (w *world) withholdLastWrites(c *linked.Cluster) (heal func()) {
	var heals []func()
	for _, other := range w.othersThan(c.Region) {
		if model.OneIn(2) {
			heals = append(heals, w.Cut(c.Region, other))
		}
	}

	time.Sleep(model.UpTo(model.Pick(100*time.Millisecond, 2*time.Second)))

	return func() {
		for _, other := range w.othersThan(c.Region) {
			w.BreakStreams(c.Region, other)
		}
		for _, heal := range heals {
			heal()
		}
	}
}

// succeed ends a cluster, and starts its successor. Sometimes the old one runs on for a while, without its address.
func (w *world) succeed(c *linked.Cluster, start func()) {
	if model.OneIn(4) {
		start()
		time.Sleep(model.UpTo(3 * time.Second))
		c.Kill()
		return
	}

	heal := w.withholdLastWrites(c)
	c.Kill()
	heal()

	time.Sleep(model.UpTo(model.Pick(100*time.Millisecond, 2*time.Second)))
	start()
}

// restore backs a region up, and later restores it. For a partial backup, a silo crashes first.
func (w *world) restore(c *linked.Cluster, partial bool) {
	if !w.reserve(c) {
		return
	}
	defer w.release(c)

	if silos := c.Serving(); partial && len(silos) > 1 {
		model.Pick(silos...).Crash()
	}

	backup, err := c.Backup()
	if err != nil {
		w.Note("* %s is not backed up: %v", c.ID, err)
		return
	}

	time.Sleep(model.UpTo(2 * time.Second))
	w.succeed(c, func() { c.Region.Restore(backup, w.drawSilos()) })

	w.Count("a region is restored")
	if len(backup.Missing) > 0 {
		w.Count("a region is restored from a partial backup")
	}
}

// replace starts a region again without a backup.
func (w *world) replace(c *linked.Cluster) {
	if !w.reserve(c) {
		return
	}
	defer w.release(c)

	w.succeed(c, func() { c.Region.Bootstrap(w.drawSilos()) })
	w.Count("a region is replaced by an empty one")
}

// lose ends a region for good, if two others remain. It stays reserved.
func (w *world) lose(c *linked.Cluster) {
	if !w.reserve(c) {
		return
	}

	w.mu.Lock()
	mayGo := len(w.Regions())-len(w.lost) > 2
	if mayGo {
		w.lost[c.Region] = true
	}
	w.mu.Unlock()

	if !mayGo {
		w.release(c)
		return
	}

	heal := w.withholdLastWrites(c)
	c.Kill()
	heal()
	w.Count("a region is lost")
}

// removeByMistake removes a region that lives. The operator links it again later.
func (w *world) removeByMistake(c *linked.Cluster) {
	remove(c, model.Pick(w.othersThan(c.Region)...))
}
