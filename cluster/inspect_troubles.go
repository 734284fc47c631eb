package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Trouble is background work that has been failing for five seconds or longer. It ends when its cause does.
type Trouble struct {
	// Area is stream, provider, reminder, durable call, dead letter, saga, process, view, migration, timer, service, silo or zone.
	// Name is the declared name of what fails.
	Area string `json:"area"`
	Name string `json:"name"`
	// What says what fails, and Next what to do about it.
	What string `json:"what"`
	Next string `json:"next"`
	// Cause is an error, with the key that it concerns. It may be personal data, so it is empty unless an operator has asked.
	Cause string `json:"cause,omitempty"`
	// Count is how many keys, calls or runs are affected, and zero where there is nothing to count.
	Count int `json:"count,omitempty"`
	// Since is by the clock of the machine on which Inspect ran. It may begin anew when the work moves to another silo.
	Since time.Time `json:"since"`
	Silos []string  `json:"silos"` // the addresses of those that report it
}

// Degraded says that there are troubles. The silos of such a cluster may be Healthy: they serve, and can be replaced one by one.
func (r *Report) Degraded() bool { return len(r.Troubles) > 0 }

// addTroubles adds up what the silos say. Each trouble is a warning too, unless it is a problem.
func (in *inspection) addTroubles(out *Report) {
	var all []trouble.Trouble
	var heard time.Time
	for _, s := range out.Silos {
		told := in.told[s.Addr]
		if s.Silent != "" || told == nil || told.Troubles == nil {
			continue
		}
		var some []trouble.Trouble
		if err := json.Unmarshal(told.Troubles, &some); err != nil {
			out.Warnings = append(out.Warnings, fmt.Sprintf("the troubles of silo %s cannot be read: %v. See its log", s.Addr, err))
			continue
		}
		if all = append(all, trouble.From(s.Addr, some)...); in.heard[s.Addr].After(heard) {
			heard = in.heard[s.Addr]
		}
	}
	wrongClock := slices.ContainsFunc(out.Silos, func(s SiloReport) bool { return s.clockWrong })
	for _, t := range trouble.Merge(all) {
		out.Troubles = append(out.Troubles, Trouble{t.Area, t.Name, t.What, t.Next, t.Cause, t.Count, heard.Add(-t.Age()).Round(time.Second).UTC(), t.Silos})
		if !wrongClock || t.Area != wire.AreaSilo || t.Name != trouble.ClockName {
			out.Warnings = append(out.Warnings, t.Headline()+". "+t.Advice())
		}
	}
}
