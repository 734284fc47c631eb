package plan

var regionEngine = Engine{
	Name:      "regions",
	Package:   "regions",
	Points:    []string{"regions/"},
	Settings:  regionSettings,
	Workloads: regionWorkloads,
	Faults:    RegionFaults,
	Choose:    chooseForRegions,
}

// regionSettings is [Settings] for the simulator of linked regions. Each duration is the upper bound of a random one.
var regionSettings = map[string][]int{
	"region-count": {2, 2, 3, 3, 3, 3, 3, 4},
	"region-silos": {1, 1, 2, 2, 3, 3}, // the most that one region has
	"late-start":   {0, 0, 1},          // whether the last region starts during the faults
	"replicas":     {3, 2},             // of each variable but the pins
	"events":       {1, 2, 2, 3, 4, 5},
	"gap-ms":       {4000, 200, 200, 1000, 1000, 1000},
	"in-transfer":  {0, 1, 1}, // whether further faults hit the ends of a transfer of states

	"log-bytes":   {0, 1000, 2000, 2000, 4000}, // Region.LogBytes
	"frame-bytes": {0, 1, 400, 2000},           // how much one frame carries
	"page":        {0, 4, 16},                  // how many variables a transfer reads at once
	"link-ms":     {0, 20, 150},                // the latency between regions
	"frame-ms":    {0, 10, 60},                 // how long one frame occupies a link
	"proxy-ms":    {0, 0, 0, 3000},             // after which a proxy ends a stream
	"skew-ms":     {0, 50, 2000},               // between the timestamps of regions

	"view-lag-ms":   {0, 100, 1000},
	"ledger-lag-ms": {0, 200, 200, 2000},
	"snapshots":     {0, 0, 1},
	"latency-us":    {0, 1000, 10_000, 50_000},
	"preempt":       {0, 0, 200},
	"point-ms":      {0, 0, 20, 300},
}

var regionWorkloads = []string{"posts", "notes", "shared-forms", "diaries", "tokens", "pins"}

// RegionFaults are the kinds of fault of that simulator. Some are listed twice, so that they are drawn more often.
var RegionFaults = []string{
	"cut-region", "cut-region", "cut-link", "break-streams", "restore-region", "restore-region", "replace-region", "lose-region", "relink-region",
	"elect", "crash", "isolate", "lose-disk", "partial-backup",
}

// chooseForRegions gives pins to the plans that can lose them, and to a few others. Pins make any silo that is down an outage.
func chooseForRegions(seed uint64, p Plan) {
	p.set(1, regionWorkloads...)
	for _, name := range []string{"shared-forms", "diaries", "tokens"} {
		p[name] = min(1, source(seed, name).IntN(3))
	}

	random := source(seed, "faults")
	for range 2 + random.IntN(4) {
		p[RegionFaults[random.IntN(len(RegionFaults))]] = 1
	}

	if p.On("lose-disk") || p.On("partial-backup") {
		p["region-silos"] = max(2, p["region-silos"])
	} else if random.IntN(4) > 0 {
		p["pins"] = 0
	}
}
