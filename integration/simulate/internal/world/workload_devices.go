package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// devices are edge nodes that write while they go offline, lose answers and crash. They share their variables.
type devices struct {
	*world
	shared  []*collection
	grouped []groupedSet // Groups add each id to all of these.
	board   *board       // Silos edit it too.
	counts  list[*operation]
}

// groupedSet is a set that only groups change.
type groupedSet struct {
	*collection
	family setFamily
	key    string
}

const deviceKey = "devices"

type device struct {
	*devices
	name  string
	store *store.Memory
	node  *edge.Node // Only the device's own goroutine uses it, and the check afterwards.
	holds bool

	offline atomic.Bool
	conn    atomic.Pointer[deviceConn]
}

func startDevices(w *world) workload {
	l := &devices{world: w}
	addGrouped := func(family setFamily, keys ...string) {
		for _, key := range keys {
			l.grouped = append(l.grouped, groupedSet{w.newSet(family, key), family, key})
		}
	}

	addGrouped(app.Notes, "left", "right")
	if w.plan.On("replica-counts") { // Then the failure of any silo is likely to replace all replicas of one of the sets.
		addGrouped(app.TagsOnOne, "north", "east", "south", "west")
	}

	l.shared = []*collection{w.newSet(app.Notes, deviceKey), w.newMap(deviceKey), w.newText(deviceKey)}
	l.board = &board{w: w, family: app.Cards, key: deviceKey}
	w.repeat(1, time.Second, func() { l.board.editAt(w.main) })

	var all []*device
	for i := range pick(2, 3) {
		d := &device{devices: l, name: fmt.Sprint("device-", i), store: store.NewMemory()}
		d.open()
		all = append(all, d)
		w.repeat(1, 400*time.Millisecond, d.step)
	}

	return workload{check: func() { l.check(all) }}
}

func (d *device) open() {
	var urls []string
	for i := range d.main.size {
		urls = append(urls, "wss://"+d.main.addr(i))
	}

	config := edge.Config{Grains: app.Shared(), Store: d.store, Sync: strings.Join(urls, ","), Dial: d.dial, Logger: d.logger(d.name)}
	var err error
	d.node, err = edge.Open(context.Background(), config)
	d.verify("devices", err)
}

func (d *device) dial(context.Context, string) (session.Conn, error) {
	if d.offline.Load() {
		return nil, errors.New("the device is offline")
	}

	conn, err := d.main.dialSession(d.name)
	if err != nil {
		return nil, err
	}

	d.conn.Store(conn)
	return conn, nil
}

// dialSession connects a principal to any silo that serves, as through a load balancer.
func (s *site) dialSession(principal string) (*deviceConn, error) {
	p, err := s.anySilo()
	if err != nil {
		return nil, err
	}

	conn := &deviceConn{Conn: p.silo.EdgePipe(principal), to: p}
	context.AfterFunc(p.connected, func() { conn.Close() })
	s.w.note("* %s connects to %s", principal, p.name)

	return conn, nil
}

// deviceConn loses what a crashed silo sends, and everything from the moment at which deaf is set.
type deviceConn struct {
	session.Conn
	to   *process
	deaf atomic.Bool
}

func (c *deviceConn) Read(ctx context.Context) ([]byte, error) {
	for {
		if frame, err := c.Conn.Read(ctx); err != nil || !c.deaf.Load() && !c.to.dead.Load() {
			return frame, err
		}
	}
}

func (d *device) setOffline(offline bool) {
	d.offline.Store(offline)
	if conn := d.conn.Load(); conn != nil {
		conn.Close()
	}
}

func (d *device) holdAll(ctx context.Context) error {
	n := d.node
	held := []edge.Holdable{
		app.Notes.At(n, deviceKey), app.Rows.At(n, deviceKey), app.Texts.At(n, deviceKey), app.Hits.At(n, deviceKey), d.board.at(n),
	}
	for _, set := range d.grouped {
		held = append(held, set.family.At(n, set.key))
	}

	return n.Hold(ctx, held...)
}

func (d *device) step() {
	switch {
	case !d.holds:
		d.holds = d.within("Hold", 3*time.Second, d.holdAll) == nil
	case oneIn(10):
		d.setOffline(!d.offline.Load())
		d.note("* %s is offline: %v", d.name, d.offline.Load())
	case oneIn(25):
		d.note("* %s loses answers", d.name)
		d.conn.Load().deaf.Store(true)
	case oneIn(25):
		d.crash()
	default:
		pick(d.edit, d.edit, d.increment, d.group, d.editCards, d.editCards)()
	}
}

// crash cuts the power of the device while it may be storing a group.
func (d *device) crash() {
	d.note("* %s crashes", d.name)
	var writing sync.WaitGroup
	writing.Go(d.writeGroup)

	for range rand.IntN(6) {
		runtime.Gosched()
	}

	d.store.Crash()
	writing.Wait()
	wasOffline := d.offline.Load()
	d.setOffline(true)
	d.note("* %s has closed: %v", d.name, d.node.Close())
	d.offline.Store(wasOffline)
	d.verify("devices", d.store.Open())
	d.open()
}

func (d *device) write(o *operation, f func(ctx context.Context) error) bool {
	return d.finish(o, d.name, d.within(o.what, 3*time.Second, f))
}

// edit adds an element, and sometimes removes it again. The device must show all its own writes, also after a crash.
func (d *device) edit() {
	c := pick(d.shared...)
	e := c.beginAdd("on a device", variable.Majority)
	if d.write(e.added, func(ctx context.Context) error { return c.add(ctx, d.node, e.added.id) }) && oneIn(3) {
		d.hold(upTo(pick(0, 500*time.Millisecond)))
		d.write(c.beginRemove(e), func(ctx context.Context) error { return c.remove(ctx, d.node, e.added.id) })
	}

	err := c.compare(d.shows(c), func(_ *element, write *operation) bool {
		return write.outcome() == succeeded && write.answer.Load().place == d.name
	})
	if err != nil {
		d.fail("devices", "%s reads %s, but %v", d.name, c.name, err)
	}
}

// shows reads a variable that the device holds, which must work offline too.
func (d *device) shows(c *collection) (ids []int64) {
	d.verify("devices", d.within("a read on "+d.name, 3*time.Second, func(ctx context.Context) (err error) {
		ids, err = c.read(ctx, d.node)
		return err
	}))
	return ids
}

// editCards makes an edit, or a group of two. What the device shows afterwards must reflect all its own edits.
func (d *device) editCards() {
	b, edits := d.board, d.board.beginBatch(onDevice)
	b.finish(d.name, d.within(edits[0].what, 3*time.Second, func(ctx context.Context) error {
		if len(edits) == 1 {
			return b.apply(ctx, d.node, edits...)
		}
		return d.node.Group(ctx, func(ctx context.Context) error { return b.apply(ctx, d.node, edits...) })
	}), edits...)

	d.verify("records", d.within("a read on "+d.name, 3*time.Second, func(ctx context.Context) error {
		got, err := pick(b.read, b.query)(ctx, d.node)
		if err == nil {
			err = b.compare(got, madeAt(d.name, d.durableBefore(never)))
		}

		if err != nil {
			return fmt.Errorf("on %s: %w", d.name, err)
		}

		return nil
	}))
}

func (d *device) increment() {
	o := d.begin("count on a device")
	d.counts.add(o)
	if !d.write(o, func(ctx context.Context) error { return app.Hits.At(d.node, deviceKey).Add(ctx, 1) }) {
		d.fail("devices", "a write needs no silo, but %v", o)
	}
}

// writeGroup adds one id or two to all grouped sets at once.
func (d *device) writeGroup() {
	var additions []*operation
	for range pick(1, 2) {
		e := d.grouped[0].beginAdd("in a group", variable.Majority)
		for _, set := range d.grouped[1:] {
			set.elements.add(e)
		}

		additions = append(additions, e.added)
	}

	err := d.within("a group", 3*time.Second, func(ctx context.Context) error {
		return d.node.Group(ctx, func(ctx context.Context) (err error) {
			for _, o := range additions {
				for _, set := range d.grouped {
					err = errors.Join(err, set.add(ctx, d.node, o.id))
				}
			}

			return err
		})
	})

	for _, o := range additions {
		d.finish(o, d.name, err)
	}
}

// group writes a group, and reads all grouped sets in a random order. Each must have all that the one before it had.
func (d *device) group() {
	d.writeGroup()

	var earlier groupedSet
	var earlierIDs []int64
	for _, i := range rand.Perm(len(d.grouped)) {
		set := d.grouped[i]
		ids := d.shows(set.collection)
		for _, id := range earlierIDs {
			if !slices.Contains(ids, id) {
				d.fail("groups", "%s shows the group %d in %s, and not in %s", d.name, id, earlier.name, set.name)
			}
		}

		earlier = set
		earlierIDs = ids
	}
}

func (l *devices) check(all []*device) {
	for _, d := range all {
		d.setOffline(false)
		l.eventually("devices", func(ctx context.Context) error {
			if _, err := d.node.Online(ctx); err != nil {
				return fmt.Errorf("%s: %w", d.name, err)
			}
			return errors.Join(d.holdAll(ctx), d.node.Flush(ctx))
		})

		if refused := d.node.Refused(); len(refused) > 0 {
			l.fail("devices", "there are no rules, but a change of %s was refused: %v", d.name, refused[0])
		}
	}

	collections := slices.Clone(l.shared)
	for _, set := range l.grouped {
		collections = append(collections, set.collection)
	}

	for _, c := range collections {
		final := c.awaitConvergence("devices", l.main)
		for _, d := range all {
			l.eventually("devices", func(ctx context.Context) error { return c.expect(ctx, d.node, final) })
		}
	}

	finalCards := l.board.awaitConvergence(l.main)
	for _, d := range all {
		l.eventually("records", func(ctx context.Context) error {
			got, err := l.board.query(ctx, d.node)
			return l.board.expect(finalCards, got, err)
		})
	}

	first := all[0].shows(l.grouped[0].collection)
	for _, set := range l.grouped[1:] {
		if ids := all[0].shows(set.collection); !slices.Equal(first, ids) {
			l.fail("groups", "the groups have added %v to %s, and %v to %s", first, l.grouped[0].name, ids, set.name)
		}
	}

	want := int64(len(l.counts.all()))
	for _, d := range all {
		l.eventually("devices", func(ctx context.Context) error {
			if n, err := app.Hits.At(d.node, deviceKey).Value(ctx); err != nil || n != want {
				return cmp.Or(err, fmt.Errorf("%s shows the count %d, which should be %d", d.name, n, want))
			}
			return nil
		})

		l.verify("shutdown", d.node.Close())
	}
}
