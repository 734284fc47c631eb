package reports

import (
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// examineDiskless warns if some silos have no data directory while others have one. Only the leader of the membership log raises
// this warning.
func (s *Reporter) examineDiskless(f *wire.Findings) {
	if !s.Ledgers.MembershipLog.IsLeader() {
		return
	}

	var diskless []string
	anyDisk := false
	for _, m := range s.Self.Views.Current().Members {
		if m.Alive() && m.IsDiskless() {
			diskless = append(diskless, m.Addr)
		}

		anyDisk = anyDisk || (m.Alive() || m.Voter) && m.HasDisk()
	}

	if !anyDisk || len(diskless) == 0 {
		return
	}

	f.Trouble(wire.Trouble{
		Area: wire.AreaSilo, Name: "Config.DataDir", Count: len(diskless), Cause: "no DataDir at " + strings.Join(diskless, ", "),
		What: "some silos have no disk, so they are not meant to vote, and their replicas of variables are lost when they crash",
		Next: "Set it on all silos, and restart them one by one",
	})
}
