package trial

import (
	"fmt"
	"math"
	"time"
)

// Result is what a run has found. In the simulator all but Memory and Took depend on the setting alone.
type Result struct {
	Setting
	// Failure says why the run did not converge. It is empty if the convergence structure reported completion, each
	// node had every change when it said so, and all states have the same hash.
	Failure string `json:"failure,omitempty"`

	// Messages and Bytes are all that the nodes sent, from the first join on. SyncBytes are those of Bytes that
	// synchronise the variables. The rest is the overlay's: headers and upkeep.
	Messages  int `json:"messages"`
	Bytes     int `json:"bytes"`
	SyncBytes int `json:"sync_bytes"`
	// Changes are the increments, additions and removals that were made. Entries are the rows and dots that crossed
	// links, repetitions included.
	Changes int `json:"changes"`
	Entries int `json:"entries"`

	// Formed is the time from the start of the first node until all are connected.
	Formed Seconds `json:"formed_s"`
	// Converged is the time from the last change until all nodes have it, and Rounds is that time in periods.
	// Detected is the time from the last change until the first node knows that.
	Converged Seconds `json:"converged_s"`
	Rounds    int     `json:"rounds"`
	Detected  Seconds `json:"detected_s"`

	// Memory is in bytes for each node. In the simulator it is the live heap at the sample where that is
	// greatest, the simulator's own included. Of processes it is the mean of their peak resident sizes.
	Memory int `json:"memory_bytes"`
	// Outcome is a percentage: see the function Outcome.
	Outcome float64 `json:"outcome_percent"`
	// Took is the real time of the run.
	Took    Seconds  `json:"took_s"`
	Samples []Sample `json:"samples"`
}

// Sample is the state of a run at one time, counted from the start of the updates.
type Sample struct {
	At Seconds `json:"at_s"`
	// Divergence is how many of the changes so far a node lacks, on average.
	Divergence float64 `json:"divergence"`
	Bytes      int     `json:"bytes"`
}

// Least is the least possible number of entries if each change travels by itself: every other node gets it once.
func (r Result) Least() int { return r.Changes * (r.Nodes - 1) }

// Overhead is Entries ÷ Least. It is below 1 if changes that wait for the same period merge into one entry.
func (r Result) Overhead() float64 { return float64(r.Entries) / float64(max(1, r.Least())) }

func (r *Result) sample(at time.Duration, readings []reading) {
	made := 0
	seen := 0
	bytes := 0
	for _, n := range readings {
		made = made + n.Made
		seen = seen + n.Seen
		bytes = bytes + n.Bytes
	}

	// Processes are read one after another, so one may have seen what another had not made yet.
	lacking := max(0, float64(made*len(readings)-seen)/float64(len(readings)))
	r.Samples = append(r.Samples, Sample{seconds(at), math.Round(lacking*100) / 100, bytes})
}

// conclude takes the final readings, and checks what the convergence structure has claimed.
func (r *Result) conclude(readings []reading) {
	var lastUpdate, lastNews time.Duration
	above, below := 0, 0
	for _, n := range readings {
		r.Changes = r.Changes + n.Made
		r.Entries = r.Entries + n.Entries
		r.SyncBytes = r.SyncBytes + n.SyncBytes
		r.Messages = r.Messages + n.Messages
		r.Bytes = r.Bytes + n.Bytes
		lastUpdate = max(lastUpdate, n.LastUpdate)
		lastNews = max(lastNews, n.LastNews)
		above = above + n.Above
		below = below + n.Below
	}

	if below > 0 {
		r.Outcome = math.Round(1000*float64(above)/float64(below)) / 10
	}

	r.Failure = judge(readings, r.Changes)
	if r.Failure == "" {
		r.Converged, r.Detected = seconds(max(0, lastNews-lastUpdate)), seconds(readings[0].OverAt-lastUpdate)
		r.Rounds = int(math.Ceil(float64(r.Converged / r.Period)))
	}
}

func judge(readings []reading, changes int) (failure string) {
	for i, n := range readings {
		switch {
		case n.Fault != "":
			return fmt.Sprintf("node %d: %s", i+1, n.Fault)
		case n.Seen != changes:
			return fmt.Sprintf("node %d has %d of %d changes", i+1, n.Seen, changes)
		case n.Hash != readings[0].Hash:
			return fmt.Sprintf("the states of nodes 1 and %d differ", i+1)
		case readings[0].Over && n.SeenAtComplete != changes:
			return fmt.Sprintf("node %d called itself complete with %d of %d changes", i+1, n.SeenAtComplete, changes)
		}
	}

	if !readings[0].Over {
		return "the convergence structure did not report completion in time"
	}

	return ""
}
