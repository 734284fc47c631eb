package view

import (
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// The leader of the membership log measures how long each dead store has been silent, and records that in the log. The next
// leader continues from the record, so an election does not restart the count. The record holds durations instead of times
// of day. It therefore needs no synchronized clocks, and the time during which the cluster had no leader does not count.

// Absent replaces the record of absent stores. It skips any store that has rejoined since the leader compiled the list. It does
// not create a new view, and requires [CausalFormat].
//
//pb:options append=append decode=decodeAbsent
type Absent struct {
	Stores []Absence `pb:"1,limit=MaxAbsent"`
}

// Absence describes a store that is a replica of the membership log, but does not respond to the leader.
type Absence struct {
	// Run is the last incarnation of the store. Its number is zero if the view does not list the store.
	Run Run `pb:"inline"`
	// SilentMillis is how long the store has been silent, in milliseconds.
	SilentMillis uint64 `pb:"3"`
	// Departed reports that the silo has handed its variables over, and has been away for longer than a restart takes. The
	// cluster then reorganizes itself without the silo. The store may still return.
	Departed bool `pb:"4"`
}

// MaxAbsent is the maximum number of stores in an [Absent] command.
const MaxAbsent = maxListed

func (Absent) tag() protowire.Number { return tagAbsent }

// Silence returns how long the store has been silent.
func (a Absence) Silence() time.Duration { return time.Duration(a.SilentMillis) * time.Millisecond }

// Absences returns the record of absent stores. The caller must not modify it.
func (g *Registry) Absences() []Absence { return g.absences }

// Absence returns the record of a store, or the zero value if there is none.
func (g *Registry) Absence(id SiloID) Absence {
	for _, absence := range g.absences {
		if absence.Run.ID == id {
			return absence
		}
	}

	return Absence{}
}

func (c *pendingView) recordAbsences(command Absent) Outcome {
	c.registry.absences = slices.DeleteFunc(slices.Clone(command.Stores), func(a Absence) bool {
		member, known := c.table.Member(a.Run.ID)
		return known && (member.Alive() || member.Run != a.Run)
	})

	return Done
}

// endAbsence removes a store that has rejoined from the record of absent stores.
func (g *Registry) endAbsence(id SiloID) {
	g.absences = slices.DeleteFunc(slices.Clone(g.absences), func(a Absence) bool { return a.Run.ID == id })
}
