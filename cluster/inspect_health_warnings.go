package cluster

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Trouble is a health warning: background work that has been failing for five seconds or longer. It ends when its cause does.
//
// Silos log a health warning when it begins, every ten minutes, and when it ends. They also log an unreachable silo at increasing
// intervals, of up to ten minutes. The age of a warning is measured on the silo that does the work, so it may restart when the
// work moves. These are the health warnings, by area:
//
//   - provider: The storage of events or states has failed two pings in a row, or the last loads and saves of a kind have all
//     failed within the last minute. These are reported for an hour: the storage of states lacked saves that the cluster had
//     made, as after a restore of an old backup, or the state of a journal did not fit in a snapshot. Providers are pinged every
//     five seconds: those of NATS and PostgreSQL, local, and each state.Pinger.
//   - stream: A subscribed method fails, no silo accepts an event, or the stream cannot be read. Events that have expired unread
//     are reported for an hour.
//   - reminder, durable call: The last attempt has failed, no grain accepts the call, or the build lacks the method.
//   - dead letter: Work has run out of attempts, and waits to be retried or dropped.
//   - saga: Runs are stuck.
//   - process: The function's last run for a key has failed, or it keeps running after its context has ended. That includes
//     invariants, dataflow.Bind and dataflow.Move.
//   - view: An operator has failed or hangs, a source or an index leaves out keys that it cannot read or reach, or a silo cannot
//     follow a view. Operators start only when somebody reads their view, but a failed operator is retried about once a minute. A
//     source that has refused a change of a variable lacks that change, and is reported until it restarts.
//   - migration: A backfill (the background conversion of stored values) or a move of states fails, as a whole or for some
//     values.
//   - transaction: For 15 seconds, older transactions have aborted at least ten retries per second on one silo, and at least half
//     as many retries as first attempts. The name is a kind that the aborted attempts have called. The warning ends about ten
//     seconds after the contention. Transactions that a client coordinates itself are not counted.
//   - timer: The last tick has failed.
//   - service: A silo.Service fails repeatedly, within ten minutes each time.
//   - silo: Its clock is more than a second off, its disk does not respond, another silo has ended because its disk stalled, the
//     rights of a removed silo to bounded counters cannot be used until [Operator.ReturnRights] is called, a backup was restored
//     twice, slots cannot be rebalanced by load, logins cannot be checked, the requests that devices make for their friends
//     (devices of other principals) fail, its housekeeping fails, or only some silos have a DataDir. Or the ledger elects no
//     leader, which is also a problem. Or the silo is flapping: it was removed again within a minute of its readmission. That
//     warning ends when the silo has been a member for a minute, or is restarted. Each silo compares its clock with up to six
//     others every 15 seconds; if there are two silos, both report the difference. [Inspect] compares all clocks itself, and
//     reports a wrong clock as a problem. The name "certificate" means that the silo's certificate or a CA in use has expired or
//     soon will, or that its TLS files have changed and cannot be used. Soon means within 30 days, or 90 for a CA, and within the
//     last tenth of the lifetime.
//   - network: One silo has had no answer from another for ten seconds, to requests or to Raft heartbeats. The name has both
//     addresses. This is also a problem. Each silo pings two others per second, each at most every four seconds, and waits three
//     seconds for the answer. So a broken link is reported within 30 seconds in a cluster of up to 30 silos.
//   - zone: The loss of the zone would make part of the cluster unavailable now, if silos that are down count as lost too. Or
//     some silos have no zone, or silo.Config.LeaderZone cannot be honoured, or only some silos set DistantZones.
//   - region: The link from that region does not work. That is a warning and not a problem, because a rolling upgrade waits for
//     [Report.Healthy], and may be what the link needs. Or one region does not fetch the writes of another, the clocks of two
//     regions differ by more than two seconds, the log for other regions has reached 80 % of its limit, a global variable is in
//     no build or has conflicting schemas, or an erasure of another region cannot be carried out.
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
	// Since is the start time, by the clock of the machine on which Inspect ran. It may restart when the work moves to another
	// silo.
	Since time.Time `json:"since"`
	Silos []string  `json:"silos"` // the addresses of the silos that report it
}

// Degraded reports whether there are health warnings. The silos of such a cluster may be Healthy: they serve, and can be replaced
// one by one.
func (r *Report) Degraded() bool { return len(r.Troubles) > 0 }

// addHealthWarnings merges the health warnings that the silos report. Each one is also added to Warnings, unless it is a problem.
func (in *inspection) addHealthWarnings(out *Report) {
	var all []trouble.Trouble
	var lastAnswer time.Time
	for _, s := range out.Silos {
		siloReport := in.reports[s.Addr]
		if s.Silent != "" || siloReport == nil || siloReport.Troubles == nil { // Silent is the reason why a silo did not answer
			continue
		}

		var reported []trouble.Trouble
		if err := json.Unmarshal(siloReport.Troubles, &reported); err != nil {
			out.Warnings = append(out.Warnings, fmt.Sprintf("the health warnings of silo %s cannot be read: %v. See its log", s.Addr, err))
			continue
		}

		all = append(all, trouble.From(s.Addr, reported)...)
		if in.answeredAt[s.Addr].After(lastAnswer) {
			lastAnswer = in.answeredAt[s.Addr]
		}
	}

	wrongClock := slices.ContainsFunc(out.Silos, func(s SiloReport) bool { return s.clockWrong })
	for _, t := range trouble.Merge(all) {
		if t.Area == trouble.AreaNetwork && !out.hasAnswered(t.Unreached()) {
			continue // that silo is probably down, which the report says already
		}

		out.Troubles = append(out.Troubles, Trouble{
			t.Area, t.Name, t.What, t.Next, t.Cause, t.Count, lastAnswer.Add(-t.Age()).Round(time.Second).UTC(), t.Silos,
		})

		// The report has a sentence already for a wrong clock (checkClocksAndDisks), and for a link with a problem (addRegion).
		isAboutClock := wrongClock && t.Area == wire.AreaSilo && t.Name == trouble.ClockName
		isAboutLink := t.Area == trouble.AreaRegion && out.Region.hasProblem(t.Name)
		leaderless := t.Area == wire.AreaSilo && t.Name == trouble.ElectionName && out.LedgerLeader == ""
		switch sentence := t.Headline() + ". " + t.Advice(); {
		case t.Area == trouble.AreaNetwork, leaderless:
			out.Problems = append(out.Problems, sentence)
		case !isAboutClock && !isAboutLink:
			out.Warnings = append(out.Warnings, sentence)
		}
	}
}

// hasAnswered reports whether the silo at an address has answered the inspection.
func (r *Report) hasAnswered(addr string) bool {
	return slices.ContainsFunc(r.Silos, func(s SiloReport) bool { return s.Addr == addr && s.Silent == "" })
}
