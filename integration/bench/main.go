package main

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bench/internal/change"
	"github.com/martinelli-go/martinelli/integration/bench/internal/channels"
	"github.com/martinelli-go/martinelli/integration/bench/internal/churn"
	"github.com/martinelli-go/martinelli/integration/bench/internal/compile"
	"github.com/martinelli-go/martinelli/integration/bench/internal/dashboard"
	"github.com/martinelli-go/martinelli/integration/bench/internal/dev"
	"github.com/martinelli-go/martinelli/integration/bench/internal/edge"
	"github.com/martinelli-go/martinelli/integration/bench/internal/fair"
	"github.com/martinelli-go/martinelli/integration/bench/internal/files"
	"github.com/martinelli-go/martinelli/integration/bench/internal/flowcluster"
	"github.com/martinelli-go/martinelli/integration/bench/internal/grains"
	"github.com/martinelli-go/martinelli/integration/bench/internal/growth"
	sharedlists "github.com/martinelli-go/martinelli/integration/bench/internal/lists"
	"github.com/martinelli-go/martinelli/integration/bench/internal/regions"
	"github.com/martinelli-go/martinelli/integration/bench/internal/scale"
	"github.com/martinelli-go/martinelli/integration/bench/internal/scaledown"
	"github.com/martinelli-go/martinelli/integration/bench/internal/synccount"
	"github.com/martinelli-go/martinelli/integration/bench/internal/text"
	"github.com/martinelli-go/martinelli/integration/bench/internal/web"
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/errands"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

func main() { program.Main() }

// program has all benchmarks. make bench-NAME runs one.
var program = report.Program{
	usualBenchmark,
	callsBenchmark,
	txnBenchmark,
	peersBenchmark,
	placementBenchmark,
	defaultsBenchmark,
	zonesBenchmark,
	sagasBenchmark,
	workflowsBenchmark,
	releaseBenchmark,
	tuningsBenchmark,
	restBenchmark,
	failoverBenchmark,
	diskBenchmark,
	syncBenchmark,
	change.Benchmark,
	channels.Benchmark,
	churn.Benchmark,
	compile.Benchmark,
	dashboard.Benchmark,
	dev.Benchmark,
	dev.CPU,
	edge.Benchmark,
	fair.Benchmark,
	files.Benchmark,
	flowcluster.Benchmark,
	grains.Benchmark,
	grains.Work,
	growth.Benchmark,
	sharedlists.Benchmark,
	regions.Benchmark,
	scale.Benchmark,
	scaledown.Benchmark,
	text.Benchmark,
	web.Benchmark,
}

var usualBenchmark = report.Benchmark{
	Name: "bench", Results: "bench.json", Roles: roles,
	About: "Measures calls and purchases beside what others reach; some minutes.\n\n" +
		"make bench-NAME runs one of the other benchmarks. The first three are programs of their own.\n" +
		"  bench/clients        Measures what silos keep of 1,000 clients that come and go; 13 minutes, 4 GB.\n" +
		"  bench/crdt           Measures the add-wins set beside a bare map and a naive join; some minutes, 5 GB.\n" +
		"  bench/flow           Measures operators beside a bare map and a recomputation; some minutes.",
	Parts: func(r *report.Run) []report.Part {
		b := newBench(r)
		return []report.Part{
			{Name: "local", Measure: b.local},
			{Name: "remote", Measure: b.remote},
			{Name: "purchase", Measure: b.purchases},
			{Name: "contention", Measure: b.contention},
		}
	},
}

// roles are those of all benchmarks of this package.
var roles = child.Roles{
	roleGRPC:    serveGRPC,
	roleRemote:  serveRemote,
	roleCluster: serveCluster,
	roleSilo:    serveSilo(silo.Config{FixedPlacement: true}, shop.Grains),
	rolePlaced:  serveSilo(silo.Config{FixedPlacement: true}, shop.WithLedger),
	roleErrands: serveSilo(silo.Config{}, shop.Grains, errands.Grains),
	roleIdle:    serveIdle,
	roleZoned:   serveZoned,
}

// syncBenchmark runs in the simulator, so its counts depend on the seed alone. It reads ../shared/data/overlays.json.
var syncBenchmark = report.Benchmark{
	Name: "bench sync", Results: "sync.json",
	About: "Counts what replicas send each other, beside five published algorithms; one minute. It reads ../shared/data/overlays.json.",
	Parts: func(r *report.Run) []report.Part {
		return []report.Part{{Measure: func(context.Context) error {
			return errors.Join(synccount.Published(&r.Report, r.Short, r.Progress), synccount.Bars(&r.Report, r.Short, r.Progress))
		}}}
	},
}

// plan is how much is measured. A round gives each rival its turn.
type plan struct {
	localRounds    int
	local          time.Duration // of a turn
	remoteRounds   int
	remote         time.Duration
	purchaseRounds int
	purchase       time.Duration
	rounds         int // of the other parts of bench calls
	idle           int // grains
}

var (
	fullPlan  = plan{9, 150 * time.Millisecond, 9, 700 * time.Millisecond, 3, 6 * time.Second, 5, 1_000_000}
	shortPlan = plan{3, 30 * time.Millisecond, 3, 100 * time.Millisecond, 1, time.Second, 1, 10_000}
)

// bench is one run.
type bench struct {
	*report.Run
	plan plan
}

func newBench(r *report.Run) *bench { return &bench{r, report.Plan(r, fullPlan, shortPlan)} }
