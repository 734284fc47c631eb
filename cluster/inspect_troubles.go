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
//
// Silos log a trouble at its beginning, every ten minutes, and at its end. They also log a silo that cannot be reached,
// less and less often, down to once in ten minutes. The age of a trouble is counted on the silo that does the work, so it
// may begin anew when the work moves. These are troubles, by area:
//
//   - provider: The storage of events or states has failed two pings in a row, or the last loads and saves of a kind have
//     all failed within the last minute. For an hour: a storage of states was older than the cluster, or the state of a
//     journal has fitted no snapshot. Providers are pinged every five seconds: those of NATS and PostgreSQL, local, and
//     each state.Pinger.
//   - stream: A subscribed method fails, no silo takes an event, or the stream cannot be read. For an hour: events have
//     expired unread.
//   - reminder, durable call: The last try has failed, no grain takes the call, or the build lacks the method.
//   - dead letter: Work was given up, and waits to be retried or dropped.
//   - saga: Runs are stuck.
//   - process: The function has failed for a key the last time, or ignores the end of its context. That includes
//     invariants, Bind and Move.
//   - view: An operator has failed or hangs, a source or an index leaves out keys that it cannot read or reach, or a silo
//     cannot follow a view. Operators start only when somebody reads their view, but a failed one is tried again about
//     once a minute. A source that has refused a change of a variable lacks it, and is a trouble, until it starts again.
//   - migration: A backfill or a move of states fails, as a whole or for some values.
//   - transaction: For 15 seconds, older transactions have aborted at least ten retries per second on one silo, and at least
//     half as many retries as first attempts. The name is a kind that the aborted attempts have called. It ends about ten
//     seconds after the contention. Transactions that a client coordinates itself are not counted.
//   - timer: The last tick has failed.
//   - service: A silo.Service fails again and again, within ten minutes each time.
//   - silo: Its clock is more than a second off, its disk does not answer, another silo has ended because its disk
//     stalled, the rights of a removed silo to bounded counters are held back, a backup was restored twice, slots cannot
//     move by load, logins cannot be checked, requests of friends fail, or its housekeeping fails. Or the ledger elects
//     no leader, which is also a problem. Or it is flapping: it was removed again within a minute of its readmission.
//     That ends when it has been a member for a minute, or is restarted. Or only some silos have a DataDir.
//     Each silo compares its clock with up to six others every 15 seconds; of
//     two silos, both report the difference. [Inspect] compares all clocks itself, and calls a wrong one a problem.
//     The name certificate means that its certificate or a CA in use has expired or soon will, or that its TLS files have
//     changed and cannot be used. Soon is within 30 days, or 90 for a CA, and within the last tenth of the lifetime.
//   - network: One silo has had no answer from another for ten seconds, to requests or to Raft heartbeats. The name has
//     both addresses. This is also a problem. Each silo pings two others per second, each at most every four seconds, and
//     waits three seconds for the answer. So a broken link is named within 30 seconds in a cluster of up to 30 silos.
//   - zone: Its loss would stop something now, if silos that are down count as lost too. Or some silos have no zone, or
//     silo.Config.LeaderZone cannot be followed, or only some silos set DistantZones.
//   - region: The link from that region does not work. That is a warning and not a problem, because a rolling upgrade waits
//     for [Report.Healthy], and may be what the link needs. Or one region does not fetch the writes of another, the clocks of
//     two regions differ by more than two seconds, the log for other regions has reached 80 % of its bound, a global variable
//     is in no build or has conflicting schemas, or an erasure of another region cannot be carried out.
type Trouble struct {
	// Area is stream, provider, reminder, durable call, dead letter, saga, process, view, migration, transaction, timer, service,
	// silo, network, zone or region.
	// Name is the declared name of what fails.
	Area string `json:"area"`
	Name string `json:"name"`
	// What says what fails, and Next what to do about it.
	What string `json:"what"`
	Next string `json:"next"`
	// Cause is an error, with the key that it concerns. It may be personal data, so it is empty unless an administrator has asked.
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
		told := in.reports[s.Addr]
		if s.Silent != "" || told == nil || told.Troubles == nil {
			continue
		}

		var some []trouble.Trouble
		if err := json.Unmarshal(told.Troubles, &some); err != nil {
			out.Warnings = append(out.Warnings, fmt.Sprintf("the troubles of silo %s cannot be read: %v. See its log", s.Addr, err))
			continue
		}

		all = append(all, trouble.From(s.Addr, some)...)
		if in.heard[s.Addr].After(heard) {
			heard = in.heard[s.Addr]
		}
	}

	wrongClock := slices.ContainsFunc(out.Silos, func(s SiloReport) bool { return s.clockWrong })
	for _, t := range trouble.Merge(all) {
		if t.Area == trouble.AreaNetwork && !out.answers(t.Unreached()) {
			continue // that silo is probably down, which the report says already
		}

		out.Troubles = append(out.Troubles, Trouble{t.Area, t.Name, t.What, t.Next, t.Cause, t.Count, heard.Add(-t.Age()).Round(time.Second).UTC(), t.Silos})

		// The report has a sentence already for a wrong clock (wrongMachines), and for a link with a problem (addRegion).
		ofClock := wrongClock && t.Area == wire.AreaSilo && t.Name == trouble.ClockName
		ofLink := t.Area == trouble.AreaRegion && out.Region.hasProblem(t.Name)
		leaderless := t.Area == wire.AreaSilo && t.Name == trouble.ElectionName && out.LedgerLeader == ""
		switch sentence := t.Headline() + ". " + t.Advice(); {
		case t.Area == trouble.AreaNetwork, leaderless:
			out.Problems = append(out.Problems, sentence)
		case !ofClock && !ofLink:
			out.Warnings = append(out.Warnings, sentence)
		}
	}
}

// answers says whether the silo at an address has answered the inspection.
func (r *Report) answers(addr string) bool {
	return slices.ContainsFunc(r.Silos, func(s SiloReport) bool { return s.Addr == addr && s.Silent == "" })
}
