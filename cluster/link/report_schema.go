package link

import "github.com/martinelli-go/martinelli/actor"

// The services by which silos of different builds keep their data consistent. Earlier releases do not have them.
const (
	ServiceSchemas    = actor.OnControl | 44 // a silo's copy of the cluster's schemas, for one that starts
	ServiceUndeclared = actor.OnBulk | 45    // chunks of variables that the sender does not declare
)

// ReportSchema is what a silo knows of the kinds of its cluster: the declared grain types, variables and the like. A schema
// describes the stored types of a kind in one build. It travels as JSON.
type ReportSchema struct {
	Kinds []ReportKind `json:"kinds"`
	// Undeclared is what this silo stores of kinds that no live member declares.
	Undeclared []ReportUndeclared `json:"undeclared"`
	// Counting reports whether Undeclared is old or missing, because the count takes longer than the answer could wait.
	Counting bool `json:"counting"`
}

// ReportKind is one kind that has run in the cluster.
type ReportKind struct {
	Name    string `json:"name"`
	Is      string `json:"is"`      // "" if no build has had a schema of it
	Schemas int    `json:"schemas"` // how many different ones have run
	// Running has the addresses of the live members that declare it, by the IDs of their schemas; "" stands for none.
	Running map[string][]string `json:"running"`
}

// ReportUndeclared counts what a silo has of one kind in one ledger. Variables count as part of ledger 0.
type ReportUndeclared struct {
	Kind      string `json:"kind"`
	Ledger    int    `json:"ledger"`
	States    int    `json:"states"`
	Reminders int    `json:"reminders"`
	Variables int    `json:"variables"`
	// Firsts is the number of Variables for which this silo is the first live replica. Its sum over all silos counts each
	// variable once.
	Firsts int `json:"firsts"`
}
