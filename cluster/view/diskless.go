package view

import "slices"

// A silo without a disk forgets its log and its votes when it ends. If such silos were the majority of a log, their end would
// stop it permanently, although other silos have all the data. So only silos with a disk vote, where there are any.
//
// The rule begins when all members say whether they have a disk, which release 0.5 does not. A leader of that release would undo
// each change, and the votes and the lead would move back and forth.

const (
	diskName    = "disk"
	withDisk    = "yes"
	withoutDisk = "no"
)

// DiskVersion is the version by which a member shows whether it has a data directory.
func DiskVersion(hasDisk bool) Pair {
	if hasDisk {
		return Pair{diskName, withDisk}
	}

	return Pair{diskName, withoutDisk}
}

// HasDisk reports whether the member shows that it has a data directory.
func (m *Member) HasDisk() bool { return slices.Contains(m.Versions, DiskVersion(true)) }

// IsDiskless reports whether the member shows that it has no data directory. For release 0.5, both this and HasDisk are false.
func (m *Member) IsDiskless() bool { return slices.Contains(m.Versions, DiskVersion(false)) }

// indexDisks finds out whether a vote requires a disk. Dead voters count, so that a restart gives no vote to a diskless silo.
func (t *Table) indexDisks() {
	t.onlyDisksVote = false

	anyDisk := false
	for i := range t.Members {
		m := &t.Members[i]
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

// MayVote reports whether a store may have a vote in the Raft logs. It is false for a diskless silo among silos with disks.
func (t *Table) MayVote(id SiloID) bool {
	if !t.onlyDisksVote {
		return true
	}

	at, known := t.find(id)

	return !known || !t.Members[at].IsDiskless()
}

// eligibleVoters lists the silos that stay and may vote, by ID.
func (t *Table) eligibleVoters() []SiloID {
	return slices.DeleteFunc(t.Staying(), func(id SiloID) bool { return !t.MayVote(id) })
}
