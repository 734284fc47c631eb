package commit

import "github.com/zeebo/xxh3"

// A deleted state has the zero version again, like a state that was never written. That version still stands for one value, so it
// does no harm to a decision: all reads of a decision are current when it commits, because either a single entry checks them or
// prepared transactions lock them.
//
// However, the zero version is the only version that can recur. A Router that validates in two rounds, and finds the zero version
// both times, cannot conclude that the state was absent in between. So each replica keeps deletion watermarks: the positions of
// the latest deletions, indexed by a hash of the state's key. Watermarks identify no state and affect the result of no entry, so
// they are not part of snapshots.

// watermarkCount is the maximum number of deletion watermarks in a replica. States that share a watermark occasionally cause each
// other a retry.
const watermarkCount = 1 << 14

// deletionWatermarks records up to which position states may have been deleted. The zero value means that no state was deleted.
type deletionWatermarks struct {
	snapshotPos uint64 // the position of the snapshot that the replica started from
	byHash      map[uint16]uint64
}

func watermarkIndex(k StateKey) uint16 {
	return uint16(xxh3.HashStringSeed(k.Grain.Key(), xxh3.HashString(k.Grain.Kind())+uint64(k.State)) % watermarkCount)
}

// raise records that a state was deleted at pos.
func (f *deletionWatermarks) raise(k StateKey, pos uint64) {
	if f.byHash == nil {
		f.byHash = map[uint16]uint64{}
	}
	f.byHash[watermarkIndex(k)] = pos
}

// restore records that any state may have been deleted up to pos, the position of a snapshot.
func (f *deletionWatermarks) restore(pos uint64) { *f = deletionWatermarks{snapshotPos: pos} }

// get returns the last position at which a state may have been deleted.
func (f *deletionWatermarks) get(k StateKey) uint64 {
	return max(f.snapshotPos, f.byHash[watermarkIndex(k)])
}

// Absence states that no entry after Floor, up to Pos, has deleted any of a given set of states.
type Absence struct{ Floor, Pos uint64 }

// Absence returns the last position at which any state that has the zero version in reads may have been deleted. Call it after
// [Ledger.Validate] or [Ledger.Cut].
func (l *Ledger) Absence(reads []Read) Absence {
	l.mu.RLock()
	defer l.mu.RUnlock()

	a := Absence{Pos: l.progress.pos}
	for _, r := range reads {
		if r.Version.IsZero() && !l.faults.ignoreDeletions.On() {
			a.Floor = max(a.Floor, l.states.deletionWatermarks.get(r.Key))
		}
	}

	return a
}

// holdsSince reports whether the states that are absent now have been absent since earlier, which may come from any replica.
func (a Absence) holdsSince(earlier Absence) bool { return a.Floor <= earlier.Pos }
