package protocol

import (
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// faultNames are the faults of the plan that the model has.
var faultNames = []string{"cut-regions", "crash", "partition", "elect", "break-streams"}

// mayFail begins a fault at one chance in odds. It is called at the steps of an erasure.
func (w *world) mayFail(odds int) {
	chosen := w.Plan.Chosen(faultNames)
	clusters := w.liveClusters()
	if w.Faulty.Err() != nil || len(chosen) == 0 || len(clusters) == 0 || !model.OneIn(odds) {
		return
	}

	w.mu.Lock()
	w.events++
	isAllowed := w.events <= w.Plan.Value("events")
	w.mu.Unlock()

	if isAllowed {
		kind := model.Pick(chosen...)
		w.Count("fault " + kind)
		w.changes.Go(func() { w.cause(kind, model.Pick(clusters...)) })
	}
}

// cause returns when a fault has ended. Each also gives one silo new lags.
func (w *world) cause(kind string, c *linked.Cluster) {
	serving := c.Serving()
	if len(serving) == 0 {
		return
	}

	model.Pick(serving...).DrawLags()
	others := slices.DeleteFunc(slices.Clone(w.Regions()), func(r *linked.Region) bool { return r == c.Region })
	duration := model.UpTo(model.Pick(time.Second, 4*time.Second))

	switch kind {
	case "cut-regions":
		for _, other := range others[:model.Pick(1, len(others))] {
			defer w.Cut(other, c.Region)()
			if model.OneIn(2) {
				defer w.Cut(c.Region, other)()
			}
		}
		w.Hold(duration)
	case "crash":
		model.Pick(serving...).Crash()
	case "partition":
		model.Pick(serving...).Isolate(duration)
	case "elect":
		c.Depose()
	case "break-streams":
		for range 4 {
			w.BreakStreams(model.Pick(others...), c.Region)
			w.hold(duration / 4)
		}
	}
}

func (w *world) silosOf(r *linked.Region) int {
	if r == w.Regions()[0] {
		return w.Plan.Value("first-silos")
	}

	return w.Plan.Value("other-silos")
}

// startInitialRegions starts all regions but a late one. Users are routed to them even before they have met.
func (w *world) startInitialRegions() {
	initialRegions := w.Regions()
	if w.Plan.Value("last-region") != plan.FoundingRegion {
		initialRegions = initialRegions[:len(initialRegions)-1]
	}

	if w.Plan.On("late-contact") {
		w.changes.Go(w.delayFirstContact)
	}

	for _, r := range initialRegions {
		w.open(r.Bootstrap(w.silosOf(r)))
	}
}

// delayFirstContact cuts all links for longer than a new region waits for answers.
func (w *world) delayFirstContact() {
	for _, sender := range w.Regions() {
		for _, receiver := range w.Regions() {
			if sender != receiver {
				defer w.Cut(sender, receiver)()
			}
		}
	}

	w.Hold(6 * time.Second)
}

// changeTopology starts the late region, and restores one, if the plan says so.
func (w *world) changeTopology() {
	if last := w.Regions()[len(w.Regions())-1]; last.Cluster() == nil {
		w.hold(3 * time.Second)
		w.Count("a region starts late")
		w.openWhenCaughtUp(last.Bootstrap(w.silosOf(last)))
	}

	if w.Plan.On("restored") {
		w.restore(model.Pick(w.Regions()...))
	}
}

// restore takes a backup of a region, and later replaces the region by that.
func (w *world) restore(r *linked.Region) {
	old := r.Cluster()
	w.hold(2 * time.Second)

	var backup *linked.Backup
	w.eventually("recovery", func() (err error) {
		if !old.Ledger().Region().Founded { // The others would take the restored cluster for a stranger.
			return fmt.Errorf("%s is not a region yet", old.ID)
		}

		backup, err = old.Backup()
		if err == nil && len(backup.Missing) > 0 {
			return fmt.Errorf("the backup of %s is partial", old.ID)
		}
		return err
	})
	w.hold(3 * time.Second)

	w.Count("a region is restored")
	old.Kill()
	w.openWhenCaughtUp(r.Restore(backup, 1))
}

// openWhenCaughtUp routes users to a cluster when its links work, and it has all that the others had at its start.
func (w *world) openWhenCaughtUp(c *linked.Cluster) {
	for _, other := range w.liveClusters() {
		region := other.Ledger().Region()
		written := region.Has()

		w.eventually("recovery", func() error {
			own := c.Ledger().Region()
			if !own.Serves() || !own.Has().Covers(written) {
				return fmt.Errorf("%s lacks writes of %s", c.ID, other.ID)
			}
			return nil
		})
	}

	w.eventually("recovery", func() error { return awaitSilos(c) })
	w.open(c)
}

func (w *world) open(c *linked.Cluster) {
	w.Note("* users are routed to %s", c.ID)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.clusters[c].open = true
}
