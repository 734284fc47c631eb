package trial

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// The values that the names in a Setting can have.
var (
	Scenarios   = []string{"counter", "set", "ads", "wine"}
	Memberships = []string{"hyparview", "full-mesh", "client-server", "static"}
	Syncs       = []string{"tree", "flood", "state"} // in the order of deltasync.Mode
)

// Seconds is a time in results.
type Seconds float64

// Duration converts s.
func (s Seconds) Duration() time.Duration { return time.Duration(math.Round(float64(s) * 1e9)) }

// String prints s as Go prints durations.
func (s Seconds) String() string { return s.Duration().String() }

func seconds(d time.Duration) Seconds { return Seconds(d.Milliseconds()) / 1000 }

// Setting describes a run.
type Setting struct {
	Scenario   string `json:"scenario"`
	Membership string `json:"membership"`
	Sync       string `json:"sync"`
	Nodes      int    `json:"nodes"`
	// Period is the time between two synchronisations of a node.
	Period Seconds `json:"period_s"`
	// Interval is the time between two updates of a node. Each node makes Duration ÷ Interval of them.
	Interval Seconds `json:"interval_s"`
	Duration Seconds `json:"duration_s"`
	// Loss is the share of messages that the simulator loses, in per cent.
	Loss float64 `json:"loss_percent"`
	Seed uint64  `json:"seed"`
	// Processes says that each node is a process, and that time is real.
	Processes bool `json:"processes"`
}

// Lasp returns the counter scenario with which the authors of Lasp evaluated it at up to 1,024 nodes.
func Lasp(nodes int) Setting {
	return Setting{Scenario: "counter", Membership: "hyparview", Sync: "tree", Nodes: nodes, Period: 5, Interval: 10, Duration: 1800, Seed: 1}
}

// Name identifies the setting. It is a valid file name if the setting is valid.
func (s Setting) Name() string {
	name := fmt.Sprintf("%s_%s_%s_n%d_period%g_interval%g_duration%g_loss%g_seed%d",
		s.Scenario, s.Membership, s.Sync, s.Nodes, s.Period, s.Interval, s.Duration, s.Loss, s.Seed)
	if s.Processes {
		name += "_processes"
	}

	return name
}

// Validate returns an error with a line for each value that is out of range.
func (s Setting) Validate() (err error) {
	fail := func(format string, args ...any) { err = errors.Join(err, fmt.Errorf(format, args...)) }
	oneOf := func(what, name string, names []string) {
		if !slices.Contains(names, name) {
			fail("unknown %s %q: choose from %s", what, name, strings.Join(names, ", "))
		}
	}

	within := func(what string, v, least, most Seconds) {
		if !(v >= least && v <= most) {
			fail("the %s is %v: it must be from %v to %v", what, v, least, most)
		}
	}

	oneOf("scenario", s.Scenario, Scenarios)
	oneOf("membership", s.Membership, Memberships)
	oneOf("synchronisation", s.Sync, Syncs)
	most := 20_000
	where := "in the simulator"
	switch {
	case s.Processes:
		most = 256
		where = "as processes"
	case s.Membership == "full-mesh":
		most = 1024
		where = "in a full mesh"
	case s.Membership == "client-server":
		most = overlay.MaxLinks
		where = "with one server"
	}

	if s.Nodes < 2 || s.Nodes > most {
		fail("the number of nodes is %d: it must be from 2 to %d %s", s.Nodes, most, where)
	}

	within("period", s.Period, 0.05, 3600)
	within("interval", s.Interval, 0.001, 3600)
	within("duration", s.Duration, max(s.Interval, 0.001), 86400)

	switch {
	case !(s.Loss >= 0 && s.Loss <= 30):
		fail("the loss is %g %%: it must be from 0 to 30", s.Loss)
	case s.Loss > 0 && s.Processes:
		fail("only the simulator loses messages: use no loss with processes")
	}

	return err
}

// updates is how many updates each node makes.
func (s Setting) updates() int { return int(s.Duration.Duration() / s.Interval.Duration()) }

// settle is the time between the forming of the overlay and the first update. The links of the tree open in it.
func (s Setting) settle() time.Duration { return 3 * s.Period.Duration() }

// limit is when a run is given up, counted from the first update. News has to cross the tree twice.
func (s Setting) limit() time.Duration {
	return s.Duration.Duration() + 200*s.Period.Duration() + time.Minute
}

// sampling is the time between two samples.
func (s Setting) sampling() time.Duration {
	return max(s.Duration.Duration()/60, s.Period.Duration()/4, 50*time.Millisecond)
}
