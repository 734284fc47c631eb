package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// theme narrows the draws to one protocol, so that many of its rare events meet in one run.
type theme struct {
	weight    int              // how often it is drawn, relative to the others
	workloads []string         // all of them run, with some lightWorkloads; if there are none, some are drawn from Workloads
	faults    []string         // some are drawn; if there are none, from Faults
	always    []string         // faults that are added to the drawn ones
	settings  map[string][]int // these replace their entries in Settings
}

// noTheme is the name of the theme that narrows nothing.
const noTheme = "none"

var themes = map[string]theme{
	noTheme: {weight: 6},

	// Slots and processes move from silo to silo, while their inputs change.
	"moves": {
		weight:    1,
		workloads: []string{"inflation", "sets", "background", "write-once"},
		faults:    []string{"stop", "stop", "drain", "join", "crash", "pause", "partition", "slow-link"},
		settings: map[string][]int{
			"silos": {3, 3, 4, 5}, "views": {1}, "processes": {1}, "balance-ms": {0, 500},
			"lease-ms": {1500}, "silence-ms": {600}, "lag-ms": {0, 300, 2000}, "gap-ms": {700, 2000},
		},
	},

	// The replicas of variables change. A silo that has no vote is replaced as soon as it is down.
	"replicas": {
		weight:    1,
		workloads: []string{"write-once", "sets"},
		faults:    []string{"stop", "drain", "drain", "join", "crash", "partition", "one-way", "slow-link", "stall-disk"},
		settings: map[string][]int{
			"silos": {4, 4, 5, 6}, "replica-counts": {1}, "age-s": {0, oldAge, oldAge},
			"lease-ms": {0, 1500}, "silence-ms": {0, 600}, "lag-ms": {0, 2000, 2000}, "gap-ms": {700, 2000},
		},
	},

	// Silos leave for good, and others join.
	"departures": {
		weight:    1,
		workloads: []string{"write-once"},
		faults:    []string{"remove", "remove", "remove", "join"},
		settings: map[string][]int{
			"silos": {3, 3, 4, 5}, "replica-counts": {0, 1, 1, 1}, "age-s": {0, oldAge, oldAge},
			"lag-ms": {0, 300, 2000}, "gap-ms": {700, 2000},
		},
	},

	// Several silos of an old cluster leave at once and for good, under any other fault.
	"scale-down": {
		weight:    1,
		workloads: []string{"write-once", "sets"},
		faults:    slices.DeleteFunc(slices.Clone(Faults), func(name string) bool { return name == "remove" || name == "scale-down" }),
		always:    []string{"scale-down"},
		settings: map[string][]int{
			"silos": {5, 5, 5, 5, 6, 6, 6, 7}, "replica-counts": {0, 1, 1, 1}, "age-s": {oldAge},
			"lag-ms": {0, 300, 2000}, "seconds": {15}, "gap-ms": {700, 2000, 2000, 4000},
			// These double the CPU time of a seed.
			"views": {0, 0, 0, 0, 0, 1}, "ledgers": {0, 0, 0, 0, 0, 0, 0, 0, 2, 3},
		},
	},

	// Ledgers change their leaders during commits, and replicas that have fallen behind get snapshots.
	"elections": {
		weight:    2,
		workloads: []string{"transactions", "write-once"},
		faults:    []string{"crash-leader", "crash-leader", "crash-at-file", "power-cut", "stop", "partition", "one-way", "no-inbound", "pause"},
		settings: map[string][]int{
			"silos": {3, 3, 3, 4}, "ledgers": {0, 2, 3}, "snapshot-kb": {16, 64}, "sales": {1}, "gap-ms": {700, 2000}, "stretch": {1}, "age-s": {0},
		},
	},

	// Background work moves to silos whose logs lag behind the commits that have caused it.
	"background": {
		weight:    2,
		workloads: []string{"transactions", "background", "ticks", "messages", "sagas", "causes"},
		faults:    []string{"stop", "drain", "crash", "crash-leader", "crash-at-call", "one-way", "slow-link", "stall-disk"},
		settings: map[string][]int{
			"silos": {3, 3, 4}, "ledgers": {0, 0, 2}, "sales": {1}, "deferred": {1}, "lag-ms": {300, 2000}, "gap-ms": {700, 2000},
			"stretch": {1}, "age-s": {0},
		},
	},

	// Silos are cut off and replaced while callers on both sides keep calling their grains.
	"leases": {
		weight:    2,
		workloads: []string{"activations", "payments"},
		faults:    []string{"partition", "partition", "partition", "partition", "pause", "one-way", "no-outbound"},
		always:    []string{"partition"},
		settings: map[string][]int{
			"silos": {3, 3, 4}, "keys": {8}, "lease-ms": {1500}, "silence-ms": {600}, "distant-zones": {0},
			"lag-ms": {0, 0, 2000}, "seconds": {15}, "gap-ms": {700}, "lone-faults": {0, 1, 1, 1}, "stretch": {1}, "age-s": {0},
		},
	},

	// Parents, children and limiters lose each other's replies, and repeat their calls.
	"workflows": {
		weight:    2,
		workloads: []string{"workflows"},
		faults:    []string{"crash-at-call", "crash-leader", "stop", "reset", "one-way", "slow-link", "partition", "backup"},
		always:    []string{"reset-at-call"},
		settings:  map[string][]int{"silos": {2, 3, 3, 4}, "erratic-calls": {1}, "gap-ms": {700, 2000}, "stretch": {1}, "age-s": {0}},
	},

	// Backups begin while transactions span several ledgers.
	"backups": {
		weight:    1,
		workloads: []string{"transactions", "write-once"},
		faults:    []string{"backup", "backup", "crash-leader", "slow-link", "stop"},
		always:    []string{"backup"},
		settings: map[string][]int{
			"silos": {1, 3, 3}, "ledgers": {2, 3}, "bursts": {1}, "keys": {8}, "latency-us": {2000, 10_000}, "sync-us": {5000, 20_000},
			"gap-ms": {2000}, "stretch": {1}, "age-s": {0},
		},
	},

	// Kinds follow their transactions and spread again. They move only after some quiet seconds, so the faults are far apart.
	"placement": {
		weight:    1,
		workloads: []string{"transactions"},
		faults:    []string{"crash-leader", "crash", "stop", "join", "partition", "one-way", "pause", "reset"},
		settings: map[string][]int{
			"silos": {3, 3, 4}, "following": {1, 2, 2}, "placed-percent": {100}, "fixed-percent": {0}, "no-directive": {1}, "bursts": {1},
			"latency-us": {2000}, "lag-ms": {0, 0, 300}, "seconds": {15}, "gap-ms": {4000}, "lone-faults": {1}, "stretch": {1, 1, 2}, "age-s": {0},
		},
	},

	// Devices lose their silos, and repeat their pushes at others.
	"devices": {
		weight:    1,
		workloads: []string{"devices", "holds"},
		faults:    []string{"crash", "crash-leader", "power-cut", "stop", "partition", "one-way", "stall-disk"},
		settings:  map[string][]int{"silos": {1, 3, 3, 4}, "snapshot-kb": {0, 16}, "gap-ms": {700, 2000}, "age-s": {0}},
	},

	// Devices fetch the variables of groups while a silo without a vote is replaced as their only replica.
	"groups": {
		weight:    1,
		workloads: []string{"devices"},
		faults:    []string{"crash", "partition"},
		settings: map[string][]int{
			"silos": {4}, "replica-counts": {1}, "lease-ms": {1500}, "silence-ms": {600},
			"lone-faults": {1}, "seconds": {15}, "gap-ms": {700}, "stretch": {1}, "age-s": {0},
		},
	},

	// Regions fall behind each other's logs, and catch up by states.
	"regions": {
		weight:    1,
		workloads: []string{"regions"},
		faults:    []string{"crash", "crash-leader", "stop", "partition", "slow-link"},
		settings: map[string][]int{
			"silos": {1, 1, 3}, "ledgers": {0}, "region-log": {4000}, "region-ms": {20, 150}, "region-builds": {0},
			"seconds": {15}, "stretch": {1}, "age-s": {0},
		},
	},
}

// themePrefix begins the override that chooses a theme.
const themePrefix = "theme="

// drawTheme returns the theme that the overrides name last, or else that of the seed.
func drawTheme(seed uint64, overrides string) (theme, error) {
	names := slices.Sorted(maps.Keys(themes))

	var weighted []string
	for _, name := range names {
		weighted = append(weighted, slices.Repeat([]string{name}, themes[name].weight)...)
	}
	name := weighted[source(seed, "theme").IntN(len(weighted))]

	for word := range strings.FieldsSeq(overrides) {
		if chosen, ok := strings.CutPrefix(word, themePrefix); ok {
			name = chosen
		}
	}

	t, ok := themes[name]
	if !ok {
		return t, fmt.Errorf("there is no theme %q; choose %s", name, strings.Join(names, ", "))
	}
	return t, nil
}

// draw returns the plan of a seed within the theme.
func (t theme) draw(seed uint64) Plan {
	p := Plan{}
	for name, values := range Settings {
		if narrowed := t.settings[name]; narrowed != nil {
			values = narrowed
		}
		p[name] = values[source(seed, name).IntN(len(values))]
	}

	p.set(0, Workloads...)
	p.set(1, t.workloads...)
	if t.workloads == nil {
		p.set(1, drawSome(seed, "workloads", Workloads)...)
	}
	for _, name := range lightWorkloads {
		if source(seed, name).IntN(lightOdds) == 0 {
			p[name] = 1
		}
	}

	faults := t.faults
	if faults == nil {
		faults = Faults
	}
	p.set(0, Faults...)
	p.set(1, drawSome(seed, "faults", faults)...)
	p.set(1, t.always...)

	return p
}

// drawSome draws two to five names. A few kinds of fault that happen often find more than many kinds that happen once.
func drawSome(seed uint64, group string, names []string) (drawn []string) {
	random := source(seed, group)
	for range 2 + random.IntN(4) {
		drawn = append(drawn, names[random.IntN(len(names))])
	}
	return drawn
}
