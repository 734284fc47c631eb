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

// usage describes one kind on one silo. A transaction is counted for one of its kinds, and only if it would run on a single silo
// once its kinds are co-located with their ledgers' leaders. In a sample, the counts and Work are per second.
type usage struct {
	Transactions float64  `json:"transactions,omitempty"`
	Callees      float64  `json:"callees,omitempty"`   // the other grains that the first attempts have called
	Retries      float64  `json:"retries,omitempty"`   // attempts after the first
	Conflicts    float64  `json:"conflicts,omitempty"` // see counter.Observe
	Partners     []string `json:"partners,omitempty"`

	Requests float64       `json:"requests,omitempty"` // calls by callers that never move with the kind, also outside of transactions
	Work     time.Duration `json:"work,omitempty"`     // time spent in methods, also outside of transactions
	Bytes    int64         `json:"bytes,omitempty"`    // memory of the activations
	Pinned   bool          `json:"pinned,omitempty"`   // a move could end timers, observers or open iterators
}

// add adds the counts of another silo or kind. It does not change Partners, the other kinds that its transactions use.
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

// toRates converts the counts of a period into rates.
func (u usage) toRates(period time.Duration) usage {
	seconds := period.Seconds()

	u.Transactions /= seconds
	u.Callees /= seconds
	u.Retries /= seconds
	u.Conflicts /= seconds
	u.Requests /= seconds
	u.Work = time.Duration(float64(u.Work) / seconds)

	return u
}

// The grain host begins to deactivate grains at the fraction highWatermark of a silo's memory limit, and stops at lowWatermark.
const (
	lowWatermark  = 0.65
	highWatermark = 0.75
)

// hasCapacityFor reports whether the silo's memory can hold the given number of additional bytes.
func (s sample) hasCapacityFor(bytes int64) bool {
	return float64(s.Memory+bytes) <= lowWatermark*float64(s.MemoryLimit)
}

// isLowOnMemory reports whether the silo's memory is nearly full.
func (s sample) isLowOnMemory() bool { return float64(s.Memory) > highWatermark*float64(s.MemoryLimit) }

// sampleRequest asks a silo for its sample.
type sampleRequest struct {
	// Obstacles holds the reasons why kinds stay spread over all silos, by kind. They are from the last round of sampling.
	Obstacles map[string]spreadReason `json:"obstacles,omitempty"`
}
