package view

import (
	"fmt"
	"slices"
	"strconv"
)

// This file has the rules for rolling upgrades. Each member advertises the Format of its build. The cluster writes only the
// lowest format among its members (FormatOf), and the leader refuses a silo whose build is older than that format (AdmitsAt). A
// metadata entry is a name-value pair in Member.Versions.

// Format is the newest format of log entries, messages and stored records that this build writes. It grows by one with each
// release that adds a format. A silo writes a newer format only when every member, and every store with a copy of the ledger,
// supports it: see [Table.FormatOf].
//
//	1: release 0.1
//	2: transactions change variables in commit order; silos identify themselves when a connection opens
//	3: the ledger knows the owners of the ids of calls and transactions
//	4: devices push changes to the ledger
//	5: transactions validate reads of variables, and write large states as diffs
//	6: devices push groups of changes; grains are placed in groups; ledger snapshots have files; states are deleted; slots move by load
//	7: ledgers count their cross-ledger transactions; erasing data also erases the reasons for rejected changes; slots are quiesced
//	   before they move by load; grains are placed with their ledgers
//	8: silos refresh views for the processes of other silos; the membership log records how long stores are absent;
//	   placement follows transactions
const Format = 8

// CausalFormat is the [Format] from which a silo can be asked to refresh a view for a process. The other new fields of that
// release, such as fencing tokens and the positions of commits, are sent at any format: silos of release 0.5 skip them.
const CausalFormat = 8

// Oldest is the Format of the previous release, 0.5. A silo runs only beside silos that state at least this format in the
// handshake. Release 0.4 also has this format, but does not state it. Data stored by older releases can still be opened, so a
// table may list members with any format.
const Oldest = 7

// OldestVersion returns the metadata entry with which a member advertises that it does not run beside builds with a format before
// Oldest.
//
// Deprecated: Members no longer advertise it. A silo states its format in the handshake.
func OldestVersion() Pair { return Pair{"oldest", strconv.Itoa(Oldest)} }

// TooOld is the error for a silo that runs a release older than the previous one.
type TooOld struct{ Addr string }

func (e *TooOld) Error() string {
	return "silo " + e.Addr + " has a release before 0.5, and this release does not run beside it: upgrade to 0.5 first, " +
		"or stop all silos. If the others have this release already, stop only that silo"
}

// FormatVersion returns the metadata entry with which a member advertises its Format.
func FormatVersion() Pair { return Pair{formatName, strconv.Itoa(Format)} }

const formatName = "format"

// Format returns the newest format that the member's build supports, or 1 if the build does not advertise a format.
func (m *Member) Format() int {
	for _, v := range m.Versions {
		if v.Name == formatName {
			if n, err := strconv.Atoi(v.Value); err == nil && n > 1 {
				return n
			}
		}
	}

	return 1
}

// Format is [Table.FormatOf] for a caller that does not know which stores have a copy of the ledger. It assumes that all listed
// stores do.
func (t *Table) Format() int { return t.FormatOf(func(SiloID) bool { return true }) }

// FormatOf returns the newest format that may be written, which is the newest one supported by every member and by every store
// that has a copy of the ledger. Such stores count because the process of a silo that has left may still run, apply entries and
// lead, or may come back. Without members the result is 1.
func (t *Table) FormatOf(hasCopy func(SiloID) bool) int {
	if t == nil {
		return 1
	}

	lowest := 0
	for i := range t.Members {
		if m := &t.Members[i]; m.Alive() || m.Voter || hasCopy(m.ID) {
			if f := m.Format(); lowest == 0 || f < lowest {
				lowest = f
			}
		}
	}

	return max(lowest, 1)
}

// ForClients returns the table to send to clients. Clients do not know which stores have a copy of the ledger, so they use
// [Table.Format], which counts all listed members. So this table shows the current format for dead members without a vote or a
// copy. Their old builds then do not lower the clients' format.
func (t *Table) ForClients(hasCopy func(SiloID) bool) *Table {
	result := *t
	for i := range t.Members {
		if m := &t.Members[i]; !m.Alive() && !m.Voter && m.Format() < Format && !hasCopy(m.ID) {
			if &result.Members[0] == &t.Members[0] { // still shared with t: copy before the first change
				result.Members = slices.Clone(t.Members)
			}
			result.Members[i].Versions = []Pair{FormatVersion()}
		}
	}

	return &result
}

// OldBuild is the error for a silo that is not admitted because its build does not support the format that the cluster writes.
type OldBuild struct {
	Silo          SiloID
	Knows, Writes int
	// Requires is the build of a member that supports that format.
	Requires string
}

func (e *OldBuild) Error() string {
	return fmt.Sprintf("silo %s knows the cluster's formats up to %d, and the cluster writes format %d: start it with build %s or a later one",
		e.Silo, e.Knows, e.Writes, e.Requires)
}

// Admits is [Table.AdmitsAt] for the format that [Table.Format] allows.
func (t *Table) Admits(id SiloID, format int) error { return t.AdmitsAt(t.Format(), id, format) }

// AdmitsAt checks whether a silo whose build supports formats up to format can join a cluster that writes clusterFormat. The
// error is an *[OldBuild].
func (t *Table) AdmitsAt(clusterFormat int, id SiloID, format int) error {
	if format >= clusterFormat {
		return nil
	}

	e := &OldBuild{Silo: id, Knows: format, Writes: clusterFormat, Requires: "of the other silos"}
	for _, m := range t.Members {
		for _, v := range m.Versions {
			if v.Name == BuildVersion && v.Value != "" && m.Format() >= clusterFormat {
				e.Requires = v.Value
			}
		}
	}

	return e
}

// BuildVersion is the name of the metadata entry with which a member advertises its build.
const BuildVersion = "module"
