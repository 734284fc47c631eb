package link

import "time"

// ReportFigures are a silo's statistics about its machine and its current work. Silos of release 0.1 do not report them.
type ReportFigures struct {
	// Now is the silo's clock when it answered, in nanoseconds since 1970. It is 0 if the silo did not report it.
	Now int64 `pb:"16,positive"`
	// DiskFree and DiskUsed are bytes of the disk that its data directory is on; both are 0 for a silo in memory.
	DiskFree uint64 `pb:"17"`
	DiskUsed uint64 `pb:"18"`
	// Turns are the longest-running calls, if ReportRequest.Grains was set.
	Turns []ReportTurn `pb:"19"`
	// CallRate is the calls per second that count as the silo's load. It is 0 unless slots may move by load.
	CallRate uint64 `pb:"32"`
}

// ReportTurn is a running call.
type ReportTurn struct {
	Kind string `pb:"1"`
	Key  string `pb:"2"`
	// KeyHidden is set if the caller has not proved to be an administrator, and so the Key is omitted.
	KeyHidden bool          `pb:"3"`
	Method    string        `pb:"4"`
	For       time.Duration `pb:"5,positive"` // since it began
}
