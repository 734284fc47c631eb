package trouble

// AreaRegion is the [Trouble.Area] of the warnings about linked regions.
const AreaRegion = "region"

// Region is what a silo reports about its region. It travels as JSON, and cluster.RegionReport describes the fields.
type Region struct {
	Name     string `json:"name"`
	LogBytes uint64 `json:"log_bytes"`
	LogLimit uint64 `json:"log_limit"`
	Links    []Link `json:"links"`
}

// Link is the replication link from one other region, as in cluster.LinkReport. Behind counts the writes that this region lacks,
// and Ahead those that the other lacks. ErasureDue means that the other region has yet to confirm an erasure of data, and
// ErasureUnknown that no leader could tell whether it has.
type Link struct {
	Region     string  `json:"region"`
	State      string  `json:"state"`
	Problem    string  `json:"problem,omitempty"`
	Lag        float64 `json:"lag_s"`
	Behind     uint64  `json:"behind"`
	Ahead      uint64  `json:"ahead"`
	ErasureDue bool    `json:"erasure_due,omitempty"`

	ErasureUnknown bool `json:"erasure_unknown,omitempty"`
}

// The states of a link.
const (
	LinkWorks      = "works"
	LinkConnecting = "connecting"
	LinkCatchingUp = "catching up"
	LinkSilent     = "silent"
	LinkPaused     = "paused"
	LinkRemoved    = "removed"
	LinkUnknown    = "unknown"
)
