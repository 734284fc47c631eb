package wire

// OneWayCounts counts the outcomes of one-way calls (calls whose callers do not wait for the method) at a node since it started.
// A call that another silo has acknowledged counts as delivered here, and under its actual outcome at that silo.
type OneWayCounts struct {
	// Pending calls are in flight, or are waiting for their turns here.
	Pending int
	// Delivered calls have run here, or were accepted by the silo that hosts the grain.
	Delivered uint64
	// Failed calls have run here, and the method returned an error or panicked.
	Failed uint64
	// Undelivered calls did not run, because they timed out or nothing could run them.
	Undelivered uint64
	// Unknown calls may have run.
	Unknown uint64
	// Refused calls were not started, because too many were in flight. Their callers got an error.
	Refused uint64
}
