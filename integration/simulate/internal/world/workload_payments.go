package world

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// payments is a workload of slow calls that commit a transaction. Each has a grain of its own.
type payments struct {
	*world
	made list[*operation]
}

func startPayments(w *world) workload {
	l := &payments{world: w}
	w.repeat(1, 400*time.Millisecond, func() {
		w.work.Go(func() { l.pay(w.main.anyPlace()) })
	})
	w.repeat(1, 3*time.Second, l.visit)

	return workload{checkRestored: l.compare, check: func() {
		w.eventually("calls", func(ctx context.Context) error { return l.compare(ctx, w.main.client, never) })
	}}
}

func (l *payments) pay(at *place) {
	idempotent := !oneIn(3)
	delay := upTo(pick(0, time.Second))
	o := l.begin("pay (idempotent: %v)", idempotent)
	l.made.add(o)

	l.doAt(at, o, func(ctx context.Context, c grains.Caller) error {
		if idempotent {
			return app.GetTeller(c, o.id).PayIdempotent(ctx, delay)
		}

		return app.GetTeller(c, o.id).Pay(ctx, delay)
	})
}

// visit makes the first calls of a new client, whose connections keep breaking. Half of them cannot reach the ledger at first, and so
// have no ids for their calls.
func (l *payments) visit() {
	addr := fmt.Sprintf("visitor-%d:1", l.tick())
	if oneIn(2) {
		l.note("* %s cannot reach the ledger", addr)
		l.main.network.loseLedger(addr, upTo(20*time.Second))
	}

	client, err := l.connectVisitor(addr)
	l.note("* %s has tried to connect: %v", addr, err)
	if err != nil {
		return
	}

	var calls sync.WaitGroup
	for range 4 {
		calls.Go(func() { l.pay(&place{Caller: client, name: addr}) })
	}
	for range 3 {
		time.Sleep(upTo(600 * time.Millisecond))
		l.main.network.resetAll(addr, l.main.nodes())
	}
	calls.Wait()

	l.verify("shutdown", client.Close())
}

func (l *payments) connectVisitor(addr string) (client *cluster.Client, err error) {
	config := cluster.Config{
		Listen: addr, Silos: l.main.addrs(l.main.size + spareNodes), MaxMessage: l.plan.Value("max-message"), Logger: l.logger(addr),
		Grains: slices.DeleteFunc(app.Grains(), func(k grains.Kind) bool { return k.Name() != "app.Teller" }),
	}

	err = l.within("the connection of "+addr, longestTimeout, func(ctx context.Context) error {
		client, err = l.main.network.Connect(ctx, config)
		return err
	})

	return client, err
}

// compare checks that each call has committed at most once, as its caller was told, and that only idempotent ones were repeated.
func (l *payments) compare(ctx context.Context, c grains.Caller, readAt int64) error {
	for _, o := range l.made.all() {
		commits, err := app.GetTeller(c, o.id).Payments(ctx)
		if err != nil {
			return err
		}

		l.verify("calls", o.tookEffect(commits, readAt))
		if runs := app.PayRan.Times(o.id); runs > 1 {
			l.fail("calls", "the method of %v has run %d times", o, runs)
		}
	}

	return nil
}
