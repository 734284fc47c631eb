package world

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/login"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/causes"
	club1 "github.com/martinelli-go/martinelli/integration/internal/club/v1"
	club2 "github.com/martinelli-go/martinelli/integration/internal/club/v2"
	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/integration/internal/tally"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/growth"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

const dataDir = "data"

// config returns the settings of a new process, as the plan has them.
func (n *node) config(p *process) silo.Config {
	w := n.w
	s := n.site

	journal := register.InMemory(int64(n.index), w.tick(), func(t register.Turn) {
		if !p.dead.Load() {
			w.turns.add(t)
		}
	})

	c := silo.Config{
		Grains: w.kinds(journal, n.upgraded.Load(), p.build), Logger: n.logger(p), MemoryLimit: -1,
		Network: s.network.Network, Advertise: n.addr, Join: s.addrs(s.size), Disk: n.disk.Load(), DataDir: dataDir,
		Files: bucketClient{w, &p.place}, Streams: s.events,

		Ledgers:      w.plan.Value("ledgers"),
		Lease:        w.millis("lease-ms"),
		Silence:      w.millis("silence-ms"),
		Queue:        w.plan.Value("queue"),
		Calls:        w.plan.Value("calls"),
		MaxMessage:   w.plan.Value("max-message"),
		StateCache:   w.plan.Value("state-cache"),
		IdleAfter:    w.millis("idle-ms"),
		BalanceEvery: w.millis("balance-ms"),

		FixedPlacement: rand.IntN(100) < w.plan.Value("fixed-percent"),
	}

	if strikesAtCalls(w.plan) {
		c.Incoming = []grains.Interceptor{n.interceptor(p)}
	}
	if w.plan.Value("following") == slowAtLeader {
		c.Incoming = append(c.Incoming, s.slowDownAtLeader)
	}
	if w.plan.On("erratic-calls") {
		c.Outgoing = []grains.Interceptor{repeatSomeCalls, delaySomeCalls}
	}
	if c.Ledgers > 0 {
		c.LedgerReplicas = w.plan.Value("ledger-replicas")
	}

	if zones := w.plan.Value("zones"); zones > 0 {
		c.Zone = fmt.Sprint("zone-", n.index%zones)
		c.DistantZones = w.plan.On("distant-zones")
		if w.plan.On("leader-zone") {
			c.LeaderZone = "zone-1"
		}
	}

	if w.plan.On("regions") {
		c.Region = s.region(p)
	}
	if s == w.main && w.plan.On("inflation") { // Other regions have their own inputs, which stay empty.
		c.Grains = append(c.Grains, w.inflation.processes()...)
	}
	if s == w.main {
		c.Accounts = w.accounts()
	}
	if w.inRegions("revocation") || w.plan.On("holds") {
		c.AuthorizeRead = authorizeRead
	}

	return c
}

// authorizeRead combines the hooks of the workloads. Each allows what belongs to the others.
func authorizeRead(ctx context.Context, r grains.Reading) error {
	return cmp.Or(onlyMembersReadMinutes(ctx, r), onlyMembersRead(ctx, r))
}

// kinds returns one build of the application. It leaves out the views, processes and subscribers that the plan does not use,
// because they cost CPU time even when idle. The catalog may be nil.
func (w *world) kinds(journal *register.Journal, upgraded bool, catalog *build) []grains.Kind {
	all := slices.DeleteFunc(app.WithStaleHint(app.Grains()), func(k grains.Kind) bool {
		switch {
		case k.Name() == app.AlarmTrigger:
			return !w.plan.On("triggers")
		case k.Process() != nil:
			return !w.hasProcesses()
		case k.Name() == "app.Subscriber":
			return !w.plan.On("messages")
		}

		return k.Node() != nil && k.Variable() == nil && !w.plan.On("views")
	})

	if rand.IntN(100) >= w.plan.Value("placed-percent") || w.plan.On("following") {
		for i, k := range all {
			all[i] = wire.Spread(k)
		}
	}

	all = slices.Concat(all, register.Grains(journal), tally.Grains())
	if w.inRegions("logins") {
		all = append(all, login.Grains()...)
	}
	if w.plan.On("workflows") {
		all = append(all, workflowKinds(w)...)
	}
	if w.plan.On("ordered") {
		all = append(all, orderedKinds()...)
	}
	if w.plan.On("inflation") {
		all = append(all, growth.Grains()...)
	}
	if w.plan.On("scheduling") {
		all = append(all, roomKinds(w)...)
	}
	if w.plan.On("causes") {
		all = append(all, causes.Grains()...)
	}
	if catalog != nil {
		all = append(all, catalog.kinds()...)
	}

	switch {
	case upgraded:
		return append(all, club2.Grains()...)
	case w.plan.On("upgrade"):
		return append(all, club1.Grains()...)
	}

	return all
}

func (w *world) hasProcesses() bool { return w.plan.On("views") && w.plan.On("processes") }

func strikesAtCalls(p plan.Plan) bool { return p.On("crash-at-call") || p.On("reset-at-call") }

// interceptsCalls reports whether the silos of a plan have Incoming interceptors.
func interceptsCalls(p plan.Plan) bool {
	return strikesAtCalls(p) || p.Value("following") == slowAtLeader
}
