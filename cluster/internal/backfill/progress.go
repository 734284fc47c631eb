package backfill

import (
	"encoding/json"
	"fmt"
	"maps"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// RecordsKind is the kind of the records of this package, which are in ledger 0. No grain has it.
const RecordsKind = "martinelli.backfill"

// Goal is what a backfill works towards.
type Goal struct {
	// Version is the oldest version that values may have afterwards.
	Version uint32 `json:"version"`
	// Round is a generation number. It grows whenever a silo starts that may store older values. What was done in an earlier
	// generation does not count.
	Round uint64 `json:"round"`
}

// Key names the record of the backfill of a part of a kind. A part is what the kind stores under one name or number, such as a state.
func Key(kind string, part wire.PartSchema) commit.StateKey {
	name := fmt.Sprint(kind, " ", part.Is, " ", part.Number)
	if part.Is == wire.IsSignal {
		name = fmt.Sprint(kind, " ", part.Is, " ", part.Name)
	}
	return commit.StateKey{Grain: wire.NewID(RecordsKind, name), State: wire.PlaceState}
}

// Converted returns the goal of the last backfill of a part that has finished, and the zero Goal if none has. The ledger is
// ledger 0, or that of a backup.
func Converted(ledger *commit.Ledger, kind string, part wire.PartSchema) Goal {
	_, record, _ := ledger.Get(Key(kind, part))
	return decodeProgress(record).Reached
}

// progress is the record of a backfill. Each silo adds the slots that it has finished.
type progress struct {
	Reached Goal `json:"reached"`
	// Changed is when a silo last added to the record, in seconds since 1970.
	Changed int64 `json:"changed,omitempty"`

	// The remaining fields refer to Goal.
	Goal      Goal        `json:"goal"`
	Slots     []byte      `json:"slots"` // a view.SlotSet of the finished slots
	Converted int64       `json:"converted"`
	Failed    map[int]int `json:"failed,omitempty"` // the number of failed values, by slot
}

// decodeProgress treats an unreadable record as missing: the backfill then begins again.
func decodeProgress(record []byte) (p progress) {
	if json.Unmarshal(record, &p) != nil {
		return progress{}
	}
	return p
}

func (p progress) encode() []byte {
	b, _ := json.Marshal(p) // none of its fields can fail to encode
	return b
}

// forGoal returns the progress that counts for a goal.
func (p progress) forGoal(g Goal) progress {
	if p.Goal != g {
		return progress{Reached: p.Reached, Goal: g}
	}
	return p
}

func (p progress) finished() (slots view.SlotSet) {
	copy(slots[:], p.Slots)
	return slots
}

func (p progress) failed() (values int) {
	for _, n := range p.Failed {
		values += n
	}
	return values
}

// unrecorded is what a silo has done since it last recorded its progress in the ledger.
type unrecorded struct {
	slots     map[int]int // the slots that it has processed, with the number of failed values in each
	converted int64
	failures  []failure
}

// with returns the progress with pending added. A slot with failures is not finished.
func (p progress) with(pending unrecorded) progress {
	before := p.finished()
	after := view.SlotsWhere(func(slot int) bool {
		failed, seen := pending.slots[slot]
		return before.Has(slot) || seen && failed == 0
	})

	failed := map[int]int{}
	maps.Copy(failed, p.Failed)
	maps.Copy(failed, pending.slots)
	maps.DeleteFunc(failed, func(slot, _ int) bool { return after.Has(slot) })
	p.Slots = after[:]
	p.Failed = failed
	p.Converted += pending.converted

	if countSlots(after) == view.Slots {
		p.Reached = p.Goal
	}

	return p
}

// without returns the progress after old values were found in slots that counted as finished.
func (p progress) without(slots view.SlotSet) progress {
	before := p.finished()
	after := view.SlotsWhere(func(slot int) bool { return before.Has(slot) && !slots.Has(slot) })
	p.Slots = after[:]
	p.Reached = Goal{}
	return p
}

func countSlots(slots view.SlotSet) (n int) {
	for slot := range view.Slots {
		if slots.Has(slot) {
			n++
		}
	}

	return n
}
