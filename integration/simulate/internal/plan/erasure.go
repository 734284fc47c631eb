package plan

// The values of the draw "last-region", which says how the last of several regions begins.
const (
	FoundingRegion = iota // it starts with the others
	LateRegion            // the others have its address from their start
	AddedRegion           // whole silos restart to get its address; otherwise, and of two regions, it is late
)

// wholeSilosEvery is in how many seeds one runs whole silos, which cost about ten times as much as the protocol alone.
const wholeSilosEvery = 100

// erasureEngine simulates erasures and logins. Each duration is the upper bound of a random one.
var erasureEngine = Engine{
	Name:    "erasure",
	Package: "erasure",
	Points:  []string{"logins/"},

	RevisitEvery: wholeSilosEvery, // Nearly all rare points need whole silos.

	Settings: map[string][]int{
		"whole-silos":    {0},                   // see Choose
		"linked-regions": {1, 1, 2, 2, 2, 2, 3}, // the protocol alone has at least two
		"first-silos":    {1, 1, 1, 2, 2, 3},
		"other-silos":    {1, 1, 1, 1, 1, 2},
		"last-region":    {FoundingRegion, FoundingRegion, FoundingRegion, FoundingRegion, LateRegion, AddedRegion},
		"unlinked":       {0, 0, 0, 1},    // some people have random principals from before the regions were linked
		"late-contact":   {0, 0, 0, 0, 1}, // the regions begin cut off from each other
		"restored":       {0, 0, 0, 0, 1}, // a region is replaced by an earlier backup

		"erased-people": {1, 1, 1, 2}, // the protocol alone has twice as many
		"erasures":      {1, 1, 1, 2}, // for each of them
		"events":        {1, 2, 3, 4}, // how many faults begin at most

		"log-bytes":  {0, 500, 500}, // a short log makes regions catch up by states
		"link-ms":    {0, 20, 150},
		"latency-us": {0, 1000, 10_000},
		"point-ms":   {0, 300, 2000},

		// Whole silos only.
		"ledgers":     {0, 0, 0, 0, 0, 0, 0, 2},
		"snapshot-kb": {0, 0, 2, 16},
		"sync-us":     {0, 0, 2000},
		"lag-ms":      {0, 0, 300, 2000},
		"absent-silo": {0, 0, 0, 1},    // an erasure begins while the other silos have removed one that has cached the login
		"overlap-ms":  {0, 0, 0, 1000}, // a second erasure begins while a silo replaces a file, which takes exactly this long

		// The protocol only. See the simulator of linked regions.
		"frame-bytes":   {0, 1, 400},
		"page":          {0, 4},
		"frame-ms":      {0, 10, 60},
		"proxy-ms":      {0},
		"skew-ms":       {0},
		"view-lag-ms":   {0, 100, 1000},
		"ledger-lag-ms": {0, 200, 2000},
		"snapshots":     {0, 0, 1},
	},

	// Besides siloctl erase: deletions of accounts, and logins and writes during an erasure.
	Workloads: []string{"delete-account", "open-pages"},
	Faults:    erasureFaults,

	Choose: func(seed uint64, p Plan) {
		if seed%wholeSilosEvery == 0 {
			p["whole-silos"] = 1
		}
		if p.On("whole-silos") && p.On("absent-silo") {
			p["first-silos"] = 3
		}

		p["delete-account"] = source(seed, "delete-account").IntN(3) / 2
		p["open-pages"] = source(seed, "open-pages").IntN(2)
		p.set(1, drawSome(seed, "faults", erasureFaults)...)
		p["cut-regions"] = min(1, source(seed, "cut-regions").IntN(3))
	},
}

// erasureFaults are the kinds of fault. The protocol alone has only the first five.
var erasureFaults = []string{
	"cut-regions", "crash", "partition", "elect", "break-streams",
	"crash-at-file", "power-cut", "stop", "join", "join", "remove", "backup",
}
