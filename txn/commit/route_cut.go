//go:build !martinelli_page

package commit

import "slices"

// cutTries bounds two loops: how often Cut asks a ledger that keeps no values, as when a prepare is in the way, and how
// often it begins anew.
const cutTries = 4

// Cut takes a snapshot read across ledgers: it has the leaders keep the values that the states of reads had at one moment
// during the call. In the reply, Stale has the versions that differ from those of reads, and Since is the first answer of
// ledger 0, if that takes part.
//
// Ledgers share no clock. So Cut reads all, then reads one of them again, preferably one that has changed, and then checks
// that the others are unchanged. Their values then held before and after the read of that one, which is the moment of the
// cut. If states of two ledgers change all the time, the reply says NoCut. It says CutAt only if ledger 0 alone was read.
// Otherwise the moment is at or after the position in Since (CutAfter).
func (r Router) Cut(logs Logs, reads []Read, checks []Check) Reply {
	x := cutCall{logs: logs, requests: r.questions(reads, checks), absences: map[int]Absence{}}
	all := make([]int, len(x.requests))
	for i := range all {
		all[i] = i
		x.requests[i].Cut = true
	}

	busy, ok := x.ask(all)
	if !ok || len(all) == 0 {
		return Reply{Err: x.err}
	}

	reply := Reply{Cut: CutAfter, Since: x.since}
	if len(all) == 1 && x.requests[0].Ledger == 0 {
		reply.Cut = CutAt
	}

	for tries, done := 0, len(all) == 1 || r.faults.cutOnce.On(); !done; tries++ {
		if tries == cutTries {
			return Reply{}
		}

		one := 0
		if len(busy) > 0 {
			one = busy[tries%len(busy)]
		}

		_, ok = x.ask([]int{one})
		if ok {
			busy, ok = x.ask(slices.Delete(slices.Clone(all), one, one+1))
		}

		if !ok {
			return Reply{Err: x.err}
		}

		done = len(busy) == 0
	}

	for _, read := range reads {
		if version, ok := x.newer.Versions[read.Key]; ok && version != read.Version {
			reply.Stale = append(reply.Stale, Read{Key: read.Key, Version: version})
		}
	}

	return reply
}

// cutCall is one call of Cut.
type cutCall struct {
	logs     Logs
	requests []Request       // with the versions that their ledgers have named last
	newer    Cut             // those that differ from the caller's
	absences map[int]Absence // the last of each ledger
	since    Since
	err      error
}

// ask sends the requests with these indexes, and returns the indexes of those whose states have changed. ok is false after
// an error, or if a ledger keeps no values.
func (x *cutCall) ask(which []int) (changed []int, ok bool) {
	for tries := 1; len(which) > 0; tries++ {
		if tries > cutTries {
			return nil, false
		}

		requests := make([]Request, len(which))
		for i, at := range which {
			requests[i] = x.requests[at]
		}

		var again []int
		for i, reply := range askUntilAnswered(x.logs, requests...) {
			x.err = reply.Err
			if x.err != nil {
				return nil, false
			}

			if reply.Cut == NoCut {
				again = append(again, which[i])
				continue
			}

			if x.take(&x.requests[which[i]], reply) {
				changed = append(changed, which[i])
			}
		}

		which = again
	}

	return changed, true
}

// take notes the answer to a request, and says whether a state may have changed. It puts the newer versions into the
// request, so that the next answer names only what has changed since this one. An absent state may have been made and
// deleted between two answers without showing as stale, which only their Absence tells.
func (x *cutCall) take(r *Request, reply Reply) (changed bool) {
	if r.Ledger == 0 && x.since.Pos == 0 {
		x.since = reply.Since
		r.Checks = nil
	}

	x.newer.Add(reply.Stale)
	r.Reads = slices.Clone(r.Reads) // a request that was given up may still be on its way
	for i, read := range r.Reads {
		if version, ok := x.newer.Versions[read.Key]; ok {
			r.Reads[i].Version = version
		}
	}

	earlier, asked := x.absences[r.Ledger]
	x.absences[r.Ledger] = reply.Absence
	return len(reply.Stale) > 0 || asked && !reply.Absence.lastsSince(earlier)
}
