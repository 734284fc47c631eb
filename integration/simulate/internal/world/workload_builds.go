package world

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// catalog writes global variables with the builds of builds.go, while each region upgrades and rolls back on its own.
type catalog struct {
	*world
	items, tags *collection
	writers     sync.Map // the *build that has written each item, by its id
}

func startBuilds(w *world) workload {
	c := &catalog{world: w, tags: w.newTags()}
	c.items = &collection{w: w, name: "the items of the catalog", add: c.setItem, read: c.readItems}

	for _, s := range w.sites {
		w.repeat(1, 7*time.Second, func() { c.deploy(s) })
	}

	w.repeat(2, 500*time.Millisecond, func() {
		at := pick(w.sites...).anyPlace()
		o := c.items.beginAdd("with the build "+w.buildAt(at.Caller).name, variable.Majority).added
		w.doAt(at, o, func(ctx context.Context, p grains.Caller) error { return c.setItem(ctx, p, o.id) })
	})

	w.repeat(1, 500*time.Millisecond, func() {
		w.doAt(pick(w.sites...).anyPlace(), w.begin("read-items"), func(ctx context.Context, p grains.Caller) error {
			_, err := c.readItems(ctx, p)
			return err
		})
	})

	if w.hasConflict() {
		return workload{check: c.checkConflict}
	}

	w.repeat(1, time.Second, c.addTag)
	return workload{check: c.checkUpgrade}
}

// deploy upgrades a region or rolls it back, one silo at a time.
func (c *catalog) deploy(s *site) {
	if s.build.Load() == firstBuild {
		s.setBuild(s.newerBuild())
	} else {
		s.setBuild(firstBuild)
	}

	for s.rollOut(c.faulty) != nil && c.hold(100*time.Millisecond) {
	}
}

func (c *catalog) setItem(ctx context.Context, p variable.Place, id int64) error {
	b := c.buildAt(p)
	c.writers.Store(id, b)
	return b.setItem(ctx, p, id)
}

// readItems checks that an item has the reader's added field exactly if the same build has written it.
func (c *catalog) readItems(ctx context.Context, p variable.Place) ([]int64, error) {
	reader := c.buildAt(p)
	fields, err := reader.items(ctx, p)
	for id, field := range fields {
		var want int64
		if writer, _ := c.writers.Load(id); writer == reader && reader != firstBuild {
			want = id
		}
		if field != want {
			c.fail("schemas", "the build %s reads %d instead of %d in the added field of the item #%d", reader.name, field, want, id)
		}
	}

	return slices.Sorted(maps.Keys(fields)), err
}

// addTag writes the CRDT field of the second build. That must be refused while some region has never had that build.
func (c *catalog) addTag() {
	at := pick(c.sites...).anyPlace()
	if c.buildAt(at.Caller) != secondBuild {
		return
	}

	o := c.tags.beginAdd("with the build second", variable.Majority).added
	if !c.doAt(at, o, func(ctx context.Context, p grains.Caller) error { return c.tags.add(ctx, p, o.id) }) {
		return
	}

	for _, s := range c.sites {
		if !s.everSecond.Load() {
			c.fail("schemas", "%v, although the region %s has never had that field", o, s.name)
		}
	}
}

// finishDeployments waits until all silos have the build of their region.
func (c *catalog) finishDeployments() {
	for _, s := range c.sites {
		c.eventually("recovery", s.rollOut)
		c.eventually("recovery", s.healthy)
	}
}

// pausedOver returns nil if the status of a site has a paused link whose problem names one of the fields.
func pausedOver(ctx context.Context, s *site, fields ...string) error {
	links, err := s.links(ctx)
	explains := func(l cluster.LinkReport) bool {
		return l.State == "paused" && slices.ContainsFunc(fields, func(field string) bool { return strings.Contains(l.Problem, field) })
	}
	if err == nil && !slices.ContainsFunc(links, explains) {
		return fmt.Errorf("no link of %s is paused over one of the fields %v: %+v", s.name, fields, links)
	}

	return err
}

// awaitItemsOrPause waits until each region has all items, or says over which of the fields a link is paused.
func (c *catalog) awaitItemsOrPause(fields ...string) {
	for _, s := range c.sites {
		c.eventually("schemas", func(ctx context.Context) error {
			lacks := s.atEachPlace(ctx, func(ctx context.Context, p grains.Caller) error { return checkCollections(c.items)(ctx, p, never) })
			if lacks == nil {
				return nil
			}
			if err := pausedOver(ctx, s, fields...); err != nil {
				return fmt.Errorf("%w, and %w", lacks, err)
			}

			c.count("a link is paused over a field")
			return nil
		})
	}
}

// checkUpgrade first takes the builds as the faults have left them: a region that was rolled back may be unable to apply a tag.
// Then all regions are upgraded, and must converge.
func (c *catalog) checkUpgrade() {
	c.finishDeployments()
	c.awaitItemsOrPause("Tags", "catalog-card (field") // A build that lacks a field may know only its number.

	for _, s := range c.sites {
		s.setBuild(secondBuild)
	}

	c.finishDeployments()
	c.tags.addInEach("schemas", c.sites...)
	c.items.awaitConvergence("schemas", c.sites...)
	c.tags.awaitConvergence("schemas", c.sites...)
}

// checkConflict first takes the builds as the faults have left them. Then it deploys the conflict on both sides of a cut. A region
// that knows the other build already refuses its own. If both sides have theirs, each must report the conflict.
func (c *catalog) checkConflict() {
	c.finishDeployments()
	c.awaitItemsOrPause("Cents", "Stock")
	c.regionLinks.isolate(c.sites[len(c.sites)-1])

	for _, s := range c.sites {
		s.setBuild(s.newerBuild())
	}

	c.finishDeployments()
	c.regionLinks.isolate(nil)
	c.items.addInEach("schemas", c.sites...)

	running := map[*build][]*site{}
	for _, s := range c.sites {
		running[s.build.Load()] = append(running[s.build.Load()], s)
	}

	if running[secondBuild] != nil && running[branchBuild] != nil {
		c.count("conflicting builds run")
		for _, s := range slices.Concat(running[secondBuild], running[branchBuild]) {
			c.eventually("schemas", func(ctx context.Context) error { return pausedOver(ctx, s, "Cents", "Stock") })
		}
	}

	c.awaitItemsOrPause("Cents", "Stock")
}
