package edge

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file has the part lost, which checks that each offline increment counts exactly once when the answer to its push is lost.
// The device's connection drops that answer and is cut, so the device must push again. In the end each silo and each device must
// show the sum of all increments.

type lostPlan struct {
	devices    int
	waves      int           // each ends with a lost answer
	increments int           // of each device in each wave
	rest       time.Duration // in which a late repetition would show
}

// convergeTime is how long the counter may take to show the sum everywhere.
const convergeTime = 15 * time.Second

// clicker is a device that increments the counter.
type clicker struct {
	*bench
	number int
	net    *network
	node   *edge.Node

	losing atomic.Bool   // the next answer to a push is lost
	gone   chan struct{} // capacity one: gets a value when that answer has been dropped

	made, sum, lost, reopened int64
}

// lost has devices increment a counter offline, and loses the answers to their pushes.
func (b *bench) lost(ctx context.Context) (err error) {
	p := b.plan.lost
	b.Say("%d devices make %d increments each", p.devices, p.waves*p.increments)
	all := make([]*clicker, p.devices)
	g, running := errgroup.WithContext(ctx)
	for i := range all {
		all[i] = &clicker{bench: b, number: i, gone: make(chan struct{}, 1)}
		g.Go(func() error { return all[i].run(running) })
	}

	err = g.Wait()
	var made, sum, lost, reopened int64
	for _, c := range all {
		if c.node != nil {
			defer func() { err = errors.Join(err, c.node.Close()) }()
		}

		made = made + c.made
		sum = sum + c.sum
		lost = lost + c.lost
		reopened = reopened + c.reopened
	}

	if err != nil {
		return err
	}

	// The sum must be shown twice in a row, with a rest in between.
	var values []int64
	var wrong int
	for right, end := 0, time.Now().Add(convergeTime); right < 2 && time.Now().Before(end); {
		if err := backoff.Wait(ctx, max(p.rest, 10*time.Millisecond)); err != nil {
			return err
		}

		values, err = b.counts(ctx, all)
		if err != nil {
			return err
		}

		wrong = 0
		for _, v := range values {
			if v != sum {
				wrong++
			}
		}

		right++
		if wrong > 0 {
			right = 0
		}
	}

	s := b.Section(fmt.Sprintf("offline increments on %d devices", p.devices), report.Row{"", "count"},
		"A lost answer is one that the silo has sent, and that the device has not got.")
	s.Rows = []report.Row{
		{"increments, by 1 to 9", made},
		{"answers lost", lost},
		{"stores opened again after a lost answer", reopened},
		{"sum of the increments", sum},
	}

	for i := range b.silos.Silos {
		s.Rows = append(s.Rows, report.Row{fmt.Sprint("the counter at silo ", i+1), values[i]})
	}

	b.AtMost(fmt.Sprintf("%d increments: silos and devices that do not show their sum, of %d", made, len(values)), float64(wrong), 0)
	b.AtLeast("answers that were lost", float64(lost), 1)
	return nil
}

// counts returns the counter's value at each silo, and then at each device.
func (b *bench) counts(ctx context.Context, all []*clicker) (values []int64, err error) {
	for _, p := range b.silos.Silos {
		v, err := ask(ctx, p, siloRequest{Counter: new(int64)})
		if err != nil {
			return nil, err
		}
		values = append(values, v)
	}

	for _, c := range all {
		v, err := things.Counters.At(c.node, 0).Value(ctx)
		if err != nil {
			return nil, err
		}
		values = append(values, v)
	}

	return values, nil
}

// run makes the increments, and leaves the node online.
func (c *clicker) run(ctx context.Context) (err error) {
	c.net, err = newNetwork(c.silos.roots)
	if err != nil {
		return err
	}
	if err := c.open(ctx); err != nil {
		return err
	}

	for status := range c.node.Watch(ctx) {
		if status.Online() {
			break
		}
	}

	if err := c.node.Hold(ctx, things.Counters.At(c.node, 0)); err != nil {
		return err
	}

	for wave := range c.plan.lost.waves {
		if err := c.wave(ctx, wave); err != nil {
			return fmt.Errorf("device %d: %w", c.number, err)
		}
	}

	c.net.heal()
	return rig.Flush(ctx, c.node)
}

// open opens the store, at another silo each time.
func (c *clicker) open(ctx context.Context) (err error) {
	user := "user-" + strconv.Itoa(c.number)
	config := deviceConfig(user, c.silos.url(c.number+int(c.reopened)), c.dial)
	config.Dir = filepath.Join(c.Dir, user)
	c.node, err = edge.Open(ctx, config)
	return err
}

// wave increments offline, pushes, and loses the answer. After that a third of the devices open their stores again. Half push
// once more, and the others take the unanswered changes into the next wave.
func (c *clicker) wave(ctx context.Context, wave int) error {
	if err := c.net.takeOffline(ctx, c.node); err != nil {
		return err
	}

	for range c.plan.lost.increments {
		amount := 1 + (int64(c.number)+c.made)%9
		if err := things.Counters.At(c.node, 0).Add(ctx, amount); err != nil {
			return err
		}

		c.made = c.made + 1
		c.sum = c.sum + amount
	}

	before := c.node.Status().Pending
	c.losing.Store(true)
	c.net.heal()

	select {
	case <-c.gone:
		c.lost++
	case <-ctx.Done():
		return fmt.Errorf("no answer to a hand-in came: %w", ctx.Err())
	}

	if (c.number+wave)%3 == 0 {
		if err := c.node.Close(); err != nil {
			return err
		}

		c.reopened++
		if err := c.open(ctx); err != nil {
			return err
		}
	}

	if after := c.node.Status().Pending; after < c.plan.lost.increments {
		return fmt.Errorf("%d changes waited before the answer was lost, and %d after", before, after)
	}
	if (c.number+wave)%2 == 0 {
		return nil
	}

	c.net.heal()
	return rig.Flush(ctx, c.node)
}

func (c *clicker) dial(ctx context.Context, url string) (session.Conn, error) {
	conn, err := c.net.dial(ctx, url)
	if err != nil || !c.losing.Load() {
		return conn, err
	}

	return &deaf{Conn: conn, answered: func() {
		if c.losing.CompareAndSwap(true, false) {
			c.net.cut()
			c.gone <- struct{}{}
		}
	}}, nil
}

// deaf is a connection that carries all that the device sends, but brings it only the greeting. A session of its own reads the
// rest, and calls answered when the answer to a push has come.
type deaf struct {
	session.Conn
	answered func()
	greeted  bool
}

func (d *deaf) Read(ctx context.Context) ([]byte, error) {
	if !d.greeted {
		d.greeted = true
		return d.Conn.Read(ctx)
	}

	s := session.New(mute{d.Conn}, session.Config{})
	defer s.Close(nil)

	s.HandleNotify(session.ServiceSync, func(b []byte) error {
		m, err := device.DecodeMessage(b)
		if err == nil && m.Handed != nil {
			d.answered()
		}
		return err
	})

	s.Start()
	select {
	case <-s.Context().Done():
	case <-ctx.Done():
	}

	return nil, errDown
}

// mute is a connection that sends nothing.
type mute struct{ session.Conn }

func (mute) Write(context.Context, []byte) error { return nil }
