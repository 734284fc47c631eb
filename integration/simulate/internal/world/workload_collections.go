package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

func startSets(w *world) workload {
	var all []*collection
	followed := map[string]*collection{} // by views and processes
	for _, key := range w.keys() {
		followed[key] = w.newSet(app.Tags, key)
		all = append(all, followed[key])
		if w.plan.On("replica-counts") {
			all = append(all, w.newSet(pick(app.TagsOnOne, app.TagsOnTwo, app.TagsEverywhere), key))
		}
	}

	w.useCollections(all)
	w.keepReading(app.TagCounts)
	checkWatch := w.watchSet(followed["k0"], app.Tags.At(w.main.client, "k0"))
	return workload{checkRestored: checkCollections(all...), check: func() {
		values := w.checkConvergence(all)
		final := books{}
		for key, c := range followed {
			final[key] = values[c]
		}

		checkWatch(final["k0"])
		w.checkView(app.TagCounts, final)
		w.checkProcesses(final)
	}}
}

func startMaps(w *world) workload {
	all := []*collection{w.newMap("k0"), w.newMap("k1")}
	w.useCollections(all)
	checkQuery := w.watchQuery(all[0], "k0")
	checkWatchers := watchByHTTP(w, all[0].name, func(shown map[int64]int64) error {
		return all[0].compare(slices.Collect(maps.Values(shown)), func(*element, *operation) bool { return false })
	})
	return workload{checkRestored: checkCollections(all...), check: func() {
		final := w.checkConvergence(all)[all[0]]
		checkQuery(final)
		checkWatchers(func(shown map[int64]int64) error {
			return all[0].compareWatch(slices.Sorted(maps.Values(shown)), final)
		})
	}}
}

func startTexts(w *world) workload {
	all := []*collection{w.newText("k0"), w.newText("k1")}
	w.useCollections(all)
	return workload{checkRestored: checkCollections(all...), check: func() { w.checkConvergence(all) }}
}

// useCollections writes and reads at all levels, and with a session token.
func (w *world) useCollections(all []*collection) {
	for _, c := range all {
		w.survivorChecks.add(c.noteSurvivors)
	}

	w.repeat(3, 400*time.Millisecond, func() { pick(all...).writeAtLevel() })
	w.repeat(2, 300*time.Millisecond, func() { pick(all...).readAtLevel() })
	token, err := variable.ResumeSession("")
	w.verify("sessions", err)
	user := &tokenUser{world: w, token: token, seen: map[*operation]bool{}}
	w.repeat(1, 300*time.Millisecond, func() {
		user.write(pick(all...))
		user.read(pick(all...))
	})
}

// checkConvergence also checks that each collection can be read at the level All again. It returns their values.
func (w *world) checkConvergence(all []*collection) map[*collection][]int64 {
	final := map[*collection][]int64{}
	for _, c := range all {
		w.eventually("recovery", func(ctx context.Context) error {
			_, err := c.read(variable.WithLevel(ctx, variable.All), w.main.client)
			return err
		})
		final[c] = c.awaitConvergence("convergence", w.main)
	}

	return final
}

func (c *collection) writeAtLevel() {
	level := pick(variable.One, variable.One, variable.Majority, variable.Majority, variable.All)
	e := c.beginAdd(fmt.Sprint("with level ", level), level)
	added := c.w.do(e.added, func(ctx context.Context, at grains.Caller) error {
		return c.add(variable.WithLevel(ctx, level), at, e.added.id)
	})

	// A removal at the level One might not see the addition.
	if added && level != variable.One && oneIn(3) && c.w.hold(upTo(time.Second)) {
		c.w.do(c.beginRemove(e), func(ctx context.Context, at grains.Caller) error {
			return c.remove(variable.WithLevel(ctx, level), at, e.added.id)
		})
	}
}

// readAtLevel checks that a read shows each write whose quorum overlaps its own.
func (c *collection) readAtLevel() {
	level := pick(variable.One, variable.Majority, variable.Majority, variable.All)
	o := c.w.begin("read %s with level %v", c.name, level)
	status := sync.OnceValue(fault{world: c.w, site: c.w.main}.status)
	c.checkRead("levels", o, func(ctx context.Context) context.Context { return variable.WithLevel(ctx, level) },
		func(e *element, write *operation) bool {
			overlap := level == variable.All || e.level == variable.All || level == variable.Majority && e.level == variable.Majority
			if !overlap || !c.w.acknowledgedBefore(o.id)(e, write) {
				return false
			}

			// After a failure, the level One goes on with new replicas, even if none of the earlier ones is up.
			excused := level == variable.One && mayHaveReplacedAll(c.replicas(), e.membership, status().Silos) && c.w.failures.mayExplain(e.began)
			return !excused
		})
}

// replicas returns the declared number of replicas, which is negative for variable.Everywhere.
func (c *collection) replicas() int {
	name, _, _ := strings.Cut(c.name, "/")
	kinds := app.Grains()
	kind := kinds[slices.IndexFunc(kinds, func(k grains.Kind) bool { return k.Name() == name })]
	return cmp.Or(kind.Variable().Replicas, view.DefaultReplicas)
}

// mayHaveReplacedAll reports whether all replicas of a variable may have been down at once since a membership, with another
// silo to replace them. The simulator does not see every membership, so it counts the silos that were down at any time since.
func mayHaveReplacedAll(replicas int, since *view.Table, now []cluster.SiloReport) bool {
	silos, stayed := len(since.Members), 0
	for _, s := range now {
		_, known := since.Member(s.ID)
		if !known {
			silos++
		}
		if s.State != view.Dead.String() && (!known || s.Since <= since.Number) {
			stayed++
		}
	}

	return replicas > 0 && silos > replicas && silos-stayed >= replicas
}

// checkRead reads at a random place, and compares the result with the model. It returns nil if the read fails.
func (c *collection) checkRead(checker string, o *operation, with func(context.Context) context.Context, mustShow visible) (got []int64) {
	ok := c.w.do(o, func(ctx context.Context, at grains.Caller) (err error) {
		got, err = c.read(with(ctx), at)
		return err
	})
	if !ok {
		return nil
	}

	if err := c.compare(got, mustShow); err != nil {
		c.w.fail(checker, "%v, but %v", o, err)
	}

	return got
}

// tokenUser moves from place to place with a session token. It must see all that it has written or read before.
type tokenUser struct {
	*world
	token *variable.Session
	seen  map[*operation]bool
}

func (u *tokenUser) with(ctx context.Context) context.Context {
	return variable.WithSession(ctx, u.token)
}

func (u *tokenUser) write(c *collection) {
	e := c.beginAdd("with the token", variable.One)
	u.seen[e.added] = u.do(e.added, func(ctx context.Context, at grains.Caller) error { return c.add(u.with(ctx), at, e.added.id) })
	if u.seen[e.added] && oneIn(4) {
		o := c.beginRemove(e)
		u.seen[o] = u.do(o, func(ctx context.Context, at grains.Caller) error { return c.remove(u.with(ctx), at, e.added.id) })
	}
}

func (u *tokenUser) read(c *collection) {
	o := u.begin("read %s with the token", c.name)
	got := c.checkRead("sessions", o, u.with, func(_ *element, write *operation) bool { return u.seen[write] })
	if errors.Is(o.answer.Load().err, variable.ErrSessionLost) && !u.diskAtRisk.Load() {
		u.fail("sessions", "nothing was lost, but %v", o)
	}

	for _, e := range c.elements.all() {
		if slices.Contains(got, e.added.id) {
			u.seen[e.added] = true
		} else if u.seen[e.added] && o.outcome() == succeeded {
			u.seen[e.removed.Load()] = true
		}
	}
}
