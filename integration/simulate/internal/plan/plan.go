// Package plan draws what one seed of the simulator does: its configuration, its workloads and its kinds of fault.
// It also defines what the program simulate and the process of a seed tell each other.
package plan

import (
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// Plan has a value for each name in Settings, Workloads and Faults. Zero turns a thing off, or chooses the product's default.
type Plan map[string]int

// Settings lists the values that each setting is drawn from. The first value is the simplest, which shrinking tries.
// A value that is listed twice is drawn twice as often.
var Settings = map[string][]int{
	// The cluster. See silo.Config.
	"silos":           {3, 1, 2, 3, 3, 4, 4, 4, 5, 6},
	"ledgers":         {0, 0, 0, 0, 2, 3},
	"ledger-replicas": {0, 0, 5},
	"zones":           {0, 0, 0, 2, 3, 3},
	"leader-zone":     {0, 1},
	"distant-zones":   {0, 0, 0, 1},
	"lease-ms":        {0, 0, 0, 1500, 8000},
	"silence-ms":      {0, 0, 0, 600, 5000},
	"queue":           {0, 0, 0, 2, 8},
	"calls":           {0, 0, 0, 0, 16},
	"max-message":     {0, 0, 0, 128 << 10},
	"state-cache":     {0, 4000, 400_000},
	"idle-ms":         {0, 0, 50, 300, 3000},
	"balance-ms":      {0, 0, 0, 500},
	"region-log":      {0, 0, 4000},         // a short log makes regions catch up by states
	"placed-percent":  {0, 0, 100, 100, 66}, // the share of processes that obey //grain:place ledger
	"lent-turns":      {0, 1, 1},            // methods that are one transaction lend their turn
	"fixed-percent":   {0, 0, 0, 100, 20},   // the share of processes with FixedPlacement
	"following":       {0, 1, 2},            // kinds follow their transactions eagerly, in place of the directive; 2: they spread again
	"tunings":         {0, 0, 0, 1},         // random values of package tuning
	"short-timeouts":  {0, 1},               // long timeouts of package tuning are short
	"bulk-catch-up":   {0, 1},               // processes catch up with whole families, as they do with many keys
	"snapshot-kb":     {0, 0, 0, 16, 128},   // how much of a log makes a snapshot due
	"age-s":           {0, 0, oldAge},       // how long the cluster is idle before the workloads begin

	// The machines. Each duration is the upper bound of a random one.
	"latency-us": {0, 300, 2000, 10_000},
	"region-ms":  {0, 0, 20, 150}, // for each write to a connection between regions
	"sync-us":    {0, 500, 5000, 20_000},
	"preempt":    {0, 20, 200, 2000},    // a goroutine yields at one in this many allocations and channel operations
	"preempt-ms": {0, 0, 0, 1, 30, 100}, // some of those that yield also sleep
	"point-ms":   {0, 0, 20, 300, 2000}, // pauses at some calls of faults.Pause
	"lag-ms":     {0, 0, 0, 300, 2000},  // pauses before a silo applies an entry of a ledger or of the membership log

	// The load.
	"keys":            {2, 4, 8},
	"padding":         {0, 0, 0, 20_000}, // bytes that some states carry
	"short-deadlines": {0, 1},
	"erratic-calls":   {0, 0, 1}, // silos delay some calls, and send some idempotent ones twice
	"replica-counts":  {0, 1},    // sets with one replica, with two, and with one on each silo
	"bursts":          {0, 0, 1}, // many transactions at once
	"planned":         {0, 1},    // txn.Planned
	"no-directive":    {0, 1, 1}, // most transactions begin in a method without //grain:pipelined
	"caller-begins":   {0, 1},    // transactions that begin outside of grains
	"sales":           {0, 1},    // transactions that change variables
	"deferred":        {0, 1},    // transactions with durable calls and reminders
	"views":           {0, 1},
	"processes":       {0, 1}, // Bind, ForEach, a trigger and an invariant

	// The workload workflows begins with so many runs that a limiter stores its queue in pages.
	"long-queue": {0, 0, 0, 0, 0, 0, 0, 0, 0, 1},

	// What the workload regions does besides writing comments and cards.
	"forms":           {0, 1},    // concurrent transactions that set the same registers and map keys
	"logins":          {0, 1},    // logins, and their erasure
	"revocation":      {0, 1},    // members with open sessions are expelled
	"region-builds":   {0, 0, 1}, // each region upgrades and rolls back on its own
	"region-conflict": {0, 0, 1}, // with region-builds: one region deploys a build that conflicts with the upgrade
	"late-region":     {0, 0, 1}, // one more region starts during the faults

	// The faults.
	"seconds":     {8, 15},                        // how long workloads and faults run
	"gap-ms":      {4000, 700, 700, 2000},         // the longest time between two faults
	"lone-faults": {0, 0, 0, 1},                   // each fault waits for the last to heal, so that a majority stays and reacts
	"stretch":     {1, 1, 1, 1, 1, 1, 1, 1, 1, 5}, // multiplies both, so that voters and replicas get replaced
	"permanent":   {0, 0, 0, 0, 0, 0, 0, 0, 0, 1}, // a last fault that does not heal
}

// oldAge, in seconds, exceeds the grace periods after a start. During the longest, which is one minute, a silo keeps the ledger's
// deltas for variables that it has held in any view. That hides what a later change of the replicas loses.
const oldAge = 65

// SilosAfterScaleDown is the fewest silos that the fault scale-down leaves.
const SilosAfterScaleDown = 3

// Workloads are the names of all workloads. One that is listed twice is drawn twice as often.
var Workloads = []string{
	"ticks", // It comes first, because its start takes time.
	"transactions", "transactions", "transactions", "sets", "sets", "maps", "records", "inflation", "texts", "counters", "stock", "deletions",
	"activations", "states", "journals", "expiry", "sagas", "background", "messages", "devices", "files", "erasure", "regions",
	"own-writes", "updates", "ordered",
	"workflows", "holds", "accounts", "write-once", "write-once", "causes", "scheduling", "payments", "triggers",
}

// lightWorkloads cost little beside the cluster itself. Each joins one plan in lightOdds, whatever else that draws.
var lightWorkloads = []string{"payments", "background", "ticks", "messages", "triggers", "journals", "states", "sagas"}

const lightOdds = 3

// Faults are the names of all kinds of fault.
var Faults = []string{
	"crash", "crash-leader", "crash-at-file", "crash-at-call", "power-cut", "stop", "drain", "remove", "scale-down", "join", "upgrade", "backup", "backup",
	"cut", "cut-client", "partition", "one-way", "no-inbound", "no-outbound", "pause", "slow-link", "reset", "reset-at-call",
	"stall-disk", "fail-disk", "fill-disk", "lose-disk", "damage-disk",
}

// Draw returns the plan of a seed. Overrides such as "silos=4 faults=0 crash=1" replace some draws, from left to right, and
// leave the others as they are. The names "workloads" and "faults" stand for all of their kind. "theme=moves" chooses the
// theme within which the seed draws, wherever it stands.
func Draw(seed uint64, overrides string) (Plan, error) {
	theme, err := drawTheme(seed, overrides)
	if err != nil {
		return nil, err
	}

	p := theme.draw(seed)
	p.stayWithinGuarantees() // Turning one draw off must not bring back those that it has excluded.

	groups := map[string][]string{"workloads": Workloads, "faults": Faults}
	for word := range strings.FieldsSeq(overrides) {
		if strings.HasPrefix(word, themePrefix) {
			continue
		}

		name, err := p.override(word, groups)
		if err != nil {
			return nil, err
		}
		if p[name] > 0 && preventsHandover(name) {
			p["remove"] = 0
		}
	}
	p.stayWithinGuarantees()
	return p, nil
}

// override applies one word such as "silos=4", and returns its name. That may be the name of a group of draws.
func (p Plan) override(word string, groups map[string][]string) (name string, _ error) {
	name, text, _ := strings.Cut(word, "=")
	value, err := strconv.Atoi(text)
	_, known := p[name]

	switch {
	case err != nil || value < 0:
		return name, fmt.Errorf("%q is not a name with a number, such as silos=4", word)
	case groups[name] != nil:
		p.set(value, groups[name]...)
	case !known:
		return name, fmt.Errorf("there is no draw %q; choose workloads, faults, %s", name, strings.Join(p.names(), ", "))
	case value == 0 && Simplest(name) > 0:
		return name, fmt.Errorf("%s must be at least 1", name)
	default:
		p[name] = value
	}

	return name, nil
}

// source gives each draw its own random numbers, so that a new setting does not change the others.
func source(seed uint64, name string) *rand.Rand {
	hash := fnv.New64a()
	hash.Write([]byte(name))
	return rand.New(rand.NewPCG(seed, hash.Sum64()))
}

// stayWithinGuarantees removes the combinations for which the manual says that data or the majority may be lost.
func (p Plan) stayWithinGuarantees() {
	if p["silos"] < 3 {
		p.set(0, "lose-disk", "damage-disk", "remove")
	}
	if !p.On("placed-percent") { // These plans cover transactions across silos.
		p["following"] = 0
	}
	if p["silos"] <= SilosAfterScaleDown {
		p["scale-down"] = 0
	}
	if p.On("lose-disk") || p.On("damage-disk") {
		// The lost disk must not have the only replica. Silos that shut down gracefully could also leave it the only vote.
		p.set(0, "replica-counts", "stop", "drain", "remove", "upgrade", "region-builds")
	}

	if p.On("remove") {
		p["region-builds"] = 0 // Its deployments stop silos.

		// A silo that cannot hand its writes over must not be removed. The fault lose-disk covers that case.
		for _, name := range Faults {
			if preventsHandover(name) {
				p[name] = 0
			}
		}

		p["point-ms"] = min(p["point-ms"], 300) // Longer pauses could use up the time of a handover.
	}

	if p.On("scale-down") {
		p["region-builds"] = 0 // Its deployments wait for each silo to return.
	}
	if p.On("regions") && p.On("logins") { // Erasures replace the files of all silos, which outgrows the memory of a long run.
		p["stretch"] = 1
	}

	switch {
	case p.On("region-builds") && p.On("region-conflict"): // The links stay paused.
		p.set(0, "forms", "logins", "revocation", "late-region")
	case p.On("region-builds") || p.On("revocation"): // Their guarantees begin when all regions have met.
		p["late-region"] = 0
	}
}

func preventsHandover(name string) bool {
	return slices.Contains(Faults, name) && !slices.Contains([]string{"remove", "join", "backup", "cut-client", "reset", "reset-at-call"}, name)
}

// MayPreventHandover reports whether the plan has a fault or a pause that may keep a silo which scales down from handing over.
func (p Plan) MayPreventHandover() bool {
	hinders := func(name string) bool { return name != "scale-down" && preventsHandover(name) }

	return slices.ContainsFunc(p.Chosen(Faults), hinders) || p.Value("point-ms") > 300
}

func (p Plan) set(value int, names ...string) {
	for _, name := range names {
		p[name] = value
	}
}

func (p Plan) names() []string { return slices.Sorted(maps.Keys(p)) }

// Value returns a draw. It panics if there is no such name, so that a misspelling cannot turn a check off.
func (p Plan) Value(name string) int {
	value, ok := p[name]
	if !ok {
		panic("there is no draw " + name)
	}
	return value
}

// On reports whether a draw is not zero.
func (p Plan) On(name string) bool { return p.Value(name) != 0 }

// Chosen returns those of the names that are on, each once.
func (p Plan) Chosen(names []string) []string {
	return slices.Compact(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !p.On(name) }))
}

// Simplest returns the value that shrinking tries for a draw.
func Simplest(name string) int {
	if values := Settings[name]; values != nil {
		return values[0]
	}

	for _, engine := range Engines {
		if values := engine.Settings[name]; values != nil {
			return values[0]
		}
	}

	return 0
}

// Shrinkable returns the draws that could be simpler: first workloads, then faults, then settings.
func (p Plan) Shrinkable() []string {
	workloads, faults := Workloads, Faults
	for _, engine := range Engines {
		workloads = slices.Concat(workloads, engine.Workloads)
		faults = slices.Concat(faults, engine.Faults)
	}

	var names []string
	for _, name := range slices.Concat(workloads, faults, p.names()) {
		if value, drawn := p[name]; drawn && value != Simplest(name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	return names
}

// String lists the draws that differ from their simplest values, in the form of overrides.
func (p Plan) String() string {
	var words []string
	for _, name := range p.Shrinkable() {
		words = append(words, fmt.Sprint(name, "=", p[name]))
	}
	return strings.Join(words, " ")
}
