//go:build inside

package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/link"
)

// What is wrong with the machines of silos is found from what they say, and never from what silos of the first release
// leave out.
func TestProblemsOfMachines(t *testing.T) {
	t.Parallel()

	asked := time.Unix(1_800_000_000, 0)
	told := func(ahead, took time.Duration) (int64, time.Time) {
		return asked.Add(took/2 + ahead).UnixNano(), asked.Add(took)
	}
	const alarm = " the other silos' clocks. Set it, and keep it right with NTP: of two values of a register the one with the later time counts"
	for name, c := range map[string]struct {
		ahead, took map[string]time.Duration
		disk        map[string]link.ReportFigures
		want        []string
		warns       []string
	}{
		"all are right":         {ahead: map[string]time.Duration{"a": 0, "b": 900 * time.Millisecond, "c": 10 * time.Millisecond}},
		"this machine is wrong": {ahead: map[string]time.Duration{"a": time.Hour, "b": time.Hour, "c": time.Hour}},
		"one is ahead": {
			ahead: map[string]time.Duration{"a": 0, "b": 0, "c": 12 * time.Second},
			want:  []string{"the clock of silo c is 12.0 s ahead of" + alarm},
		},
		"one is behind": {
			ahead: map[string]time.Duration{"a": time.Second, "b": -time.Minute, "c": time.Second},
			want:  []string{"the clock of silo b is 61.0 s behind" + alarm},
		},
		"two, and nobody knows": {
			ahead: map[string]time.Duration{"a": 0, "b": 4 * time.Second},
			want:  []string{"the clock of silo a is 2.0 s behind" + alarm, "the clock of silo b is 2.0 s ahead of" + alarm},
		},
		"an answer took long": {
			ahead: map[string]time.Duration{"a": 0, "b": 0, "c": 1900 * time.Millisecond},
			took:  map[string]time.Duration{"c": 2 * time.Second},
		},
		"one silo has no others": {ahead: map[string]time.Duration{"a": time.Hour}},
		"disks": {disk: map[string]link.ReportFigures{
			"a": {DiskFree: 6, DiskUsed: 94},
			"b": {DiskFree: 4 << 30, DiskUsed: 96 << 30},
			"c": {DiskFree: 1 << 30, DiskUsed: 99 << 30},
		},
			want:  []string{"the disk of silo c is 99 % full, with 1.1 GB left. Free some space or enlarge it: a silo stops when its disk is full"},
			warns: []string{"the disk of silo b is 96 % full, with 4.3 GB left. Free some space or enlarge it: a silo stops when its disk is full"}},
	} {
		in := &inspection{clocks: map[string]trouble.Clock{}}
		for addr, ahead := range c.ahead {
			now, answered := told(ahead, c.took[addr])
			r, ok := trouble.ReadClock(now, asked, answered)
			require.True(t, ok)
			in.clocks[addr] = r
		}

		off := trouble.CompareClocks(in.clocks)
		r := &Report{}
		for _, addr := range []string{"a", "b", "c"} {
			s := SiloReport{Addr: addr}
			clock, compared := off[addr]
			setFigures := c.disk[addr]
			s.setMetrics(&link.Report{ReportFigures: setFigures}, clock, compared, asked)
			require.Equal(t, compared, s.ClockAhead != nil)
			require.Equal(t, setFigures.DiskUsed > 0, s.Disk != nil)

			r.Silos = append(r.Silos, s)
		}

		problems, warnings := r.checkClocksAndDisks()
		require.Equal(t, c.want, problems, name)
		require.Equal(t, c.warns, warnings, name)
	}

	_, ok := trouble.ReadClock(0, asked, asked)
	require.False(t, ok, "a silo of the first release does not say what time it is")
}

// A silo that nobody reaches is told from one that this machine alone does not reach.
func TestSilosThatNobodyReaches(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		silent string
		votes  int
		want   string
	}{
		{"", 0, ""},
		{"", 1, ""}, // one of the others may be the one that is cut off
		{"", 2, "silo c answers, but no other silo reaches it. Open both of its ports, c and the next, between the silos"},
		{"timeout", 1, "silo c does not answer: timeout. See whether its process runs, and whether this machine reaches its port"},
		{"timeout", 2, "silo c does not answer: timeout. No other silo reaches it either: see whether its process and its machine run"},
	} {
		s := fine("c")
		s.Silent = c.silent
		s.Suspect = &Suspicion{Votes: c.votes}
		r := &Report{View: 5, Silos: []SiloReport{fine("a"), fine("b"), s}}
		require.Equal(t, c.want, r.describeProblem(&r.Silos[2]))
	}
}
