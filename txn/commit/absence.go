package commit

import "github.com/zeebo/xxh3"

// A deleted state has the zero version again, like one that was never written. That version still stands for one value, so
// it does no harm to a decision: all its reads are current when it commits, because one entry checks them or prepares hold
// them.
//
// But the zero version is the only one that can come back. A Router that validates in two rounds, and finds it both times,
// cannot conclude that the state was absent in between. So each replica keeps floors: the positions of the last deletions,
// by a hash of the state's key. Floors name no state and decide no entry, so no snapshot has them.

// floorCount bounds the floors of a replica. States that share one cost each other a retry now and then.
const floorCount = 1 << 14

// floors says up to which position states may have been deleted. The zero value says that none was.
type floors struct {
	all    uint64 // the position of the snapshot that the replica began with
	byHash map[uint16]uint64
}

func floorOf(k StateKey) uint16 {
	return uint16(xxh3.HashStringSeed(k.Grain.Key(), xxh3.HashString(k.Grain.Kind())+uint64(k.State)) % floorCount)
}

// raise notes that a state was deleted at pos.
func (f *floors) raise(k StateKey, pos uint64) {
	if f.byHash == nil {
		f.byHash = map[uint16]uint64{}
	}
	f.byHash[floorOf(k)] = pos
}

// restore says that any state may have been deleted up to the position of a snapshot.
func (f *floors) restore(pos uint64) { *f = floors{all: pos} }

// of returns the last position at which a state may have been deleted.
func (f *floors) of(k StateKey) uint64 { return max(f.all, f.byHash[floorOf(k)]) }

// Absence says that no entry after Floor, up to Pos, has deleted one of some states.
type Absence struct{ Floor, Pos uint64 }

// Absence returns the last position at which a state may have been deleted that reads name with the zero version. Call it
// after [Ledger.Validate] or [Ledger.Cut].
func (l *Ledger) Absence(reads []Read) Absence {
	l.mu.RLock()
	defer l.mu.RUnlock()

	a := Absence{Pos: l.progress.pos}
	for _, r := range reads {
		if r.Version.IsZero() && !l.faults.noFloors.On() {
			a.Floor = max(a.Floor, l.states.floors.of(r.Key))
		}
	}

	return a
}

// lastsSince says that the states which are absent now have been so since an earlier answer of any replica.
func (a Absence) lastsSince(earlier Absence) bool { return a.Floor <= earlier.Pos }
