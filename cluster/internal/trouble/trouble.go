package trouble

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Trouble has the fields of wire.Trouble. It travels as JSON: add fields, and rename none.
type Trouble struct {
	Area  string `json:"area"`
	Name  string `json:"name"`
	What  string `json:"what"`
	Next  string `json:"next"`
	Cause string `json:"cause,omitempty"`
	Count int    `json:"count,omitempty"`
	// Seconds is how long it has lasted. A time of day would be wrong on a silo whose clock is.
	Seconds float64  `json:"seconds"`
	Silos   []string `json:"silos,omitempty"` // addresses
}

// ID is equal for troubles that are added up.
type ID struct{ Area, Name, What string }

// ID returns the trouble's identity.
func (t Trouble) ID() ID { return ID{t.Area, t.Name, t.What} }

// Age is Seconds as a duration.
func (t Trouble) Age() time.Duration { return time.Duration(t.Seconds * float64(time.Second)) }

// Merge adds up troubles with the same ID. The oldest gives the cause, and comes first in the result.
func Merge(all []Trouble) (merged []Trouble) {
	at := map[ID]int{}
	for _, t := range all {
		i, known := at[t.ID()]
		if !known {
			at[t.ID()], merged = len(merged), append(merged, t)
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

// From returns the troubles of one silo with its address.
func From(silo string, all []Trouble) []Trouble {
	all = slices.Clone(all)
	for i := range all {
		all[i].Silos = []string{silo}
	}
	return all
}

// HideCauses removes what may be personal data.
func HideCauses(all []Trouble) {
	for i := range all {
		all[i].Cause = ""
	}
}

// Fit returns the first troubles, whose JSON has about limit bytes at most. One more stands for those that are left out.
func Fit(all []Trouble, limit int) []Trouble {
	for i, t := range all {
		b, _ := json.Marshal(t) // texts and finite numbers
		limit -= len(b) + 1
		if limit < 0 {
			return append(all[:i:i], Trouble{
				Area: "silo", Name: "report", What: "more troubles do not fit into a message", Next: "The silo's log and metrics have all of them",
				Count: len(all) - i, Seconds: t.Seconds,
			})
		}
	}

	return all
}

// silosNamed is how many silos a headline names.
const silosNamed = 3

// Headline says what fails, how much of it, for how long and where. It has no full stop.
func (t Trouble) Headline() string {
	var facts []string
	if t.Count > 0 {
		facts = append(facts, fmt.Sprintf("%d affected", t.Count))
	}

	facts = append(facts, "for "+t.Age().Round(time.Second).String())
	switch n := len(t.Silos); {
	case n > silosNamed:
		facts = append(facts, fmt.Sprintf("on %d silos", n))
	case n > 0:
		facts = append(facts, "on "+strings.Join(t.Silos, " and "))
	}

	return fmt.Sprintf("%s %s: %s (%s)", t.Area, t.Name, t.What, strings.Join(facts, ", "))
}

// Advice is the next step, and the cause unless that is hidden.
func (t Trouble) Advice() string {
	if t.Cause == "" {
		return t.Next + "."
	}
	return t.Next + ". Cause: " + t.Cause
}
