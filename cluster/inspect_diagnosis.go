package cluster

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// The part of an inspection (inspect.go) that looks at single silos: their clocks, disks and longest turns, and the sentence that
// says what is wrong with a silo. Report.diagnose sorts those sentences into problems and warnings. SiloReport.Silent is the reason
// why a silo did not answer, or empty if it did. View is a version number of the membership.

// Disk is the disk that a silo's DataDir is on.
type Disk struct {
	Free uint64 `json:"free_bytes"` // available to the silo
	Used uint64 `json:"used_bytes"` // by all users of the disk
}

// Full returns the fraction of the disk that is used, from 0 to 1.
func (d Disk) Full() float64 {
	if d.Used == 0 {
		return 0
	}
	return float64(d.Used) / (float64(d.Used) + float64(d.Free))
}

// DiskAlmostFull is the used fraction at which Inspect starts to warn that a disk is filling up.
const DiskAlmostFull = 0.95

// minFreeDiskBytes is the minimum free space on a disk that is almost full. With less, the warning becomes a problem.
const minFreeDiskBytes = 2_000_000_000

// LongTurn is a call that a grain is executing. It may be waiting for another call.
type LongTurn struct {
	Kind string `json:"kind"`
	// Key is the grain's key. KeyHidden reports that the key is withheld, because the caller is not an administrator.
	Key       string    `json:"key"`
	KeyHidden bool      `json:"key_hidden,omitempty"`
	Method    string    `json:"method"`
	Began     time.Time `json:"began"` // by the clock of the machine on which Inspect ran
	Seconds   float64   `json:"seconds"`
}

// ClockOff is how far a silo's clock may differ from the other silos' clocks before Inspect reports a problem. It equals how far
// in the future a timestamp may be for variables to accept it.
const ClockOff = trouble.ClockOff

// setMetrics copies what a silo reports about its machine and its longest turns. hasClock reports whether clock is known.
// answeredAt is when the report arrived.
func (s *SiloReport) setMetrics(r *link.Report, clock trouble.Clock, hasClock bool, answeredAt time.Time) {
	if hasClock {
		ahead := math.Round(clock.Ahead.Seconds()*1000) / 1000
		s.ClockAhead, s.clockWrong = &ahead, clock.Wrong()
	}

	s.CallRate = r.CallRate
	if r.DiskFree+r.DiskUsed > 0 {
		s.Disk = &Disk{Free: r.DiskFree, Used: r.DiskUsed}
	}

	for _, t := range r.Turns {
		s.Turns = append(s.Turns, LongTurn{
			Kind: t.Kind, Key: t.Key, KeyHidden: t.KeyHidden, Method: t.Method,
			Began: answeredAt.Add(-t.For).Round(time.Millisecond).UTC(), Seconds: t.For.Seconds(),
		})
	}
}

// replacedSilo begins SiloReport.Silent if another store of the cluster answers at a silo's address.
const replacedSilo = "another silo is there"

// describeProblem describes a silo's problem and what to do about it. It returns "" if there is no problem.
func (r *Report) describeProblem(s *SiloReport) string {
	others := 0
	for _, o := range r.Silos {
		if o.State == stateUp && o.ID != s.ID {
			others++
		}
	}

	// Suspect is the assessment of the silo by the leader of the membership log. Votes counts the silos that cannot reach it.
	isolated := s.Suspect != nil && others > 0 && s.Suspect.Votes >= others
	switch {
	// The silo has ended and has no vote. It is mentioned only while its store is still in the membership log.
	case !s.shouldRun() && !s.downWithoutVote() && !s.isRunningButDeclaredDead():
		return ""
	case strings.Contains(s.Silent, errDifferentCluster.Error()):
		return fmt.Sprintf("silo %s does not answer for this cluster: %s. If one of the two clusters was restored or recovered from the other, "+
			"stop the silos of the old one, and start them with empty directories", s.Addr, s.Silent)
	case s.State != stateUp && strings.HasPrefix(s.Silent, replacedSilo) && r.Leader != "":
		return fmt.Sprintf("silo %s is %s: %s. %sUnless its directory will be used again, remove it permanently: siloctl remove %s",
			s.Addr, s.State, s.Silent, s.describeHandover(), s.ID)
	case s.State != stateUp && s.Silent == "":
		return fmt.Sprintf("silo %s answers, but it is %s in version %d of the membership. If this lasts, see its log, "+
			"and whether the other silos reach both of its ports", s.Addr, s.State, r.View)
	case s.State != stateUp && !slices.ContainsFunc(r.Silos, func(o SiloReport) bool { return o.Leads }):
		return fmt.Sprintf("silo %s is %s: %s. Start it: the others may require its vote", s.Addr, s.State, s.Silent)
	case s.State != stateUp:
		return fmt.Sprintf("silo %s is %s: %s. %sStart it, or remove it permanently: siloctl remove %s", s.Addr, s.State, s.Silent, s.describeHandover(), s.ID)
	case s.Silent != "" && isolated:
		return fmt.Sprintf("silo %s does not answer: %s. No other silo reaches it either: see whether its process and its machine run", s.Addr, s.Silent)
	case s.Silent != "":
		return fmt.Sprintf("silo %s does not answer: %s. See whether its process runs, and whether this machine reaches its port", s.Addr, s.Silent)
	case isolated:
		return fmt.Sprintf("silo %s answers, but no other silo reaches it. Open both of its ports, %s and the next, between the silos", s.Addr, s.Addr)
	case s.restarting:
		return fmt.Sprintf("silo %s has restarted, and does not serve yet. That takes a few seconds after a crash. If it lasts, see its log", s.Addr)
	case s.View < r.View:
		return fmt.Sprintf("silo %s is behind: it has version %d of the membership, the newest is %d. If this lasts, "+
			"see whether the other silos reach both of its ports", s.Addr, s.View, r.View)
	}

	return ""
}

// checkClocksAndDisks describes the clocks that are wrong and the disks that are almost full. A disk that still has minFreeDiskBytes free
// is only a warning.
func (r *Report) checkClocksAndDisks() (problems, warnings []string) {
	for _, s := range r.Silos {
		if s.clockWrong {
			direction := "ahead of"
			if *s.ClockAhead < 0 {
				direction = "behind"
			}

			problems = append(problems, fmt.Sprintf("the clock of silo %s is %.1f s %s the other silos' clocks. Set it, "+
				"and keep it right with NTP: of two values of a register the one with the later time counts", s.Addr, math.Abs(*s.ClockAhead), direction))
		}

		if s.Disk != nil && s.Disk.Full() >= DiskAlmostFull {
			message := fmt.Sprintf("the disk of silo %s is %.0f %% full, with %.1f GB left. Free some space or enlarge it: a silo stops when its disk is full",
				s.Addr, math.Floor(100*s.Disk.Full()), float64(s.Disk.Free)/1e9)
			if s.Disk.Free < minFreeDiskBytes {
				problems = append(problems, message)
			} else {
				warnings = append(warnings, message)
			}
		}
	}

	return problems, warnings
}
