package silos

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// This file starts, links, adds and restores regions, as docs/regions.md advises.

// restoredDir is the directory of the silo that starts from a backup.
const restoredDir = "restored"

// regionNames returns the names of all regions that the plan has.
func (w *world) regionNames() []string {
	return []string{"a", "b", "c"}[:min(w.plan.Value("linked-regions"), 3)]
}

// initialRegionNames returns the names of the regions that run before the faults.
func (w *world) initialRegionNames() []string {
	names := w.regionNames()
	if len(names) > 1 && w.plan.Value("last-region") != plan.FoundingRegion {
		return names[:len(names)-1]
	}

	return names
}

// addsRegion reports whether the initial regions begin without the address of the last region.
func (w *world) addsRegion() bool {
	return len(w.regionNames()) > 2 && w.plan.Value("last-region") == plan.AddedRegion
}

func (w *world) setNames(names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.names = names
}

func (w *world) silosOf(name string) int {
	if name == "a" {
		return w.plan.Value("first-silos")
	}

	return w.plan.Value("other-silos")
}

// bootstrap starts the initial regions. If they begin unlinked, people log in before the silos restart with their links.
func (w *world) bootstrap() {
	w.links = links{cuts: map[link]int{}, conns: map[link][]net.Conn{}}

	names := w.regionNames()
	if w.addsRegion() {
		names = w.initialRegionNames()
	}

	beginsUnlinked := len(names) > 1 && w.plan.On("unlinked")
	if !beginsUnlinked {
		w.setNames(names)
	}
	if len(names) > 1 && w.plan.On("late-contact") {
		w.beginFault("late-contact", w.delayFirstContact)
	}

	var starts sync.WaitGroup
	for _, name := range w.initialRegionNames() {
		r := w.newRegion(name, w.silosOf(name))
		r.open.Store(true)
		starts.Go(r.start)
	}
	starts.Wait()

	if beginsUnlinked {
		for _, p := range w.allPeople() {
			p.useUnlinkedClusters()
		}
		w.restartWith(names)
	}
}

// delayFirstContact cuts all links for longer than a new region waits for answers.
func (w *world) delayFirstContact() {
	for _, receiver := range w.regionNames() {
		for _, sender := range w.regionNames() {
			defer w.links.cut(link{receiver, sender})()
		}
	}

	time.Sleep(6 * time.Second)
	w.hold(6 * time.Second)
}

// restartWith gives all silos the addresses of some regions, one silo at a time.
func (w *world) restartWith(names []string) {
	w.Note("* the silos restart with the addresses of %v", names)
	w.setNames(names)

	for _, r := range w.allRegions() {
		for _, n := range r.members() {
			n.shutDown()
			r.awaitSilos()
		}
	}
}

// changeTopology starts the last region, and restores one, if the plan says so.
func (w *world) changeTopology() {
	names := w.regionNames()
	if len(names) == 1 {
		w.sharedAt.Store(0)
		return
	}

	switch initial := len(w.initialRegionNames()); {
	case initial == 1:
	case initial < len(names) && !w.addsRegion():
		w.awaitLinksOfSome()
	default:
		w.awaitLinks()
	}

	if len(w.initialRegionNames()) < len(names) {
		w.hold(model.Pick(time.Second, 5*time.Second))
		if w.addsRegion() {
			w.restartWith(names)
		}

		last := names[len(names)-1]
		w.Count("a region starts late")
		w.startLinked(w.newRegion(last, w.silosOf(last)))
	}

	if w.plan.On("restored") {
		w.restore(model.Pick(w.allRegions()...))
	}
}

// startLinked starts a region beside running ones, and routes users to it when its links work.
func (w *world) startLinked(r *region) {
	r.start()
	w.awaitLinks()

	w.Note("* users are routed to %s", r.name)
	r.open.Store(true)
}

// restore takes a backup of a region, and later replaces the region by that.
func (w *world) restore(old *region) {
	var taken *backup
	w.eventually("recovery", func(ctx context.Context) (err error) {
		taken, err = old.takeBackup(ctx)
		return err
	})
	w.hold(model.Pick(2*time.Second, faultTime))

	w.Note("* %s is destroyed, and restored from %s", old.name, taken.dir)
	w.Count("a region is restored")
	w.mu.Lock()
	w.regions = slices.DeleteFunc(w.regions, func(r *region) bool { return r == old })
	w.mu.Unlock()

	old.destroy()
	for _, n := range old.members() {
		n.crash()
	}

	_, err := cluster.RestoreBackup(taken.dir, restoredDir)
	if err != nil {
		w.Fail("recovery", "cannot restore %s: %v", taken.dir, err)
	}

	r := w.newRegion(old.name, 1)
	r.backup = taken
	w.startLinked(r)
}

// sharingPause is longer than the leader of a ledger waits before it shares its principals.
const sharingPause = 1200 * time.Millisecond

// awaitLinks waits until the regions that run have each other's principals.
func (w *world) awaitLinks() { w.eventually("recovery", w.confirmLinks) }

// awaitLinksOfSome is awaitLinks for a time when the regions have the address of one that has not started. It gives up some time
// after the faults. The deletion of an account waits for that region, and its retries may keep overflowing a short log.
func (w *world) awaitLinksOfSome() {
	giveUpAt := time.Now().Add(2 * faultTime)

	w.eventually("recovery", func(ctx context.Context) error {
		if time.Now().After(giveUpAt) {
			return nil
		}
		return w.confirmLinks(ctx)
	})
}

// confirmLinks records that the regions have each other's principals, or returns an error. A region reports no warning before it
// begins to share those, so the status must be good twice.
func (w *world) confirmLinks(ctx context.Context) error {
	for range 2 {
		time.Sleep(sharingPause)

		err := w.checkLinks(ctx)
		if err != nil {
			w.Note("the links do not work yet: %v", err)
			return err
		}
	}

	w.Note("the links work")
	w.sharedAt.CompareAndSwap(never, w.Tick())

	return nil
}

// checkLinks returns an error unless the regions that run have all writes of each other, and have shared their principals.
func (w *world) checkLinks(ctx context.Context) error {
	regions := w.allRegions()

	for _, r := range regions {
		status, err := r.status(ctx)
		if err != nil {
			return err
		}

		isSharing := func(warning string) bool { return strings.Contains(warning, "are being shared") }
		if i := slices.IndexFunc(status.Warnings, isSharing); i >= 0 {
			return fmt.Errorf("%s warns: %s", r.name, status.Warnings[i])
		}

		for _, other := range regions {
			works := func(l cluster.LinkReport) bool { return l.Region == other.name && l.State == "works" && l.Behind == 0 }
			if other != r && !slices.ContainsFunc(status.Region.Links, works) {
				return fmt.Errorf("%s lacks writes of %s: %+v", r.name, other.name, status.Region.Links)
			}
		}
	}

	return nil
}

// status returns a report that has the region's links.
func (r *region) status(ctx context.Context) (*cluster.Report, error) {
	status, err := r.admin.Inspect(ctx, cluster.Inspection{})
	if err != nil {
		return nil, err
	}
	if status.Region == nil {
		return nil, fmt.Errorf("the status of %s shows no links", r.name)
	}

	return status, nil
}
