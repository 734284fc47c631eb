// Package history determines whether a ledger still contains everything that a client or another silo once saw in it.
//
// A ledger is rolled back when a backup is restored, or when silos start from copies of their directories. It then reuses the
// same positions for different entries. So its history is divided into restore epochs with random ids (type [Era]), and an epoch
// together with a position permanently identifies one state. An epoch begins at each restore, and before the first entry that an
// incarnation of a silo appends as the leader.
//
// Anyone who has seen a state keeps its history marker ([Mark]), and [History.Judge] later compares the marker with the ledger.
// Package cluster/silo/internal/epochs begins the epochs, and requests those comparisons.
package history

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// Key is where ledger 0 keeps the History.
var Key = commit.HistoryKey

// History lists the restore epochs of a ledger. The zero History belongs to a cluster that has only had leaders whose release
// predates restore epochs.
type History struct {
	Eras    []Era     `json:"eras,omitempty"`    // oldest first
	Dropped bool      `json:"dropped,omitempty"` // older epochs were dropped
	Origins []Restore `json:"restores,omitempty"`
	// Resumed is true if the ledger may have been rolled back: it was restored, or a silo that had run before has begun an
	// epoch.
	Resumed bool `json:"resumed,omitempty"`
}

// Era is a restore epoch: the entries after a position, up to the next epoch.
type Era struct {
	// ID is a timestamp with random low bits. It is greater than the ID of the previous epoch.
	ID    uint64 `json:"id"`
	After uint64 `json:"after"`
}

// Restore records that a cluster was bootstrapped from a backup.
type Restore struct {
	From     string    `json:"from"`     // the cluster that was backed up
	Position uint64    `json:"position"` // the ledger position of the backup
	At       time.Time `json:"at"`
	// Cluster is the new cluster, and View is the version of its membership before the first silo joined.
	Cluster string `json:"cluster"`
	View    uint64 `json:"view"`
	// Partial is true if the backup lacks the variables of some silos.
	Partial bool `json:"partial,omitempty"`
}

// Mark identifies a state of a ledger. Its Era is zero before the first epoch.
type Mark struct{ Era, Position uint64 }

// Relation describes how a ledger relates to a Mark.
type Relation uint8

// The relations.
const (
	Same     Relation = iota // the ledger has everything that the marker stands for, or the marker is too old to tell
	WentBack                 // the ledger belongs to the marker's cluster, but lacks the marker's state
	Restored                 // the ledger descends from a backup of the marker's cluster
	Stranger                 // the ledger belongs to an unrelated cluster
)

// Verdict is the result of Judge.
type Verdict struct {
	Relation Relation
	// Position is the position of the backup, for Restored. For WentBack, it is where the ledger most likely diverged.
	Position uint64
}

const (
	maxEpochs = 1024
	// randomBits is the number of random low bits in an epoch's ID. The other bits count approximately milliseconds.
	randomBits = 20
)

// Decode reads the value at Key, which is empty if there is none.
func Decode(b []byte) (h History, err error) {
	if len(b) > 0 {
		err = json.Unmarshal(b, &h)
		if err != nil {
			return History{}, fmt.Errorf("decoding the ledger's restore history: %w", err)
		}
	}

	return h, nil
}

// Restores lists the restores that the cluster descends from, oldest first.
func (h History) Restores() []Restore { return h.Origins }

// Founding returns the restore from which the cluster was bootstrapped, or the zero value.
func (h History) Founding() Restore {
	if len(h.Origins) == 0 {
		return Restore{}
	}
	return h.Origins[len(h.Origins)-1]
}

// Sequence returns the commit.ID.Seq after which the ids of a new client number begin. A ledger that was rolled back
// assigns the same client numbers again. In that case sequences start at the current time, in units that are shorter than the
// duration of any call, so that no id repeats.
func (h History) Sequence(now time.Time) uint64 {
	if !h.Resumed {
		return 0
	}
	return max(uint64(max(now.UnixNano(), 0)), h.Eras[len(h.Eras)-1].ID) / 32
}

// Suffix returns the suffix for the ID of an invariant's next firing, when its variable crosses the threshold. It contains the
// id of the epoch if the ledger may have been rolled back, and is otherwise empty.
func (h History) Suffix() string {
	if !h.Resumed {
		return ""
	}
	return "/" + strconv.FormatUint(h.Eras[len(h.Eras)-1].ID, 36)
}

// Begin returns the history with one more epoch, which begins after the given position.
func (h History) Begin(after uint64, now time.Time, random uint64) History {
	timestamp := uint64(max(now.UnixNano(), 0))>>randomBits + 1
	if len(h.Eras) > 0 {
		timestamp = max(timestamp, h.Eras[len(h.Eras)-1].ID>>randomBits+1)
	}

	h.Eras = append(slices.Clip(h.Eras), Era{timestamp<<randomBits | random%(1<<randomBits), after})
	if excess := len(h.Eras) - maxEpochs; excess > 0 {
		h.Eras = h.Eras[excess:]
		h.Dropped = true
	}

	return h
}

// Entry returns the log entry that replaces the given version at Key with h. It must be the next entry of the log, and client must
// be the client number that the ledger assigns next. The entry registers that client, commits the write and ends the client. It is
// a single entry, so that nothing comes between an epoch and the position after which it begins.
func (h History) Entry(version commit.Attempt, client uint64) []byte {
	value, _ := json.Marshal(h) // cannot fail for numbers, strings and times
	return commit.EncodeEntry(commit.Register{}, commit.Decision{
		Attempt: commit.Attempt{ID: commit.ID{Client: client, Seq: 1}, N: 1},
		Reads:   []commit.Read{{Key: Key, Version: version}}, Writes: []commit.Write{{Key: Key, Value: value}},
	}, commit.End{Client: client})
}

// Mark returns the marker of the state at a position. The history must have been read at that position or later.
func (h History) Mark(position uint64) Mark {
	for _, e := range slices.Backward(h.Eras) {
		if e.After < position {
			return Mark{e.ID, position}
		}
	}

	return Mark{Position: position}
}

// Judge compares the marker m, which comes from cluster, with the ledger of ownCluster, which is at position. On a replica that is
// behind its leader, any result other than Same may be wrong.
func (h History) Judge(ownCluster string, position uint64, cluster string, m Mark) Verdict {
	if cluster != ownCluster {
		for _, r := range slices.Backward(h.Origins) {
			if r.From == cluster {
				return Verdict{Restored, r.Position}
			}
		}

		return Verdict{Relation: Stranger}
	}

	// The ledger has the marker if it knows the marker's epoch, and that epoch reaches the marker's position in this ledger. An
	// epoch ends where the next one begins, and the last epoch ends at the current position. The zero Verdict is Same.
	next := slices.IndexFunc(h.Eras, func(e Era) bool { return e.ID > m.Era })
	if next == 0 && h.Dropped {
		return Verdict{}
	}

	if next >= 0 {
		position = h.Eras[next].After
	}

	known := m.Era == 0 || slices.ContainsFunc(h.Eras, func(e Era) bool { return e.ID == m.Era })
	if known && m.Position <= position {
		return Verdict{}
	}

	return Verdict{WentBack, min(position, m.Position)}
}
