package edge

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// This file is the child process of the part crowd. It runs all devices, with their databases in memory, and opens them,
// closes them or has them write as the parent requests.

// devicesRequest is what the process of the devices does for its parent. One field is set.
type devicesRequest struct {
	Found       *creating
	Open, Close bool
	Write       *writing // answers with the number of writes
}

// creating is the request to create devices. Each device writes Keys sets of its own, and stays online.
type creating struct{ Devices, Keys int }

// writing has each device replace an element at an interval, from a random moment on.
type writing struct{ Every, For time.Duration }

// setSize is how many elements each set of a device has.
const setSize = 10

// together is how many devices connect or leave at a time.
const together = 32

// devices are many nodes with stores in memory.
type devices struct {
	url   string
	dial  session.DialFunc
	dials atomic.Int64
	keys  int
	all   []*member
}

type member struct {
	number int
	store  *store.Memory
	node   *edge.Node
	writes int
}

// serveDevices takes the URL of a silo, and the file of the authority's certificate.
func serveDevices(ctx context.Context, p *child.Parent) error {
	dial, err := dialer(p.Args[1])
	if err != nil {
		return err
	}

	d := &devices{url: p.Args[0]}
	d.dial = func(ctx context.Context, url string) (session.Conn, error) {
		d.dials.Add(1)
		return dial(ctx, url)
	}

	p.Tell("ready")
	return child.Answer(ctx, p, func(ctx context.Context, r devicesRequest) (int64, error) {
		switch {
		case r.Found != nil:
			d.keys = r.Found.Keys
			for i := range r.Found.Devices {
				d.all = append(d.all, &member{number: i, store: store.NewMemory()})
			}
			return 0, d.each(ctx, together, d.found)
		case r.Open:
			return 0, d.each(ctx, together, func(ctx context.Context, m *member) error {
				if err := m.store.Open(); err != nil {
					return err
				}
				return d.open(ctx, m)
			})
		case r.Close:
			return 0, d.each(ctx, together, func(_ context.Context, m *member) error { return m.node.Close() })
		case r.Write != nil:
			return d.write(ctx, *r.Write)
		}

		return 0, errors.New("an empty request")
	})
}

func (d *devices) each(ctx context.Context, limit int, f func(context.Context, *member) error) error {
	return rig.Each(ctx, len(d.all), limit, func(ctx context.Context, i int) error {
		if err := f(ctx, d.all[i]); err != nil {
			return fmt.Errorf("device %d: %w", i, err)
		}
		return nil
	})
}

// open returns when the device is online.
func (d *devices) open(ctx context.Context, m *member) (err error) {
	c := deviceConfig(fmt.Sprint("user-", m.number), d.url, d.dial)
	c.Store = m.store
	m.node, err = edge.Open(ctx, c)
	if err != nil {
		return err
	}

	for status := range m.node.Watch(ctx) {
		if status.Online() {
			return nil
		}
	}

	return ctx.Err()
}

// nth is the element that a set gets as its nth.
func nth(key, n int) string { return element(key<<16 + n) }

// found opens a new device, which holds and fills its own sets and hands them in.
func (d *devices) found(ctx context.Context, m *member) error {
	if err := d.open(ctx, m); err != nil {
		return err
	}

	var own []edge.Holdable
	for i := range d.keys {
		own = append(own, inSets.handle(m.node, m.number*d.keys+i))
	}

	if err := m.node.Hold(ctx, own...); err != nil {
		return err
	}

	for i := range d.keys {
		e := edit{Shape: inSets, Key: m.number*d.keys + i}
		for n := range setSize {
			e.Add = append(e.Add, nth(e.Key, n))
		}

		if err := e.write(ctx, m.node); err != nil {
			return err
		}
	}

	return rig.Flush(ctx, m.node)
}

// write fails unless all devices have kept their sessions, and the silos have applied all writes.
func (d *devices) write(ctx context.Context, w writing) (int64, error) {
	var writes atomic.Int64
	began := time.Now()
	dials := d.dials.Load()

	err := d.each(ctx, len(d.all), func(ctx context.Context, m *member) error {
		for at := rand.N(w.Every); at < w.For; at += w.Every {
			if err := backoff.Wait(ctx, time.Until(began.Add(at))); err != nil {
				return err
			}

			key := m.number*d.keys + m.writes%d.keys
			oldest := m.writes / d.keys
			if err := (edit{inSets, key, []string{nth(key, oldest+setSize)}, []string{nth(key, oldest)}}).write(ctx, m.node); err != nil {
				return err
			}

			m.writes++
			writes.Add(1)
		}

		return nil
	})
	if err != nil {
		return 0, err
	}
	if err := backoff.Wait(ctx, time.Until(began.Add(w.For))); err != nil {
		return 0, err
	}

	err = d.each(ctx, together, func(ctx context.Context, m *member) error {
		return errors.Join(m.node.Status().Offline, rig.Flush(ctx, m.node))
	})
	if again := d.dials.Load() - dials; again > 0 {
		err = errors.Join(err, fmt.Errorf("devices lost their sessions, and dialled %d times", again))
	}

	return writes.Load(), err
}
