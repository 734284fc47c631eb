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

// What must be the same on all silos is in the versions that a member shows.
const (
	SettingKinds   = "kinds"
	SettingMessage = "max-message"
)

// Setting is the value of a version that a member shows, or empty.
func Setting(m view.Member, name string) string {
	for _, p := range m.Versions {
		if p.Name == name {
			return p.Value
		}
	}

	return ""
}

// FormatOfOwners is the view.Format from which the ledger knows which principal owns each client number.
const FormatOfOwners = 3

// FormatOfDevices is the format from which the ledger takes changes of devices.
const FormatOfDevices = 4

// FormatOfChecks is the first form of entries with checks and patches.
const FormatOfChecks = 5

// FormatOfGroups is the form of hand-ins that have a group of changes.
const FormatOfGroups = 6

// FormatOfCheckpoints is the format from which the snapshots of ledgers may have files.
const FormatOfCheckpoints = 6

// FormatOfTrials is that of the builds that note on what their variables depend: see eras/trial.go.
const FormatOfTrials = 7

// FormatOfRests is that of the builds that let slots rest before they move by load.
const FormatOfRests = 7

// HasEarlierRelease says that the last incarnation of a member that lives or votes was of a release before 811117a. Such an
// incarnation has stopped, but its release may get the directories back.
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

	of := func(m *debug.Module) bool {
		return m.Path != "" && strings.HasPrefix(reflect.TypeFor[Builds]().PkgPath(), m.Path+"/")
	}
	if i := slices.IndexFunc(info.Deps, of); i >= 0 {
		return cmp.Or(info.Deps[i].Version, "unknown")
	}
	if of(&info.Main) {
		return cmp.Or(info.Main.Version, "(devel)")
	}

	return "unknown"
})
