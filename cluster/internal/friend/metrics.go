package friend

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A friend is a device of another principal. A unit is one change or one group, signed by the device of its author. A grant is a
// signed permission to share variables, and a statement is a signed state of a variable. A request has the outcome Done (success),
// Later (postponed) or Never (refused) for each of them.

// Tally collects the metrics and health warnings about a silo's work for friends. The zero value is ready to use, and it is safe
// for concurrent use.
type Tally struct {
	grants, statements, units outcomes
	forged                    atomic.Uint64
	serving, granting         wire.Failing
}

type outcomes [Never + 1]atomic.Uint64

// warningDuration is how long a failure is reported. A device that stays online retries much sooner.
const warningDuration = time.Minute

// Count counts the results of a request, and its units with an invalid signature.
func (t *Tally) Count(r Request, a Answer, forged int) {
	counters := &t.grants
	if len(r.Units) > 0 {
		counters = &t.units
	} else if len(r.Wants) > 0 {
		counters = &t.statements
	}

	for _, result := range a.Results {
		counters[result.Outcome].Add(1)
	}

	t.forged.Add(uint64(forged))
}

// Served records whether a request has failed as a whole.
func (t *Tally) Served(err error) { t.serving.NoteFor(err, warningDuration) }

// Undecided records that the application's authorization hooks took too long to decide on a grant.
func (t *Tally) Undecided(s grant.Scope) {
	t.granting.NoteFor(fmt.Errorf("no answer in time about %.100v", s.Variable), warningDuration)
}

// Examine reports the metrics and the current health warnings.
func (t *Tally) Examine(f *wire.Findings) {
	t.grants.report(f, "martinelli_friend_grants_total", "Grants that devices have asked for.")
	t.statements.report(f, "martinelli_friend_states_total", "Signed states of shared variables that devices have asked for.")
	t.units.report(f, "martinelli_friend_changes_total", "Changes and groups that devices have pushed for their friends.")
	f.Figure("martinelli_friend_bad_signatures_total", "Changes of friends that were refused for a wrong signature.", float64(t.forged.Load()))
	t.serving.Report(f, wire.Trouble{
		Area: wire.AreaSilo, Name: "friends", What: "devices get no grants, and cannot push the changes of friends",
		Next: "Check that a majority of the silos is up",
	})

	t.granting.Report(f, wire.Trouble{
		Area: wire.AreaSilo, Name: "friends", What: "hooks take too long to decide on grants",
		Next: "Check what Friends.Grant, Authorize and AuthorizeRead wait for",
	})
}

func (o *outcomes) report(f *wire.Findings, name, help string) {
	f.Figure(name, help, float64(o[Done].Load()), "result", "ok")
	f.Figure(name, help, float64(o[Later].Load()), "result", "postponed")
	f.Figure(name, help, float64(o[Never].Load()), "result", "refused")
}
