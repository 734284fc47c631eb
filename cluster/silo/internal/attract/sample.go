package attract

import "time"

// Silos exchange these types as JSON. A later build may add fields.

// sample is what one silo has measured.
type sample struct {
	// Kinds has an entry for each kind that may move according to the silo's build.
	Kinds map[string]usage `json:"kinds"`
	// Memory is how many bytes of MemoryLimit are in use.
	Memory      int64 `json:"memory"`
	MemoryLimit int64 `json:"memory_limit"`
}

// usage describes one kind on one silo. A transaction is counted for one of its kinds, and only if it would run on a single
// silo once those are attracted. In a sample, the counts and Work are per second.
type usage struct {
	Transactions float64  `json:"transactions,omitempty"`
	Callees      float64  `json:"callees,omitempty"`   // the other grains that the first attempts have called
	Retries      float64  `json:"retries,omitempty"`   // attempts after the first
	Conflicts    float64  `json:"conflicts,omitempty"` // see counter.Observe
	Partners     []string `json:"partners,omitempty"`

	Requests float64       `json:"requests,omitempty"` // calls by callers that do not move, also outside of the counted transactions
	Work     time.Duration `json:"work,omitempty"`     // in methods, also outside of transactions
	Bytes    int64         `json:"bytes,omitempty"`    // of the activations
	Pinned   bool          `json:"pinned,omitempty"`   // a move could end timers, observers or streams
}

// add adds the figures of another silo or kind. It leaves Partners alone.
func (u *usage) add(other usage) {
	u.Transactions += other.Transactions
	u.Callees += other.Callees
	u.Retries += other.Retries
	u.Conflicts += other.Conflicts
	u.Requests += other.Requests
	u.Work += other.Work
	u.Bytes += other.Bytes
	u.Pinned = u.Pinned || other.Pinned
}

// per converts the counts of a period into rates.
func (u usage) per(period time.Duration) usage {
	seconds := period.Seconds()

	u.Transactions /= seconds
	u.Callees /= seconds
	u.Retries /= seconds
	u.Conflicts /= seconds
	u.Requests /= seconds
	u.Work = time.Duration(float64(u.Work) / seconds)

	return u
}

// These shares of a silo's memory limit are those at which the grain host stops and begins to deactivate grains.
const (
	fitsBelow  = 0.65
	shortAbove = 0.75
)

// holds reports whether the silo has room for so many more bytes.
func (s sample) holds(bytes int64) bool {
	return float64(s.Memory+bytes) <= fitsBelow*float64(s.MemoryLimit)
}

// isShort reports whether the silo's memory is nearly full.
func (s sample) isShort() bool { return float64(s.Memory) > shortAbove*float64(s.MemoryLimit) }

// question asks a silo for its sample.
type question struct {
	// Obstacles are those that the last round has found, by kind.
	Obstacles map[string]obstacle `json:"obstacles,omitempty"`
}
