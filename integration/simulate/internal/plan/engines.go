package plan

import (
	"fmt"
	"strings"
)

// Engine describes a simulator that runs one engine alone, and models the rest of a cluster.
type Engine struct {
	Name    string   // as in --engine=NAME
	Package string   // the folder under internal that has its TestSeed
	Points  []string // the prefixes of the points that it can reach, such as "variables/"

	// Settings is like [Settings]. A name that an earlier simulator has too takes its simplest value from there.
	Settings map[string][]int

	Workloads []string
	Faults    []string

	// Choose turns workloads and faults on, in a plan that has its settings.
	Choose func(seed uint64, p Plan)

	// RevisitEvery is which runs of a search with the default draws revisit a point, or 0 for the usual share. Set it if only
	// costly seeds reach the rare points.
	RevisitEvery uint64
}

// Engines lists the simulators of single engines.
var Engines = []Engine{
	variableEngine,
	regionEngine,
	ledgerEngine,
	erasureEngine,
}

// EngineNames returns the names of all [Engines].
func EngineNames() []string {
	var names []string
	for _, engine := range Engines {
		names = append(names, engine.Name)
	}

	return names
}

// EngineNamed returns one of the [Engines].
func EngineNamed(name string) (Engine, error) {
	for _, engine := range Engines {
		if engine.Name == name {
			return engine, nil
		}
	}

	return Engine{}, fmt.Errorf("there is no engine %q; choose one of %s", name, strings.Join(EngineNames(), ", "))
}

// Draw is like the function [Draw], but has no themes.
func (e Engine) Draw(seed uint64, overrides string) (Plan, error) {
	p := Plan{}
	for name, values := range e.Settings {
		p[name] = values[source(seed, name).IntN(len(values))]
	}

	p.set(0, e.Workloads...)
	p.set(0, e.Faults...)
	e.Choose(seed, p)

	groups := map[string][]string{"workloads": e.Workloads, "faults": e.Faults}
	for word := range strings.FieldsSeq(overrides) {
		_, err := p.override(word, groups)
		if err != nil {
			return nil, err
		}
	}

	return p, nil
}
