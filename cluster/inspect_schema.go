package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
)

// The part of an inspection (inspect.go) that Inspection.Schema asks for. The kinds come from the silo with the newest
// membership. Each silo counts the undeclared data (see Undeclared) of its own replicas, and those counts are merged.

// KindReport is a kind that has run in the cluster.
type KindReport struct {
	Name string `json:"name"`
	// Is is grain, variable, stream, saga, view or process. It is empty if no build has had a schema of the kind.
	Is string `json:"is,omitempty"`
	// Schemas is how many different schemas of it have run.
	Schemas int `json:"schemas"`
	// Running has the schemas of the live silos that declare it. There is one if they agree.
	Running []RunningSchema `json:"running,omitempty"`
	// Lacking are the addresses of the live silos that do not declare it.
	Lacking []string `json:"lacking,omitempty"`
}

// RunningSchema is one schema of a kind, and the silos that have it.
type RunningSchema struct {
	// ID is equal for equal schemas. It is empty for silos whose generated code, or whose release, has no schemas.
	ID    string   `json:"id,omitempty"`
	Silos []string `json:"silos"`
}

// Undeclared is what the cluster stores of a kind that no live silo declares. It is kept and backed up, and a build that declares
// the kind finds it again. States in a silo.Config.States are not counted.
type Undeclared struct {
	Kind      string `json:"kind"`
	Variables int    `json:"variables"`
	States    int    `json:"states"`    // of grains and sagas, one for each field
	Reminders int    `json:"reminders"` // including pending durable calls
}

// addSchema combines the silos' reports about kinds.
func (in *inspection) addSchema(out *Report) {
	var newest *link.ReportSchema
	var newestVersion uint64
	var counts []link.ReportUndeclared
	var live []string
	for _, s := range out.Silos {
		if s.State == stateDead || s.State == stateAbsent {
			continue
		}

		live = append(live, s.Addr)
		siloReport := in.reports[s.Addr]
		r := &link.ReportSchema{}

		// Silent is the reason why a silo did not answer.
		if s.Silent != "" || siloReport == nil || json.Unmarshal(siloReport.Schema, r) != nil { // an earlier release sends nothing
			continue
		}

		if r.Counting {
			out.Warnings = append(out.Warnings, fmt.Sprintf("silo %s is still counting its undeclared data: ask again in a moment", s.Addr))
		}

		if newest == nil || siloReport.View > newestVersion {
			newest = r
			newestVersion = siloReport.View
		}

		counts = append(counts, r.Undeclared...)
	}

	if newest == nil {
		return
	}

	for _, k := range newest.Kinds {
		kind := KindReport{Name: k.Name, Is: k.Is, Schemas: k.Schemas, Lacking: slices.Clone(live)}
		for _, id := range slices.Sorted(maps.Keys(k.Running)) {
			kind.Running = append(kind.Running, RunningSchema{id, slices.Sorted(slices.Values(k.Running[id]))})
			kind.Lacking = slices.DeleteFunc(kind.Lacking, func(addr string) bool { return slices.Contains(k.Running[id], addr) })
		}

		out.Kinds = append(out.Kinds, kind)
	}

	out.Undeclared = mergeUndeclared(counts)
}

// mergeUndeclared adds up the silos' counts by kind, and counts replicated data only once. It takes the largest count within each
// ledger. Each silo may have only some variables, so for variables it also sums Firsts, which counts a variable at its first
// replica only.
func mergeUndeclared(counts []link.ReportUndeclared) (all []Undeclared) {
	slices.SortFunc(counts, func(a, b link.ReportUndeclared) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), a.Ledger-b.Ledger) })
	for len(counts) > 0 {
		first, largest := counts[0], link.ReportUndeclared{}
		for ; len(counts) > 0 && counts[0].Kind == first.Kind && counts[0].Ledger == first.Ledger; counts = counts[1:] {
			c := counts[0]
			largest.States, largest.Reminders, largest.Variables = max(largest.States,
				c.States), max(largest.Reminders, c.Reminders), max(largest.Variables, c.Variables)
			largest.Firsts += c.Firsts
		}

		if len(all) == 0 || all[len(all)-1].Kind != first.Kind {
			all = append(all, Undeclared{Kind: first.Kind})
		}

		u := &all[len(all)-1]
		u.States = u.States + largest.States
		u.Reminders = u.Reminders + largest.Reminders
		u.Variables = u.Variables + max(largest.Variables, largest.Firsts)
	}

	return all
}
