package plan

var variableEngine = Engine{
	Name:      "variables",
	Package:   "engine",
	Points:    []string{"variables/"},
	Settings:  EngineSettings,
	Workloads: EngineWorkloads,
	Faults:    EngineFaults,
	Choose:    chooseForVariables,
}

// EngineSettings is [Settings] for the simulator of the variable engine. Each duration is the upper bound of a random one.
var EngineSettings = map[string][]int{
	"silos":  {3, 2, 3, 4, 4, 5, 5, 6},
	"zones":  {0, 0, 0, 2, 3},
	"events": {1, 2, 3, 4, 6, 8}, // how many faults begin
	"gap-ms": {4000, 10, 200, 200, 1000},

	"view-lag-ms":   {0, 100, 1000, 1000}, // how late a silo applies the membership
	"ledger-lag-ms": {0, 200, 2000, 4000}, // how late it applies the ledger
	"snapshots":     {0, 0, 1},            // whether a silo that lags may skip entries
	"probe-ms":      {0, 20, 200},         // between two looks for replicas that lack a write
	"latency-us":    {0, 1000, 1000, 10_000, 100_000},
	"sync-us":       {0, 0, 2000, 20_000, 100_000},
	"preempt":       {0, 0, 200},
	"point-ms":      {0, 0, 20, 300},
}

// EngineWorkloads are the workloads of that simulator.
var EngineWorkloads = []string{"writes", "commits", "stock", "sessions", "focus"}

// gracefulFaults change the silos without a failure. Reads at the level One must stay right during those.
var gracefulFaults = []string{"drain", "drain", "terminate", "stop", "join"}

// EngineFaults are the kinds of fault of that simulator.
var EngineFaults = append([]string{"crash", "crash", "replace", "partition", "partition", "hurry", "lose-disk"}, gracefulFaults...)

// chooseForVariables gives half of the plans only graceful faults.
func chooseForVariables(seed uint64, p Plan) {
	p.set(1, EngineWorkloads...)
	p["stock"] = source(seed, "stock").IntN(2)
	p["sessions"] = source(seed, "sessions").IntN(2)
	p["focus"] = source(seed, "focus").IntN(2)

	faults := EngineFaults
	if source(seed, "graceful").IntN(2) == 0 {
		faults = gracefulFaults
	}

	p.set(1, drawSome(seed, "faults", faults)...)
}
