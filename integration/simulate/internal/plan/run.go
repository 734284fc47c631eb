package plan

// RunVariable is the environment variable that gives a process its [Run], as JSON.
const RunVariable = "SIMULATE_RUN"

// Run identifies one simulation. The same Run gives the same history, as long as the code does not change.
type Run struct {
	Seed      uint64 `json:"seed"`
	Engine    string `json:"engine,omitempty"`   // the name of one of the Engines; empty for whole clusters
	Overrides string `json:"set,omitempty"`      // see Draw
	Schedule  uint64 `json:"schedule,omitempty"` // chooses another timing for the same plan
	Without   string `json:"without,omitempty"`  // a safety check of package faults that is switched off
	Point     string `json:"point,omitempty"`    // a call of faults.Pause that is enabled, whatever the seed draws
	Plant     string `json:"-"`                  // a planted bug that is active; it travels in a variable of its own
}

// Draw returns the plan of the run.
func (r Run) Draw() (Plan, error) {
	if r.Engine == "" {
		return Draw(r.Seed, r.Overrides)
	}

	engine, err := EngineNamed(r.Engine)
	if err != nil {
		return nil, err
	}

	return engine.Draw(r.Seed, r.Overrides)
}

// ResultPrefix begins the last line that a process prints. Its [Result] follows, as JSON.
const ResultPrefix = "result: "

// OutcomeSeparator stands between a kind of operation and its outcome, in the names of [Result.Counts].
const OutcomeSeparator = ": "

// Result is how a simulation ended.
type Result struct {
	Checker string         `json:"checker,omitempty"` // the checker that failed, if one did
	Detail  string         `json:"detail,omitempty"`
	Trace   string         `json:"trace"`  // a hash of the history and of the schedule
	Counts  map[string]int `json:"counts"` // how often operations, faults and rare states occurred
	Points  map[string]int `json:"points"` // how often each call of faults.Probe or faults.Pause was reached
}
