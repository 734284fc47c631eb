package records

// DeleteEvents asks another silo for its part in deleting the events of a key.
type DeleteEvents struct {
	Topic Grain `json:"topic"`
	// Done says that the log has lost the events up to a position, so that subscribers must skip them. Before that, the silo waits
	// for the events of blocks in the ledgers that it leads, and names those in Reply.Awaited.
	Done bool   `json:"done,omitempty"`
	UpTo uint64 `json:"upTo,omitempty"`
}

// StreamPrefix tells a stream from another kind whose short name is the same.
const StreamPrefix = "stream:"
