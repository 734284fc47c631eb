package view

import (
	"fmt"
	"slices"
	"strconv"
)

// These are the rules for rolling upgrades. Each member shows the Format of its build. The cluster writes only the lowest
// format among its members (FormatOf), and the Lead refuses a silo whose build is older than that (AdmitsAt).

// Format is the newest form of log entries, messages and stored records that this build writes. It grows by one
// with a release that adds a form. A silo writes a newer form only when every member, and every store with a copy of the
// ledger, knows it: see [Table.FormatOf].
//
//	1: ea1da76
//	2: blocks change variables in the order of their commits; silos say who they are when connections begin
//	3: the ledger knows whose the ids of calls and blocks are
//	4: devices hand changes in to the ledger
//	5: blocks validate reads of variables, and write large states by difference
//	6: devices hand in groups of changes; grains are placed in groups; snapshots of ledgers have files; states are deleted; slots move by load
//	7: ledgers count the blocks that they share; an erasure drops the reasons of denials; slots rest before they move by load; grains are placed with their ledgers
//	8: silos refresh views for the processes of other silos; the membership log records how long stores are absent; placement follows transactions
const Format = 8

// CausalFormat is the [Format] from which a silo can be asked to refresh a view for a process. The other new fields of that
// release, such as fencing tokens and the positions of commits, are sent at any format: silos of release 0.5 skip them.
const CausalFormat = 8

// Oldest is the Format of the last release. Silos run only beside those that state at least this format in the handshake.
// Release 0.4 has it too, but states none. What older ones have stored still opens, so a table may list members with any format.
const Oldest = 7

// OldestVersion is the version by which a member shows that it runs beside no build with a format before Oldest.
//
// Deprecated: Members no longer show it. A silo states its format in the handshake.
func OldestVersion() Pair { return Pair{"oldest", strconv.Itoa(Oldest)} }

// TooOld says that a silo has a release before the last one.
type TooOld struct{ Addr string }

func (e *TooOld) Error() string {
	return "silo " + e.Addr + " has a release before 630e351e, and this release does not run beside it: upgrade to 630e351e first, " +
		"or stop all silos. If the others have this release already, stop only that silo"
}

// FormatVersion is the version by which a member shows its Format.
func FormatVersion() Pair { return Pair{formatName, strconv.Itoa(Format)} }

const formatName = "format"

// Format is the newest form that the member's build knows: 1 for builds that did not show any.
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

// Format is [Table.FormatOf] for a caller that does not know which stores have a copy of the ledger: all that are remembered may.
func (t *Table) Format() int { return t.FormatOf(func(SiloID) bool { return true }) }

// FormatOf is the newest form that may be written: each member knows it, and each store that has a copy of the ledger. The
// process of one that has left may still run, apply entries and lead, or come back. Without members it is 1.
func (t *Table) FormatOf(copies func(SiloID) bool) int {
	if t == nil {
		return 1
	}

	lowest := 0
	for i := range t.Members {
		if m := &t.Members[i]; m.Alive() || m.Voter || copies(m.ID) {
			if f := m.Format(); lowest == 0 || f < lowest {
				lowest = f
			}
		}
	}

	return max(lowest, 1)
}

// ForClients returns the table to send to clients. Clients do not know which stores have a copy of the ledger, so they use
// [Table.Format], which counts all remembered members. So this table shows the current format for dead members without a
// vote or a copy. Their old builds then do not lower the clients' format.
func (t *Table) ForClients(copies func(SiloID) bool) *Table {
	told := *t
	for i := range t.Members {
		if m := &t.Members[i]; !m.Alive() && !m.Voter && m.Format() < Format && !copies(m.ID) {
			if &told.Members[0] == &t.Members[0] { // still shared with t: copy before the first change
				told.Members = slices.Clone(t.Members)
			}
			told.Members[i].Versions = []Pair{FormatVersion()}
		}
	}

	return &told
}

// OldBuild says that a silo is not let in, because its build lacks a form that the cluster writes.
type OldBuild struct {
	Silo          SiloID
	Knows, Writes int
	// Requires is the build of a member that knows it.
	Requires string
}

func (e *OldBuild) Error() string {
	return fmt.Sprintf("silo %s knows the cluster's formats up to %d, and the cluster writes format %d: start it with build %s or a later one",
		e.Silo, e.Knows, e.Writes, e.Requires)
}

// Admits is [Table.AdmitsAt] for the format that [Table.Format] allows.
func (t *Table) Admits(id SiloID, format int) error { return t.AdmitsAt(t.Format(), id, format) }

// AdmitsAt says whether a silo whose build knows that format can be a member where a format is written. The error is an
// *[OldBuild].
func (t *Table) AdmitsAt(writes int, id SiloID, format int) error {
	if format >= writes {
		return nil
	}

	e := &OldBuild{Silo: id, Knows: format, Writes: writes, Requires: "of the other silos"}
	for _, m := range t.Members {
		for _, v := range m.Versions {
			if v.Name == BuildVersion && v.Value != "" && m.Format() >= writes {
				e.Requires = v.Value
			}
		}
	}

	return e
}

// BuildVersion names the version by which a member shows its build.
const BuildVersion = "module"
