package versions

import (
	"cmp"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// These settings must be the same on all silos. Each member advertises them in its metadata (view.Member.Versions).
const (
	SettingKinds   = "kinds"
	SettingMessage = "max-message"
)

// Setting returns the value that a member advertises under a name, or "" if there is none.
func Setting(m view.Member, name string) string {
	for _, p := range m.Versions {
		if p.Name == name {
			return p.Value
		}
	}

	return ""
}

// FormatOfOwners is the view.Format from which the ledger knows which principal owns each client number, which is the first part
// of the ids of a client's calls and transactions.
const FormatOfOwners = 3

// FormatOfDevices is the format from which the ledger accepts changes from devices.
const FormatOfDevices = 4

// FormatOfChecks is the first format of entries with checks (which validate reads of variables) and patches (large states written
// as diffs).
const FormatOfChecks = 5

// FormatOfGroups is the format of device pushes that contain a group of changes.
const FormatOfGroups = 6

// FormatOfCheckpoints is the format from which the snapshots of ledgers may have files.
const FormatOfCheckpoints = 6

// FormatOfTrials is the format from which builds record which writes their variables depend on, so that an outdated copy of a
// data directory can be detected: see Trial in package epochs.
const FormatOfTrials = 7

// FormatOfRests is the format from which builds pause slots before they move them to balance load.
const FormatOfRests = 7

// HasEarlierRelease reports whether the last incarnation of a live or voting member ran a release before 0.3, which does not
// advertise builds.Shown. Such an incarnation has stopped, but its release may be started on the data directories again.
func HasEarlierRelease(t *view.Table) bool {
	return slices.ContainsFunc(t.Members, func(m view.Member) bool {
		return (m.Alive() || m.Voter) && !slices.Contains(m.Versions, builds.Shown)
	})
}

// Module returns the version of Martinelli's module in the running program, with the commit if it is the program's main
// module.
var Module = sync.OnceValue(func() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}

	isMartinelli := func(m *debug.Module) bool {
		return m.Path != "" && strings.HasPrefix(reflect.TypeFor[Builds]().PkgPath(), m.Path+"/")
	}
	if i := slices.IndexFunc(info.Deps, isMartinelli); i >= 0 {
		return cmp.Or(info.Deps[i].Version, "unknown")
	}
	if isMartinelli(&info.Main) {
		return cmp.Or(info.Main.Version, "(devel)")
	}

	return "unknown"
})
