package link

import "github.com/martinelli-go/martinelli/actor"

// ServiceMigrations answers an empty request with the silo's Migrations, as a JSON array.
const ServiceMigrations = actor.OnCalls | 40

// Migration reports how far the stored values of one kind are converted to a new version, or moved to another provider.
type Migration struct {
	Kind string `json:"kind"`
	// Part is the name of a state or a saga's signal, "data" for a saga, or "event" for a stream. A move has none: it covers all
	// durable state.
	Part string `json:"part,omitempty"`
	// Version is what the values are converted to, and 0 for a move. With a Part, 0 means that they are copied for an index.
	Version uint32         `json:"version,omitempty"`
	Phase   MigrationPhase `json:"phase"`
	// Percent is the share of the slots that are finished.
	Percent int `json:"percent"`
	// Converted counts the records that the backfill (the background pass over all stored values) has converted or moved. It
	// omits the last second of a silo that was killed, and what grains have saved themselves.
	Converted int64 `json:"converted"`
	// Failed counts the records that failed at their last attempt. Failures describes ten of them at most.
	Failed   int                `json:"failed"`
	Failures []MigrationFailure `json:"failures,omitempty"`
	// Detail describes what the migration waits for, or what to do next.
	Detail string `json:"detail,omitempty"`
}

// MigrationFailure is a grain whose value could not be converted or moved. Only administrators can see it.
type MigrationFailure struct {
	Key   string `json:"key"`
	Error string `json:"error"`
}

// MigrationPhase is how far a Migration is.
type MigrationPhase string

// The phases of a Migration.
const (
	MigrationWaiting MigrationPhase = "waiting" // usually for silos with another build or Config
	MigrationRunning MigrationPhase = "running"
	MigrationFailing MigrationPhase = "failing" // some values have failed, and are tried again
	MigrationOnUse   MigrationPhase = "on use"  // no backfill reaches the values, so it never finishes
	MigrationDone    MigrationPhase = "done"
)
