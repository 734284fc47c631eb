package world

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/txn"
)

// This file expels members as docs/security.md says, while their devices hold the club's minutes in any region. An expulsion
// removes the member, calls Revoke or Recheck, and then writes a marker. Writes travel in order, so the revocation has arrived
// wherever the marker can be read. From then on, the device must get no new minutes.

const minutesKey = "club"

type club struct {
	*world
	minutes, markers *collection
}

// member is a principal with one device.
type member struct {
	*club
	name      string
	home      *site // where the device connects
	expelling *site // where the member is added and expelled
	node      *edge.Node
	silo      atomic.Pointer[process] // where the device has last connected
	watching  sync.WaitGroup
	stop      context.CancelFunc

	// Only one goroutine at a time uses these.
	stage  stage
	marker int64
	// revokedAt is a tick at which the revocation had arrived in home, or never.
	revokedAt atomic.Int64
}

// stage is the next step in the life of a member.
type stage int

const (
	toAdmit stage = iota
	toHold
	toRemove
	toRevoke
	toMark
	toArrive
	expelled
)

func (s stage) String() string {
	return [...]string{"admit", "hold-minutes", "expel", "revoke", "mark-revocation", "await-revocation", "expelled"}[s]
}

// onlyMembersReadMinutes is the hook Config.AuthorizeRead. It trusts the clients at the silos' port, which have no principal.
func onlyMembersReadMinutes(ctx context.Context, r grains.Reading) error {
	if r.Principal == "" || r.Variable.Kind() != app.Minutes.Name {
		return nil
	}

	isMember, err := app.Members.On(grains.HookOf(ctx)).Contains(ctx, r.Principal)
	if err == nil && !isMember {
		return errors.New("only members read the minutes")
	}

	return err
}

func startRevocation(w *world) workload {
	c := &club{world: w, minutes: w.newSet(app.Minutes, minutesKey), markers: w.newSet(app.Minutes, "markers")}
	w.repeat(2, 400*time.Millisecond, func() {
		o := c.minutes.beginAdd("for members", variable.Majority).added
		w.doAt(pick(w.sites...).anyPlace(), o, func(ctx context.Context, at grains.Caller) error { return c.minutes.add(ctx, at, o.id) })
	})

	loyal := c.newMember()
	others := []*member{c.newMember(), c.newMember(), c.newMember()}
	w.work.Go(func() { loyal.advanceTo(toRemove) })

	for _, m := range others {
		w.work.Go(func() {
			m.advanceTo(toRemove)
			w.hold(upTo(w.stretched(5 * time.Second)))
			if w.plan.On("partition") && !w.plan.On("lone-faults") && oneIn(2) {
				w.work.Go(m.isolateSilo)
			}
			m.advanceTo(expelled)
		})
	}

	return workload{check: func() { c.check(loyal, others) }}
}

func (c *club) newMember() *member {
	m := &member{club: c, name: fmt.Sprint("member-", c.tick()), home: pick(c.sites...), expelling: pick(c.sites...)}
	m.revokedAt.Store(never)
	c.note("* %s lives in %s, and is managed in %s", m.name, m.home.name, m.expelling.name)

	dial := func(context.Context, string) (session.Conn, error) {
		conn, err := m.home.dialSession(m.name)
		if err != nil {
			return nil, err
		}

		m.silo.Store(conn.to)
		return conn, nil
	}

	var err error
	m.node, err = edge.Open(context.Background(), edge.Config{Grains: app.Shared(), Sync: "wss://" + m.home.name, Dial: dial, Logger: c.logger(m.name)})
	c.verify("revocation", err)
	ctx, stop := context.WithCancel(c.alive)
	m.stop = stop
	m.watching.Go(func() { m.watch(ctx) })

	return m
}

// watch checks all minutes that reach the device. The id of a write is the tick at which it began.
func (m *member) watch(ctx context.Context) {
	for backoff.Sleep(ctx, 300*time.Millisecond) {
		for change, err := range app.Minutes.At(m.node, minutesKey).Watch(ctx, nil) {
			if err != nil {
				break
			}

			revokedAt := m.revokedAt.Load()
			if i := slices.IndexFunc(change.Added, func(id int64) bool { return id > revokedAt }); i >= 0 {
				m.fail("revocation", "%s gets the write #%d, although its revocation had arrived in %s at tick %d",
					m.name, change.Added[i], m.home.name, revokedAt)
			}
		}
	}
}

// isolateSilo cuts the device's silo off for longer than a lease, so that it misses the revocation and keeps its sessions.
func (m *member) isolateSilo() {
	for _, n := range m.home.nodes() {
		if p := n.serving.Load(); p != nil && p == m.silo.Load() {
			duration := 4*time.Second + upTo(4*time.Second)
			fault{world: m.world, site: m.home, a: n, b: n, duration: duration, until: m.faulty}.cause("partition")
			return
		}
	}
}

// advanceTo repeats each step until it succeeds, or the faults end.
func (m *member) advanceTo(goal stage) {
	for m.stage < goal && m.hold(upTo(200*time.Millisecond)) {
		o := m.begin("%v %s", m.stage, m.name)
		m.finish(o, m.name, m.within(o.what, longestTimeout, m.step))
	}
}

// step tries the next step once.
func (m *member) step(ctx context.Context) error {
	s := m.expelling
	if m.stage == toArrive {
		s = m.home
	}

	p, err := s.anySilo()
	if err == nil {
		err = m.stepAt(ctx, p)
	}

	switch {
	case err != nil:
		return err
	case p.dead.Load():
		return errCallerCrashed
	}

	if m.stage == toArrive || m.stage == toRevoke && m.home == m.expelling {
		m.revokedAt.CompareAndSwap(never, m.tick())
	}

	m.stage++
	return nil
}

func (m *member) stepAt(ctx context.Context, p *process) error {
	switch m.stage {
	case toAdmit:
		return app.Members.On(p.silo).Add(ctx, m.name)
	case toHold:
		return m.node.Hold(ctx, app.Minutes.At(m.node, minutesKey))
	case toRemove:
		// A removal covers only the additions that its replica has seen.
		return txn.Atomic(ctx, p.silo, func(ctx context.Context) error { return app.Members.On(p.silo).Remove(ctx, m.name) })
	case toRevoke:
		if oneIn(2) {
			m.note("%s calls Revoke for %s", p.name, m.name)
			return p.silo.Revoke(ctx, m.name)
		}

		m.note("%s calls Recheck for %s", p.name, m.name)
		return p.silo.Recheck(ctx, app.Minutes.At(p.silo, minutesKey).ID())
	case toMark:
		m.marker = m.tick()
		return m.markers.add(ctx, p.silo, m.marker)
	default:
		markers, err := m.markers.read(ctx, p.silo)
		if err == nil && !slices.Contains(markers, m.marker) {
			return fmt.Errorf("the marker has not reached %s", p.name)
		}
		return err
	}
}

// check finishes the expulsions, and writes in each region. The loyal member must get those minutes, and the others must not.
func (c *club) check(loyal *member, others []*member) {
	for loyal.stage < toRemove {
		c.eventually("revocation", loyal.step)
	}

	for _, m := range others {
		for m.stage < expelled {
			c.eventually("revocation", m.step)
		}
	}

	c.minutes.addInEach("revocation", c.sites...)
	final := c.minutes.awaitConvergence("regions", c.sites...)
	c.eventually("revocation", func(ctx context.Context) error { return c.minutes.expect(ctx, loyal.node, final) })
	time.Sleep(time.Second) // The other devices may be slower.

	for _, m := range append(others, loyal) {
		m.stop()
		m.watching.Wait()
		c.verify("shutdown", m.node.Close())
	}
}
