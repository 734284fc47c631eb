package records

import (
	"fmt"
	"maps"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the messages of an erasure, which permanently removes keys from all silos and their files. The administrator's
// process sends them to the silos. doc.go explains the steps.

// MostErased is the maximum number of keys in one erasure.
const MostErased = 256

// Erase asks for one step of an erasure. Every step can safely be repeated.
type Erase struct {
	Step   EraseStep `json:"step"`
	Grains []Grain   `json:"grains,omitempty"`
	// DropCalls allows pending durable calls to be discarded.
	DropCalls bool `json:"dropCalls,omitempty"`
	// AwaitsRegions reports whether the caller waits for other regions to confirm. Callers of earlier releases do not.
	AwaitsRegions bool `json:"awaitsRegions,omitempty"`
	// Ledger is the ledger that a StepFind searches.
	Ledger int `json:"ledger,omitempty"`
	// Found, in a StepDelete, lists the records of its single grain that the StepFind steps have found.
	Found []Found `json:"found,omitempty"`
	// Principal is the subject of a StepAliases or a StepEndLogin.
	Principal string `json:"principal,omitempty"`
	// Stores lists the named collections of files (package grains/files), by kind, from which a StepPurge purges all deleted
	// records.
	Stores []string `json:"stores,omitempty"`
}

// Found is a record of a grain in a ledger.
type Found struct {
	Ledger int    `json:"ledger,omitempty"`
	Number uint32 `json:"number"`
}

// Grain names a grain, a saga's run or a variable.
type Grain struct {
	Kind string `json:"kind"`
	Key  []byte `json:"key"`
}

// EraseStep is a step of an erasure.
type EraseStep string

// The steps, in their order.
const (
	StepSurvey  EraseStep = "survey"  // each silo describes itself, before and after the other steps
	StepCheck   EraseStep = "check"   // the silo that serves a grain reports whether it would delete it
	StepFind    EraseStep = "find"    // a replica of each ledger lists the records, because schemas may lack some
	StepDelete  EraseStep = "delete"  // the silo that serves the grain deletes it
	StepSweep   EraseStep = "sweep"   // any silo removes the grains from the silos' own system records
	StepPurge   EraseStep = "purge"   // each silo rewrites its files without the deleted data
	StepRegions EraseStep = "regions" // if the sweep has named other regions, any silo reports which of them have confirmed
	StepLogins  EraseStep = "logins"  // each silo of another region drops the erased logins; release 0.4 runs a survey instead
)

// The steps with which the deletion of an account begins.
const (
	StepAliases  EraseStep = "aliases"   // any silo lists the principals that the person has in linked regions
	StepEndLogin EraseStep = "end-login" // a silo that hosts logins ends the login and the sessions
)

// Erased answers an Erase.
type Erased struct {
	// Store and Stores answer a survey: the id of the silo's own store (its data directory), and the addresses of all silos of
	// the cluster, by store id.
	Store  string            `json:"store,omitempty"`
	Stores map[string]string `json:"stores,omitempty"`
	// Stamp changes whenever the silo may have received files from another silo. A purge returns the stamp for which it is valid.
	Stamp string `json:"stamp,omitempty"`
	// Found has the records of each grain, in the order of Erase.Grains.
	Found [][]Found `json:"found,omitempty"`
	// Deleted counts states, segments of journals and dead letters.
	Deleted int `json:"deleted,omitempty"`
	// Remains describes what the step cannot erase, and what to do.
	Remains []string `json:"remains,omitempty"`
	// Regions answers a sweep and a StepRegions. It is nil unless the cluster is linked with others, or was.
	Regions *OtherRegions `json:"regions,omitempty"`
	// Aliases answers a StepAliases.
	Aliases []string `json:"aliases,omitempty"`
	// InUse answers a purge of accounts. It describes, by principal, what has been stored since the account's deletion. The purge
	// is valid for all other principals.
	InUse map[string]string `json:"inUse,omitempty"`
}

// SameStamps reports whether two sets of answers, by store, have the same stores and stamps.
func SameStamps(a, b map[string]Erased) bool {
	return maps.EqualFunc(a, b, func(a, b Erased) bool { return a.Stamp == b.Stamp })
}

// OtherRegions is the state of an erasure in other regions, as in cluster.RegionErasure. Global is true if a key belonged to a
// variable that regions share. Unconfirmed lists the Linked regions that have yet to confirm the erasure, which does not reach the
// Removed ones.
type OtherRegions struct {
	Global      bool     `json:"global"`
	Linked      []string `json:"linked,omitempty"`
	Unconfirmed []string `json:"unconfirmed,omitempty"`
	Removed     []string `json:"removed,omitempty"`
}

// Erasable is like Find, for a kind whose keys are to be erased.
func (c *Catalog) Erasable(name string) (*Kind, error) {
	if k := c.kinds[name]; k != nil && k.Schema.Is == wire.IsStream {
		if other, err := c.Find(name); err == nil {
			return nil, fmt.Errorf("%q may be stream:%[1]s or %s: give the whole name", name, other.Schema.Name)
		}
		return k, nil
	}

	if k := c.kinds[strings.TrimPrefix(name, StreamPrefix)]; k != nil && k.Schema.Is == wire.IsStream {
		return k, nil
	}

	return c.Find(name)
}

// IsUnfinished reports whether the record of a run has steps or compensations left to run, or a result that its parent has yet to
// collect.
func IsUnfinished(run []byte) (unfinished bool) {
	// In the message SagaRecord of package txn, field 1 is the phase, and field 36 is the parent.
	_ = wire.EachField(run, func(f wire.Field) error { // nothing drives a run that cannot be read
		if n, _ := f.Raw(); f.Number == 1 {
			unfinished = txn.Phase(n) == txn.Running || txn.Phase(n) == txn.Compensating
		} else if f.Number == 36 {
			unfinished = true
		}

		return nil
	})

	return unfinished
}
