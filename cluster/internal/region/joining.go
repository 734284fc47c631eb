package region

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file decides when a new or restored region begins to serve its global variables. It waits up to AnswerTime for each other
// region to answer. Once a region has answered, this region waits until it has the writes that the other one first reported, or
// until the other one is removed. A rejection counts as an answer that has not reported any writes yet, so the wait continues until
// the other region admits this one.
//
// A region that already serves never stops for this reason. A region also sends while it waits, so two regions that wait for each
// other do not deadlock.
//
// Global variables are those that regions share. A frame is one message from another region, and carries that region's version
// vector (Has). A region that rejects this one sends a link error instead. Of a link's Status, Heard means that a frame has
// arrived, and Answered that a frame, a rejection or an announcement has. The host is the silo's code that does the I/O.

// AnswerTime is how long a new or restored region waits for the first answer of another region.
const AnswerTime = 5 * time.Second

// Joining is the state of a new or restored region that has not caught up with the others. The host writes it before the
// commit.SetRegion that sets the region up, so that no replica sees the region without it.
type Joining struct {
	// Cluster is the id of the cluster that this state belongs to. A backup may carry the Joining of an earlier cluster.
	Cluster string `json:"cluster"`
	// WasRunning reports whether the cluster served its application before it became a region.
	WasRunning bool `json:"was_running,omitempty"`
	// Serves is set if no region has answered in time, so this region serves the data that it has.
	Serves bool `json:"serves,omitempty"`
	// Answers has the regions that have answered.
	Answers []Answer `json:"answers,omitempty"`
	// Era is the ledger's restore epoch at the last [Record.Review]. It is not updated under a leader whose build has no global
	// variables.
	Era uint64 `json:"era,omitempty"`
}

// Answer is the first response of another region to a joining region.
type Answer struct {
	Region string `json:"region"`
	// Told reports whether a frame has arrived, and Has is that frame's vector. Until then there was only a rejection or an
	// [Announcement].
	Told bool          `json:"told,omitempty"`
	Has  commit.Vector `json:"has,omitempty"`
	// Arrived reports whether this region has the writes in Has.
	Arrived bool `json:"arrived,omitempty"`
}

// joining returns nil unless the Joining belongs to the current cluster of a region with links.
func (rec Record) joining(r *commit.Region) *Joining {
	if rec.Joining == nil || rec.Joining.Cluster != r.ID.Cluster || len(r.Others) == 0 {
		return nil
	}
	return rec.Joining
}

// Waits reports whether the region must not serve its global variables yet.
func (rec Record) Waits(r *commit.Region) bool {
	j := rec.joining(r)
	return j != nil && !j.Serves
}

// Unconfirmed reports whether the region serves, although it has not caught up with another region since it was set up or
// restored.
func (rec Record) Unconfirmed(r *commit.Region) bool {
	j := rec.joining(r)
	return j != nil && j.Serves
}

// Awaited names the regions that have rejected a joining region, or have reported writes that it lacks.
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

// review returns the Joining that follows from the Facts. It returns nil once the region has caught up, or has no other region
// left.
func (j *Joining) review(f *Facts) *Joining {
	next := *j
	next.Answers = nil
	next.Era = f.Era
	others := linkedRegions(&f.Region)
	mustWait := false
	for _, other := range others {
		l := f.link(other.ID.Name)
		a := Answer{Region: other.ID.Name}
		if i := slices.IndexFunc(j.Answers, func(a Answer) bool { return a.Region == other.ID.Name }); i >= 0 {
			a = j.Answers[i]
		} else if !l.Answered {
			mustWait = mustWait || l.Silence < AnswerTime
			continue
		}

		if l.Heard && !a.Told {
			a.Told = true
			a.Has = l.Has
		}

		a.Arrived = a.Arrived || a.Told && hasArrived(a.Has, l, f.Region.Has())
		next.Answers = append(next.Answers, a)
		mustWait = mustWait || !a.Arrived
	}

	switch {
	case mustWait:
	case len(next.Answers) > 0 || len(others) == 0:
		return nil
	default:
		next.Serves = true
	}

	return &next
}

// hasArrived reports whether the vector applied includes the writes that another region has reported. Writes that the other
// region has since lost through a restore do not count.
func hasArrived(reported commit.Vector, l Status, applied commit.Vector) bool {
	return !slices.ContainsFunc(reported, func(s commit.Serial) bool {
		if l.Heard {
			s.Number = min(s.Number, l.Has.Of(s.Origin))
		}
		return applied.Of(s.Origin) < s.Number
	})
}
