package records

// DeleteEvents asks another silo to do its part in deleting the events of a key.
type DeleteEvents struct {
	Topic Grain `json:"topic"`
	// Done reports that the events up to position UpTo have been deleted from the log, so subscribers must skip them. Without
	// Done, the silo waits for the events of transactions in the ledgers that it leads, and lists those ledgers in Reply.Awaited.
	Done bool   `json:"done,omitempty"`
	UpTo uint64 `json:"upTo,omitempty"`
}

// StreamPrefix distinguishes a stream from another kind whose short name is the same.
const StreamPrefix = "stream:"
