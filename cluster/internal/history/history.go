// Package history tells whether a ledger has all that somebody has once seen of it.
//
// A ledger goes back in time when a backup is restored, or when silos start from copies of their directories. It then gives
// the same positions to other entries. So its past is divided into eras with random names, and an era with a position names
// one state for good. An era begins at each restore, and before the first entry that an incarnation of a silo appends as
// the leader.
//
// Whoever has seen a state keeps its [Mark], and [History.Judge] later compares that with the ledger. cluster/silo/internal/eras
// begins the eras and asks for those verdicts.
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

// History is the past of a ledger. The zero History is that of a cluster which only earlier releases have led.
type History struct {
	Eras    []Era     `json:"eras,omitempty"`    // oldest first
	Dropped bool      `json:"dropped,omitempty"` // there were older eras
	Origins []Restore `json:"restores,omitempty"`
	// Resumed says that the ledger may have gone back in time: it was restored, or a silo that had run before has begun an era.
	Resumed bool `json:"resumed,omitempty"`
}

// Era is the entries after a position, up to the next era.
type Era struct {
	// ID is a time with random low bits. It is greater than that of the era before.
	ID    uint64 `json:"id"`
	After uint64 `json:"after"`
}

// Restore is the founding of a cluster from a backup.
type Restore struct {
	From     string    `json:"from"`     // the cluster that was backed up
	Position uint64    `json:"position"` // of the backup
	At       time.Time `json:"at"`
	// Cluster is the new one, and View the version of its membership before the first silo joined.
	Cluster string `json:"cluster"`
	View    uint64 `json:"view"`
	// Partial says that the backup lacks the variables of some silos.
	Partial bool `json:"partial,omitempty"`
}

// Mark names a state of a ledger. Its Era is zero before the first.
type Mark struct{ Era, Position uint64 }

// Relation is what a ledger has to do with a Mark.
type Relation uint8

// The relations.
const (
	Same     Relation = iota // it has all that the mark stands for, or the mark is too old to tell
	WentBack                 // it is of the same cluster, and lacks that
	Restored                 // it descends from a backup of the mark's cluster
	Stranger                 // it is of another cluster
)

// Verdict is what Judge finds.
type Verdict struct {
	Relation Relation
	// Position is that of the backup, for Restored. For WentBack it is where the ledger has most likely taken another way.
	Position uint64
}

const (
	maxEras = 1024
	// randomBits are the low bits of an era's ID. The others count about milliseconds.
	randomBits = 20
)

// Decode reads the value at Key, which is empty if there is none.
func Decode(b []byte) (h History, err error) {
	if len(b) > 0 {
		err = json.Unmarshal(b, &h)
		if err != nil {
			return History{}, fmt.Errorf("the ledger's record of its past: %w", err)
		}
	}

	return h, nil
}

// Restores lists the restores that the cluster descends from, oldest first.
func (h History) Restores() []Restore { return h.Origins }

// Founding returns the restore that has founded the cluster, or zero.
func (h History) Founding() Restore {
	if len(h.Origins) == 0 {
		return Restore{}
	}
	return h.Origins[len(h.Origins)-1]
}

// Sequence returns the commit.ID.Seq after which the ids of a new client number begin. A ledger that has gone back gives out
// the same client numbers again. Sequences then begin with the time, in units that are shorter than any call, so that no id
// repeats.
func (h History) Sequence(now time.Time) uint64 {
	if !h.Resumed {
		return 0
	}
	return max(uint64(max(now.UnixNano(), 0)), h.Eras[len(h.Eras)-1].ID) / 32
}

// Suffix returns what ends the ID of a new crossing of an invariant's threshold: the name of the era, if the ledger may have
// gone back.
func (h History) Suffix() string {
	if !h.Resumed {
		return ""
	}
	return "/" + strconv.FormatUint(h.Eras[len(h.Eras)-1].ID, 36)
}

// Begin returns the history with one more era, which begins after a position.
func (h History) Begin(after uint64, now time.Time, random uint64) History {
	at := uint64(max(now.UnixNano(), 0))>>randomBits + 1
	if len(h.Eras) > 0 {
		at = max(at, h.Eras[len(h.Eras)-1].ID>>randomBits+1)
	}

	h.Eras = append(slices.Clip(h.Eras), Era{at<<randomBits | random%(1<<randomBits), after})
	if more := len(h.Eras) - maxEras; more > 0 {
		h.Eras = h.Eras[more:]
		h.Dropped = true
	}

	return h
}

// Entry returns the log entry that replaces the given version at Key by h. It must be the next entry of the log, and client
// must be the number that the ledger gives out next. It is one entry, so that nothing stands between an era and the position
// after which it begins.
func (h History) Entry(version commit.Attempt, client uint64) []byte {
	value, _ := json.Marshal(h) // numbers, texts and times
	return commit.EncodeEntry(commit.Register{}, commit.Decision{
		Attempt: commit.Attempt{ID: commit.ID{Client: client, Seq: 1}, N: 1},
		Reads:   []commit.Read{{Key: Key, Version: version}}, Writes: []commit.Write{{Key: Key, Value: value}},
	}, commit.End{Client: client})
}

// Mark names the state at a position. The history must have been read at that position or later.
func (h History) Mark(position uint64) Mark {
	for _, e := range slices.Backward(h.Eras) {
		if e.After < position {
			return Mark{e.ID, position}
		}
	}

	return Mark{Position: position}
}

// Judge compares a mark of a cluster with the ledger of the cluster own, which is at a position. A replica that is behind its
// leader may be wrong, unless it says Same.
func (h History) Judge(own string, position uint64, cluster string, m Mark) Verdict {
	if cluster != own {
		for _, r := range slices.Backward(h.Origins) {
			if r.From == cluster {
				return Verdict{Restored, r.Position}
			}
		}

		return Verdict{Relation: Stranger}
	}

	// The ledger has the mark if it knows the mark's era, and that era reaches the mark's position here. An era ends where
	// the next begins, and the last at the present position. The zero Verdict is Same.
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
