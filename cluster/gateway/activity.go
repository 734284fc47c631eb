package gateway

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file adds the requests of sessions and the changes of devices to the silo's activity log (package activity), which the
// dashboard shows. Package api does the same for API sessions.

// recordRequest records a call, a write or a read. It skips reads that wait for a change.
func (g *Guest) recordRequest(service session.Service, r *protocol.Request, reply protocol.Reply, start time.Time) {
	op := "call"
	switch {
	case service == session.ServiceCalls:
	case service == session.ServiceVariables && r.Op == protocol.Mutate:
		op = "write"
	case service == session.ServiceVariables && r.Op == protocol.Read && !r.Tail:
		op = "read"
	default:
		return
	}

	elapsed := time.Since(start)
	g.activity.Count(elapsed, reply.Error != nil || reply.Status == protocol.MethodError)
	if !g.activity.Keeps() {
		return
	}

	entry := activity.Request{
		At: start, Via: "session", Op: op, Kind: r.To.Kind(), Key: r.To.Key(), Method: r.Method.Name, Principal: g.Principal,
		Seconds: elapsed.Seconds(), Result: activity.OK,
	}

	if err := errorOf(reply); err != nil {
		if hasRun(reply) {
			err = front.Ran{Err: err}
		}
		entry.Result, entry.Error = front.Explain(err).Name, err.Error()
	}

	g.activity.Add(entry)
}

// recordChanges records the ledger's result for each of the changes, or the failure to append them.
func (d *deviceSession) recordChanges(changes []commit.Change, result commit.Handed, failure error) {
	if !d.node.activity.Keeps() {
		return
	}

	answers := map[commit.Sequence]*commit.Answered{}
	for i := range result.Sequences {
		answers[result.Sequences[i].Sequence] = &result.Sequences[i]
	}

	for i := range changes {
		c := &changes[i]
		entry := activity.Request{
			At: d.pushStart, Via: "device", Op: "write", Kind: c.Variable.Kind(), Key: c.Variable.Key(), Principal: d.node.Principal,
			Seconds: time.Since(d.pushStart).Seconds(),
		}

		entry.Result, entry.Error = resultOfChange(c, answers[c.Sequence()])
		if failure != nil {
			entry.Result = "Unknown"
			entry.Error = failure.Error()
		}

		d.node.activity.Add(entry)
	}
}

// resultOfChange returns the log's result and reason for one change of a push. answer is the ledger's answer for the change's
// sequence (the device's numbered changes of that variable), or nil. Its Receipt has the number of changes that the ledger has
// processed, and the refusals among them. "Postponed" means that the device has to resend the change.
func resultOfChange(c *commit.Change, answer *commit.Answered) (result, reason string) {
	if answer == nil {
		return "Postponed", ""
	}

	i := slices.IndexFunc(answer.Receipt.Refusals, func(r commit.Refusal) bool { return r.First <= c.Number && c.Number <= r.Last })
	switch {
	case i >= 0 && answer.Receipt.Refusals[i].Cause == commit.CauseDenied:
		return activity.Denied, answer.Receipt.Refusals[i].Reason
	case i >= 0:
		return "Rejected", answer.Receipt.Refusals[i].Reason
	case c.Number > answer.Receipt.Count:
		return "Postponed", answer.Reason
	}

	return activity.OK, ""
}
