package crdt

// Stamps makes an [Admission] report and change the timestamps of a write that has already been admitted. Silos use it to give
// all last-writer-wins writes of a transaction the same timestamp; applications do not need it.
type Stamps struct {
	// At, unless it is 0, becomes the timestamp of each write of a draft (see [Operation]) for which the state has no write.
	At int64
	// Renamed maps the old to the new numbers of earlier changes of the draft's transaction. Each change of a transaction has a
	// number, and its provisional dots follow that number; see [Minter.Within]. The provisional dots that the draft has observed
	// are changed accordingly.
	Renamed map[uint64]uint64

	// Writes is raised by at least the number of last-writer-wins writes. Newest is raised to the greatest timestamp of these
	// writes, and of those that they replace in the state.
	Writes int
	Newest int64
}

// record counts a write with the given timestamp, which replaces a write with the timestamp current. s may be nil.
func (s *Stamps) record(timestamp, current int64) {
	if s != nil {
		s.Writes = s.Writes + 1
		s.Newest = max(s.Newest, timestamp, current)
	}
}

// rename applies Renamed to the context of a draft, and reports whether that has changed it.
func (s *Stamps) rename(observed *Context) (changed bool) {
	if len(s.Renamed) == 0 {
		return false
	}

	var renamed Context
	for r := range observed.Runs() {
		change := (r.From - 1) / BlockDots * BlockDots
		if newChange, ok := s.Renamed[change]; ok && r.Actor == BlockActor {
			r = Run{BlockActor, r.From - change + newChange, r.To - change + newChange}
			changed = true
		}

		renamed.AddRun(r)
	}

	if changed {
		*observed = renamed
	}

	return changed
}
