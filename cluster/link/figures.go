package link

import "time"

// ReportFigures are what a silo says of its machine, and of its current work. Silos of the first release say nothing of it.
type ReportFigures struct {
	// Now is what the silo's clock showed as it answered, in nanoseconds since 1970; 0: it did not say.
	Now int64 `pb:"16,positive"`
	// DiskFree and DiskUsed are bytes of the disk that its data directory is on; 0 and 0 for a silo in memory.
	DiskFree uint64 `pb:"17"`
	DiskUsed uint64 `pb:"18"`
	// Turns are the calls that have run for the longest, where the request was for grains.
	Turns []ReportTurn `pb:"19"`
	// CallRate is the calls a second that count as its load; 0 unless slots may move by load.
	CallRate uint64 `pb:"32"`
}

// ReportTurn is a call that runs.
type ReportTurn struct {
	Kind string `pb:"1"`
	Key  string `pb:"2"`
	// KeyHidden says that the caller has not proved to be an administrator, and is not told the Key.
	KeyHidden bool          `pb:"3"`
	Method    string        `pb:"4"`
	For       time.Duration `pb:"5,positive"` // since it began
}
