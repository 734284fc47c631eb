package region

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file decides when a new or restored region begins to serve its global variables. It waits AnswerTime for each other
// region. One that has answered is then awaited until this region has the writes that it first told of, or until it is removed.
// A refusal is an answer that tells of no writes yet, so the wait goes on until that region admits this one.
//
// A region that serves never stops for this reason. Sending does not depend on it either, so two regions that wait for each
// other both get what they wait for.

// AnswerTime is how long a new or restored region waits for the first answer of another.
const AnswerTime = 5 * time.Second

// Joining is the state of a new or restored region that has not caught up with the others. The host writes it before the
// commit.SetRegion that sets the region up, so that no replica sees the region without it.
type Joining struct {
	// Cluster is the id of the cluster that it is about. A backup may carry the Joining of an earlier one.
	Cluster string `json:"cluster"`
	// WasRunning says that the cluster served its application before it became a region.
	WasRunning bool `json:"was_running,omitempty"`
	// Serves says that no region has answered in time, so this one serves what it has.
	Serves bool `json:"serves,omitempty"`
	// Answers has the regions that have answered.
	Answers []Answer `json:"answers,omitempty"`
	// Era is that of the ledger at the last review. It stays behind under a leader whose build has no global variables.
	Era uint64 `json:"era,omitempty"`
}

// Answer is what another region has first said to a joining one.
type Answer struct {
	Region string `json:"region"`
	// Told says that a frame has come, whose vector was Has. Until then there was only a refusal, or an announcement.
	Told bool          `json:"told,omitempty"`
	Has  commit.Vector `json:"has,omitempty"`
	// Arrived says that this region has those writes.
	Arrived bool `json:"arrived,omitempty"`
}

// joining returns nil unless the Joining is about the present cluster of a region with links.
func (rec Record) joining(r *commit.Region) *Joining {
	if rec.Joining == nil || rec.Joining.Cluster != r.ID.Cluster || len(r.Others) == 0 {
		return nil
	}
	return rec.Joining
}

// Waits says that the region must not serve its global variables yet.
func (rec Record) Waits(r *commit.Region) bool {
	j := rec.joining(r)
	return j != nil && !j.Serves
}

// Unconfirmed says that the region serves, although it has not caught up with another since it was set up or restored.
func (rec Record) Unconfirmed(r *commit.Region) bool {
	j := rec.joining(r)
	return j != nil && j.Serves
}

// Awaited names the regions that have refused a joining region, or have told it of writes that it lacks.
func (rec Record) Awaited(r *commit.Region) (names []string) {
	if j := rec.joining(r); j != nil {
		for _, a := range j.Answers {
			if !a.Arrived {
				names = append(names, a.Region)
			}
		}
	}

	return names
}

// review returns nil once the region has caught up, or has no other region left.
func (j *Joining) review(f *Facts) *Joining {
	next := *j
	next.Answers = nil
	next.Era = f.Era
	others := linked(&f.Region)
	waits := false
	for _, other := range others {
		l := f.link(other.ID.Name)
		a := Answer{Region: other.ID.Name}
		if i := slices.IndexFunc(j.Answers, func(a Answer) bool { return a.Region == other.ID.Name }); i >= 0 {
			a = j.Answers[i]
		} else if !l.Answered {
			waits = waits || l.Silence < AnswerTime
			continue
		}

		if l.Heard && !a.Told {
			a.Told = true
			a.Has = l.Has
		}

		a.Arrived = a.Arrived || a.Told && hasArrived(a.Has, l, f.Region.Has())
		next.Answers = append(next.Answers, a)
		waits = waits || !a.Arrived
	}

	switch {
	case waits:
	case len(next.Answers) > 0 || len(others) == 0:
		return nil
	default:
		next.Serves = true
	}

	return &next
}

// hasArrived says whether a region has the writes that another has told of. Those that the other has lost since, by a
// restore, do not count.
func hasArrived(told commit.Vector, l Status, has commit.Vector) bool {
	return !slices.ContainsFunc(told, func(s commit.Serial) bool {
		if l.Heard {
			s.Number = min(s.Number, l.Has.Of(s.Origin))
		}
		return has.Of(s.Origin) < s.Number
	})
}
