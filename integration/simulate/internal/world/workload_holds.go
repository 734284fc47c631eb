package world

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// In this workload, guests join and leave a team, while their devices hold and watch its variables. A hook lets only members
// read. A guest calls Hold once after it has joined, as a page does, and must get the copies without asking again.

const teamKey, guestPrefix = "team", "guest-"

type team struct {
	*world
	notes, rows *collection
}

// guest is a principal with one device.
type guest struct {
	*team
	name    string
	store   *store.Memory
	offline atomic.Bool
	conn    atomic.Pointer[deviceConn]
	watches bool // A watch fetches its variable, and so would hide a lost hold. Therefore only some guests have one.
	watched atomic.Pointer[[]int64]

	// Only one goroutine at a time uses these.
	node      *edge.Node
	stopWatch func()
	changes   int64 // how often it has joined or left; a member has an odd number
	changing  bool  // the next change may be committed
}

// membershipOf has the numbers of a guest's changes. It only grows, so a change that commits late undoes no later one.
func membershipOf(p variable.Place, guest string) *variable.SetHandle[int64] {
	if guest[len(guest)-1]%2 == 0 {
		return app.TagsEverywhere.At(p, guest)
	}
	return app.Notes.At(p, guest)
}

// onlyMembersRead is the hook Config.AuthorizeRead for guests.
func onlyMembersRead(ctx context.Context, r grains.Reading) error {
	if !strings.HasPrefix(r.Principal, guestPrefix) {
		return nil
	}

	changes, err := elementsOf(ctx, membershipOf(grains.HookOf(ctx), r.Principal))
	if err == nil && (len(changes) == 0 || slices.Max(changes)%2 == 0) {
		return errors.New("only members of the team read")
	}

	return err
}

func startHolds(w *world) workload {
	t := &team{world: w, notes: w.newSet(app.Notes, teamKey), rows: w.newMap(teamKey)}
	w.repeat(1, 500*time.Millisecond, func() {
		c := pick(t.notes, t.rows)
		o := c.beginAdd("for the team", variable.Majority).added
		w.do(o, func(ctx context.Context, at grains.Caller) error {
			return c.add(variable.WithLevel(ctx, variable.Majority), at, o.id)
		})
	})

	var guests []*guest
	for i := range 6 {
		g := &guest{team: t, name: fmt.Sprint(guestPrefix, i), store: store.NewMemory(), watches: i < 2}
		g.open()
		guests = append(guests, g)
		w.repeat(1, 600*time.Millisecond, g.step)
	}

	return workload{check: func() { t.check(guests) }}
}

func (g *guest) open() {
	var err error
	g.node, err = edge.Open(context.Background(), edge.Config{
		Grains: app.Shared(),
		Store:  g.store,
		Sync:   "wss://" + g.main.name,
		Dial:   g.dial,
		Logger: g.logger(g.name),
	})

	g.verify("holds", err)
	ctx, stop := context.WithCancel(g.alive)
	var watching sync.WaitGroup
	if g.watches {
		watching.Go(func() { g.watch(ctx) })
	}

	g.stopWatch = func() {
		stop()
		watching.Wait()
	}
}

func (g *guest) close() {
	g.stopWatch()
	g.verify("shutdown", g.node.Close())
}

func (g *guest) dial(context.Context, string) (session.Conn, error) {
	if g.offline.Load() {
		return nil, errors.New("the device is offline")
	}

	conn, err := g.main.dialSession(g.name)
	if err != nil {
		return nil, err
	}

	g.conn.Store(conn)
	return conn, nil
}

// watch notes what a watch shows. It has no deadline, and begins again only after an error.
func (g *guest) watch(ctx context.Context) {
	for backoff.Sleep(ctx, upTo(300*time.Millisecond)) {
		var shown []int64
		for change, err := range app.Notes.At(g.node, teamKey).Watch(ctx, nil) {
			if err != nil {
				break
			}

			next := slices.DeleteFunc(slices.Concat(shown, change.Added), func(id int64) bool { return slices.Contains(change.Removed, id) })
			shown = next
			g.watched.Store(&next)
		}

		g.watched.Store(nil)
	}
}

func (g *guest) isMember() bool { return g.changes%2 == 1 && !g.changing }

func (g *guest) step() {
	switch {
	case oneIn(6):
		g.offline.Store(!g.offline.Load() && oneIn(2))
		g.note("* %s loses its connection, and is offline: %v", g.name, g.offline.Load())
		if conn := g.conn.Load(); conn != nil {
			conn.Close()
		}
	case oneIn(20):
		g.note("* %s restarts", g.name)
		g.close()
		g.verify("holds", g.store.Open())
		g.open()
	case g.isMember() && oneIn(3), !g.isMember() && oneIn(2):
		o := g.begin("change the membership of %s, for the time %d", g.name, g.changes+1)
		g.changing = true
		if g.do(o, g.commitChange) {
			g.changed()
		}
	case !g.isMember():
		g.holdOnce()
	}
}

func (g *guest) commitChange(ctx context.Context, c grains.Caller) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error { return membershipOf(c, g.name).Add(ctx, g.changes+1) })
}

// changed follows a committed change. A new member calls Hold, and the silos are told to check a former one.
func (g *guest) changed() {
	g.changes = g.changes + 1
	g.changing = false
	if g.isMember() {
		g.holdOnce()
		return
	}

	g.work.Go(func() { // The guest may join again meanwhile.
		g.note("* %s is checked again: %v", g.name, g.within("a revocation", longestTimeout, g.revoke))
	})
}

func (g *guest) revoke(ctx context.Context) error {
	p, err := g.main.anySilo()
	if err != nil {
		return err
	}
	if oneIn(2) {
		return p.silo.Revoke(ctx, g.name)
	}

	return errors.Join(p.silo.Recheck(ctx, app.Notes.At(p.silo, teamKey).ID()), p.silo.Recheck(ctx, app.Rows.At(p.silo, teamKey).ID()))
}

func (g *guest) holdAll(ctx context.Context) error {
	return g.node.Hold(ctx, app.Notes.At(g.node, teamKey), app.Rows.At(g.node, teamKey))
}

// holdOnce calls Hold, sometimes with a deadline that leaves its request under way.
func (g *guest) holdOnce() {
	o := g.begin("hold for %s, which is a member: %v", g.name, g.isMember())
	err := g.within(o.what, pick(upTo(time.Millisecond), time.Second, longestTimeout), g.holdAll)
	g.finish(o, g.name, err)

	switch refused := errors.Is(err, grains.ErrDenied); {
	case refused && g.isMember():
		g.fail("holds", "%s has joined before %v", g.name, o)
	case refused:
		g.count("a hold is refused")
	case err == nil && g.changes == 0 && !g.changing:
		g.fail("holds", "%s has never joined, but %v", g.name, o)
	}
}

// check requires that those who are no members are refused, and lets them join. Then all must get a last write.
func (t *team) check(guests []*guest) {
	for _, g := range guests {
		g.offline.Store(false)
		if g.isMember() {
			continue
		}

		if !g.changing {
			t.eventually("holds", g.isRefused)
		}

		for !g.isMember() {
			t.eventually("holds", func(ctx context.Context) error { return g.commitChange(ctx, t.main.client) })
			g.changed()
		}
	}

	t.work.Wait()
	t.notes.addInEach("holds", t.main)
	t.rows.addInEach("holds", t.main)
	notes := t.notes.awaitConvergence("convergence", t.main)
	rows := t.rows.awaitConvergence("convergence", t.main)
	for _, g := range guests {
		t.eventually("holds", func(ctx context.Context) error { return g.shows(ctx, notes, rows) })
		g.close()
	}
}

func (g *guest) isRefused(ctx context.Context) error {
	if err := g.revoke(ctx); err != nil {
		return err
	}
	if err := g.holdAll(ctx); !errors.Is(err, grains.ErrDenied) {
		return fmt.Errorf("%s is no member, and its Hold returns %v", g.name, err)
	}

	return nil
}

// shows checks that the device has the copies, with all that the silos have. It reads only then, because a read would fetch them.
func (g *guest) shows(ctx context.Context, notes, rows []int64) error {
	if held := g.node.Held(); len(held) < 2 {
		return fmt.Errorf("%s has called Hold as a member, and has only the copies %v. Its status is %+v", g.name, held, g.node.Status())
	}

	gotNotes, notesErr := g.notes.read(ctx, g.node)
	gotRows, rowsErr := g.rows.read(ctx, g.node)
	if err := errors.Join(notesErr, rowsErr); err != nil {
		return fmt.Errorf("%s: %w", g.name, err)
	}
	if !hasAll(gotNotes, notes) || !hasAll(gotRows, rows) {
		return fmt.Errorf("%s shows %v and %v, and the silos have %v and %v", g.name, gotNotes, gotRows, notes, rows)
	}
	if watched := g.watched.Load(); g.watches && (watched == nil || !hasAll(*watched, notes)) {
		return fmt.Errorf("the watch of %s shows %v, and the silos have %v", g.name, watched, notes)
	}

	return nil
}

// hasAll allows further ids, because a device may have seen an unacknowledged write whose disk was then lost.
func hasAll(got, want []int64) bool {
	return !slices.ContainsFunc(want, func(id int64) bool { return !slices.Contains(got, id) })
}
