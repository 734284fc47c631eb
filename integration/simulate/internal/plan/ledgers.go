package plan

// ledgerEngine is the simulator of transactions. Each duration is the upper bound of a random one.
var ledgerEngine = Engine{
	Name:    "ledgers",
	Package: "ledgers",
	Points:  []string{"commit/"},
	Settings: map[string][]int{
		"silos":   {3, 2, 3, 3, 4},
		"ledgers": {0, 2, 2, 3, 3, 4}, // beside ledger 0
		"whole":   {1, 1, 1, 0},       // whether those ledgers have durable calls too
		"keys":    {2, 3, 4, 6},
		"padding": {0, 0, 600},
		"events":  {1, 2, 3, 4, 6}, // how many faults begin
		"gap-ms":  {1000, 50, 200, 200, 500},

		"upgrade-ms": {0, 0, 3000, 10_000}, // how long a node takes the cluster's format for 7

		"view-lag-ms":   {0, 100, 1000},          // how late a node applies the membership
		"ledger-lag-ms": {0, 200, 1000, 3000},    // how late a replica applies its ledger
		"late-ms":       {0, 50, 300, 300, 5000}, // how late a few entries reach the log of their leader
		"late-step":     {0, 1, 2, 3, 3, 4},      // every other prepare (1), commit (2), finish (3) or abort (4) is that late
		"snapshots":     {0, 1, 1},               // whether running replicas restore snapshots
		"latency-us":    {0, 1000, 10_000, 10_000, 50_000},
		"preempt":       {0, 0, 200},
		"point-ms":      {0, 0, 20, 300},

		"tunings":         {0, 0, 0, 1},
		"lent-turns":      {0, 1, 1},
		"short-locks":     {0, 1}, // a commit across ledgers unlocks its grains at once, so that only the prepares guard them
		"short-timeouts":  {0, 1},
		"short-deadlines": {0, 1, 1},
	},
	Workloads: ledgerWorkloads,
	Faults:    ledgerFaults,
	Choose:    chooseForLedgers,
}

// ledgerWorkloads are in addition to the transactions that read and append, which every plan has.
var ledgerWorkloads = []string{"sales", "durable-calls", "coins"}

var ledgerFaults = []string{"crash", "crash-router", "crash-leader", "elect", "partition", "stall", "loss", "reset", "leave", "join", "restore"}

func chooseForLedgers(seed uint64, p Plan) {
	for _, workload := range ledgerWorkloads {
		p[workload] = source(seed, workload).IntN(2)
	}

	p.set(1, drawSome(seed, "faults", ledgerFaults)...)
	p.set(1, drawSome(seed, "more faults", ledgerFaults)...)
}
