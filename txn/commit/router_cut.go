//go:build !martinelli_page

package commit

import "slices"

// maxCutAttempts bounds two loops: how often Cut asks a ledger that cannot retain the values, for example because of a prepared
// transaction, and how often Cut starts again.
const maxCutAttempts = 4

// Cut takes a snapshot read across ledgers: it asks the leaders to retain the values that the states in reads had at one moment
// during the call. In the reply, Stale contains the versions that differ from those in reads, and Since is the first answer of
// ledger 0, if ledger 0 takes part.
//
// Ledgers share no clock. So Cut reads all ledgers, then reads one of them again (the reference ledger), preferably one that has
// changed, and then checks that the others are unchanged. Their values then held both before and after the read of the reference
// ledger, which is the moment of the cut. If states in two ledgers keep changing, the reply is NoCut. It is CutAt only if ledger
// 0 was the only ledger read. Otherwise the moment is at or after the position in Since (CutAfter).
func (r Router) Cut(logs Logs, reads []Read, checks []Check) Reply {
	x := cutCall{logs: logs, requests: r.validationRequests(reads, checks), absences: map[int]Absence{}}
	all := make([]int, len(x.requests))
	for i := range all {
		all[i] = i
		x.requests[i].Cut = true
	}

	changed, ok := x.ask(all)
	if !ok || len(all) == 0 {
		return Reply{Err: x.err}
	}

	reply := Reply{Cut: CutAfter, Since: x.since}
	if len(all) == 1 && x.requests[0].Ledger == 0 {
		reply.Cut = CutAt
	}

	for attempts, done := 0, len(all) == 1 || r.faults.cutOnce.On(); !done; attempts++ {
		if attempts == maxCutAttempts {
			return Reply{}
		}

		reference := 0
		if len(changed) > 0 {
			reference = changed[attempts%len(changed)]
		}

		_, ok = x.ask([]int{reference})
		if ok {
			changed, ok = x.ask(slices.Delete(slices.Clone(all), reference, reference+1))
		}

		if !ok {
			return Reply{Err: x.err}
		}

		done = len(changed) == 0
	}

	for _, read := range reads {
		if version, ok := x.newer.Versions[read.Key]; ok && version != read.Version {
			reply.Stale = append(reply.Stale, Read{Key: read.Key, Version: version})
		}
	}

	return reply
}

// cutCall is the state of one call of Cut.
type cutCall struct {
	logs     Logs
	requests []Request       // with the versions that their ledgers reported last
	newer    Cut             // the versions that differ from the caller's
	absences map[int]Absence // the latest Absence from each ledger
	since    Since
	err      error
}

// ask sends the requests with the given indexes, and returns the indexes of those whose states have changed. ok is false after an
// error, or if a ledger cannot retain the values.
func (x *cutCall) ask(indexes []int) (changed []int, ok bool) {
	for attempts := 1; len(indexes) > 0; attempts++ {
		if attempts > maxCutAttempts {
			return nil, false
		}

		requests := make([]Request, len(indexes))
		for i, index := range indexes {
			requests[i] = x.requests[index]
		}

		var retries []int
		for i, reply := range askUntilAnswered(x.logs, requests...) {
			x.err = reply.Err
			if x.err != nil {
				return nil, false
			}

			if reply.Cut == NoCut {
				retries = append(retries, indexes[i])
				continue
			}

			if x.recordReply(&x.requests[indexes[i]], reply) {
				changed = append(changed, indexes[i])
			}
		}

		indexes = retries
	}

	return changed, true
}

// recordReply processes the reply to a request, and reports whether a state may have changed. It puts the newer versions into the
// request, so that the next reply lists only what has changed since this one. An absent state may have been created and deleted
// between two replies without showing as stale, which only their Absence reveals.
func (x *cutCall) recordReply(r *Request, reply Reply) (changed bool) {
	if r.Ledger == 0 && x.since.Pos == 0 {
		x.since = reply.Since
		r.Checks = nil
	}

	x.newer.Add(reply.Stale)
	r.Reads = slices.Clone(r.Reads) // an abandoned request may still be in flight
	for i, read := range r.Reads {
		if version, ok := x.newer.Versions[read.Key]; ok {
			r.Reads[i].Version = version
		}
	}

	earlier, hasEarlier := x.absences[r.Ledger]
	x.absences[r.Ledger] = reply.Absence
	return len(reply.Stale) > 0 || hasEarlier && !reply.Absence.holdsSince(earlier)
}
