package view

import "slices"

// A silo without a disk loses its log and its votes when it exits. If such silos formed the majority of a log, their exit would
// stop the log permanently, even though other silos have all the data. So if any silo has a disk, only silos with a disk vote.
//
// If the only silo with a disk leaves, the others continue in memory, so they need the votes.
//
// The rule applies once all members advertise whether they have a disk, which release 0.5 does not do. A leader of that release
// would undo each change, and the votes and the leadership would move back and forth.

const (
	diskName    = "disk"
	withDisk    = "yes"
	withoutDisk = "no"
)

// DiskVersion returns the metadata entry with which a member advertises whether it has a data directory.
func DiskVersion(hasDisk bool) Pair {
	if hasDisk {
		return Pair{diskName, withDisk}
	}

	return Pair{diskName, withoutDisk}
}

// HasDisk reports whether the member advertises that it has a data directory.
func (m *Member) HasDisk() bool { return slices.Contains(m.Versions, DiskVersion(true)) }

// IsDiskless reports whether the member advertises that it has no data directory. For release 0.5, both this and HasDisk are
// false.
func (m *Member) IsDiskless() bool { return slices.Contains(m.Versions, DiskVersion(false)) }

// indexDisks determines whether only silos with a disk may vote. Dead voters count, so that a restart gives no vote to a diskless
// silo.
func (t *Table) indexDisks() {
	t.onlyDisksVote = false

	anyDisk := false
	disks := t.Disks()
	for i := range t.Members {
		m := &t.Members[i]
		if (m.State == Leaving || m.State == Dead) && m.HasDisk() && disks == 1 {
			return
		}
		if !m.Alive() && !m.Voter {
			continue
		}
		if !m.HasDisk() && !m.IsDiskless() {
			return
		}

		anyDisk = anyDisk || m.HasDisk()
	}

	t.onlyDisksVote = anyDisk
}

// Disks counts the members that advertise a data directory, dead ones included.
func (t *Table) Disks() (n int) {
	for i := range t.Members {
		if t.Members[i].HasDisk() {
			n++
		}
	}

	return n
}

// MayVote reports whether a store may have a vote in the Raft logs. It is false for a diskless silo among silos with disks.
func (t *Table) MayVote(id SiloID) bool {
	if !t.onlyDisksVote {
		return true
	}

	index, known := t.find(id)

	return !known || !t.Members[index].IsDiskless()
}

// eligibleVoters lists the silos that are joining or active and may vote, sorted by ID.
func (t *Table) eligibleVoters() []SiloID {
	return slices.DeleteFunc(t.Staying(), func(id SiloID) bool { return !t.MayVote(id) })
}

// awaitOnlyDisk is a rule of the Electorate, the policy that chooses the Raft voters. It prevents the promotion of diskless silos
// while the only silo with a disk restarts after a crash. The view alone cannot distinguish such a restart from a departure.
func (e Electorate) awaitOnlyDisk(s *serverStates) {
	hasCrashed := func(v Server) bool {
		m, _ := e.Table.Member(v.ID)
		return m.HasDisk() && e.Crashed != nil && e.Crashed(v.ID)
	}
	if e.Table.Disks() != 1 || !slices.ContainsFunc(s.dead, hasCrashed) {
		return
	}

	s.ready = slices.DeleteFunc(s.ready, func(v Server) bool {
		m, _ := e.Table.Member(v.ID)
		return m.IsDiskless()
	})
}
