package trouble

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Trouble is a health warning. It has the fields of wire.Trouble: Area is the part of the system, Name the thing in it that
// fails, What the failure, and Next the next step for an administrator. It travels as JSON, so fields may be added but never
// renamed.
type Trouble struct {
	Area  string `json:"area"`
	Name  string `json:"name"`
	What  string `json:"what"`
	Next  string `json:"next"`
	Cause string `json:"cause,omitempty"`
	Count int    `json:"count,omitempty"`
	// Seconds is how long the failure has lasted. A timestamp would be wrong if the silo's clock is wrong.
	Seconds float64  `json:"seconds"`
	Silos   []string `json:"silos,omitempty"` // addresses
}

// ID identifies a warning. Warnings with equal IDs are merged.
type ID struct{ Area, Name, What string }

// ID returns the warning's identity.
func (t Trouble) ID() ID { return ID{t.Area, t.Name, t.What} }

// Age is Seconds as a duration.
func (t Trouble) Age() time.Duration { return time.Duration(t.Seconds * float64(time.Second)) }

// Merge combines warnings with the same ID, and keeps the cause of the oldest of them. The result is sorted with the oldest
// warning first.
func Merge(all []Trouble) (merged []Trouble) {
	indexByID := map[ID]int{}
	for _, t := range all {
		i, known := indexByID[t.ID()]
		if !known {
			indexByID[t.ID()], merged = len(merged), append(merged, t)
			continue
		}

		sum := merged[i]
		if t.Seconds > sum.Seconds {
			merged[i] = t
		}

		merged[i].Count, merged[i].Silos = sum.Count+t.Count, slices.Concat(sum.Silos, t.Silos)
	}

	slices.SortFunc(merged, func(a, b Trouble) int {
		return cmp.Or(cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.Area, b.Area), cmp.Compare(a.Name, b.Name), cmp.Compare(a.What, b.What))
	})

	return merged
}

// From returns a copy of one silo's warnings, with Silos set to its address.
func From(silo string, all []Trouble) []Trouble {
	all = slices.Clone(all)
	for i := range all {
		all[i].Silos = []string{silo}
	}
	return all
}

// HideCauses clears the causes, because they may contain personal data.
func HideCauses(all []Trouble) {
	for i := range all {
		all[i].Cause = ""
	}
}

// Fit returns the first warnings whose JSON fits into about limit bytes. It appends one warning that stands for the omitted ones.
func Fit(all []Trouble, limit int) []Trouble {
	for i, t := range all {
		b, _ := json.Marshal(t) // cannot fail: only strings and finite numbers
		limit -= len(b) + 1
		if limit < 0 {
			return append(all[:i:i], Trouble{
				Area: "silo", Name: "report", What: "more health warnings do not fit into a message", Next: "The silo's log and metrics have all of them",
				Count: len(all) - i, Seconds: t.Seconds,
			})
		}
	}

	return all
}

// maxSilosNamed is the maximum number of silos that a headline lists by address.
const maxSilosNamed = 3

// Headline describes what fails, how much of it, for how long and where. It has no full stop.
func (t Trouble) Headline() string {
	var details []string
	if t.Count > 0 {
		details = append(details, fmt.Sprintf("%d affected", t.Count))
	}

	details = append(details, "for "+t.Age().Round(time.Second).String())
	switch n := len(t.Silos); {
	case n > maxSilosNamed:
		details = append(details, fmt.Sprintf("on %d silos", n))
	case n > 0:
		details = append(details, "on "+strings.Join(t.Silos, " and "))
	}

	return fmt.Sprintf("%s %s: %s (%s)", t.Area, t.Name, t.What, strings.Join(details, ", "))
}

// Advice returns the next step, and the cause unless that is hidden.
func (t Trouble) Advice() string {
	if t.Cause == "" {
		return t.Next + "."
	}
	return t.Next + ". Cause: " + t.Cause
}
