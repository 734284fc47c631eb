package records

import (
	"encoding/json"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the messages by which administrators read and replace stored data. A Record is one stored value as JSON, and its
// tag is a hash of that value, like an ETag. To put a record is to store it in place of the current value. An entry is a key of a
// map with its value, or an element of a set. A durable state is a grains.State or a journal, which a provider may store instead of
// the ledger. A feed is change data capture.

// Request is the JSON request of link.ServiceRecords. With no field set, it asks for the schemas. Keys travel as bytes, because
// they need not be UTF-8.
type Request struct {
	Events *DeleteEvents `json:"events,omitempty"`

	List *List `json:"list,omitempty"`
	Load *Load `json:"load,omitempty"`
	Put  *Put  `json:"put,omitempty"`
	Show *Show `json:"show,omitempty"`
	// Check is a Put that writes nothing.
	Check *Put `json:"check,omitempty"`

	Erase *Erase       `json:"erase,omitempty"`
	Feed  *FeedRequest `json:"feed,omitempty"`

	Region *RegionOrder `json:"region,omitempty"`
	// ForRegion is a step by which a silo carries out the erasure of another region. It has no keys.
	ForRegion EraseStep `json:"forRegion,omitempty"`

	Accounts *AccountsOrder `json:"accounts,omitempty"`
	// ForAccounts is a step by which a silo deletes accounts.
	ForAccounts *Erase `json:"forAccounts,omitempty"`

	// Revoke is a principal whose sessions and sign-ins end.
	Revoke string `json:"revoke,omitempty"`

	// Requests asks for a silo's request log, and History for its recent rates.
	Requests *activity.Query `json:"requests,omitempty"`
	History  bool            `json:"history,omitempty"`
	// Failing asks for the reminders and durable calls of some grains that fail on this silo.
	Failing *Grains `json:"failing,omitempty"`
}

// RegionOrder is a command that changes which regions a region is linked with, or which variables it shares.
type RegionOrder struct {
	Op   RegionOp `json:"op"`
	Name string   `json:"name"`
}

// RegionOp is what a RegionOrder asks for.
type RegionOp string

// The operations are named after their commands.
const (
	RemoveRegion RegionOp = "remove-region"
	RelinkRegion RegionOp = "relink-region"
	DropGlobal   RegionOp = "drop-global"
)

// MostKeys is the maximum number of keys in a page, and MostPuts the maximum number of states and variables in a request.
const MostKeys, MostPuts = 10_000, 256

// MostEntries is the maximum number of records in a request, if they are entries. It is large, because each request reads the
// whole variable.
const MostEntries = 16 << 10

// List asks for a page of a kind's keys, starting at From. The reply for ledger 0 also covers variables, and the keys that a
// provider stores.
type List struct {
	Kind     string `json:"kind"`
	Variable bool   `json:"variable,omitempty"`
	Ledger   int    `json:"ledger,omitempty"`
	// Transactional lists the numbers of the states for which an empty record means a zero value. For other states it means no
	// value.
	Transactional []uint32 `json:"transactional,omitempty"`
	Prefix        []byte   `json:"prefix,omitempty"`
	From          []byte   `json:"from,omitempty"` // the smallest key to return
	Limit         int      `json:"limit"`
	// Scan asks for a Scanned in place of the keys. A silo that cannot produce a Scanned, or runs an earlier release, returns the
	// keys.
	Scan *ScanOptions `json:"scan,omitempty"`
}

// ScanOptions are the options of a List that also asks for values.
type ScanOptions struct {
	// Durable reports whether the kind has or had states that a provider may keep.
	Durable bool `json:"durable,omitempty"`
	// Local asks only for the variables that this silo keeps.
	Local bool `json:"local,omitempty"`
}

// Scanned is a page of keys with their values, sorted by key.
type Scanned struct {
	Keys []ScannedKey `json:"keys,omitempty"`
	More bool         `json:"more,omitempty"`
}

// ScannedKey is what one ledger has of a grain, or the states that replicas have of a variable.
type ScannedKey struct {
	Key     []byte   `json:"key"`
	Numbers []uint32 `json:"numbers,omitempty"` // the state number of each of a grain's Values
	Values  [][]byte `json:"values,omitempty"`
	// Omitted reports whether the values are left out, and must be loaded.
	Omitted bool `json:"omitted,omitempty"`
}

// Grains names some grains of one kind.
type Grains struct {
	Kind string   `json:"kind"`
	Keys [][]byte `json:"keys"`
}

// Failure describes the failed attempts of a reminder or a durable call.
type Failure struct {
	Key []byte `json:"key"` // of the grain that stores it
	ID  uint64 `json:"id"`  // as in wire.Reminder
	// Attempts counts the attempts in which the method has failed. The field What describes the failure, as in wire.Trouble.
	Attempts int64     `json:"attempts"`
	What     string    `json:"what"`
	Error    string    `json:"error,omitempty"`
	Next     time.Time `json:"next,omitzero"`
}

// Load asks for the state of a variable, or for records of a grain.
type Load struct {
	Kind     string        `json:"kind"`
	Key      []byte        `json:"key"`
	Variable bool          `json:"variable,omitempty"`
	Group    wire.Grouping `json:"group,omitempty"`
	// Numbers are the state numbers of the records. Durable reports whether a provider keeps them.
	Numbers []uint32 `json:"numbers,omitempty"`
	Durable bool     `json:"durable,omitempty"`
}

// Show asks for JSON that needs the application's code: a view, a query, or a variable with values that must be converted.
type Show struct {
	Kind string `json:"kind"`
	// Key selects the rows of one key of a view; empty means all rows. With a Query, it may be the key of a variable.
	Key []byte `json:"key,omitempty"`
	// Query is the JSON of a query, whose page is then returned. The silo reads the source itself.
	Query []byte `json:"query,omitempty"`
	// States are the states of a variable to convert. Only a silo whose values have this Version answers.
	States  [][]byte `json:"states,omitempty"`
	Version uint32   `json:"version"`
}

// Put asks for states or variables to be replaced, each independently.
type Put struct {
	Rule
	Records []Record `json:"records"`
}

// Reply answers a Request. Its status is link.AdminOK, link.AdminDenied or link.AdminLater.
type Reply struct {
	Awaited []int `json:"awaited,omitempty"` // see DeleteEvents

	Status link.AdminStatus `json:"status"`
	Detail string           `json:"detail,omitempty"`
	// Elsewhere is the address of a silo that can answer what this one cannot.
	Elsewhere string `json:"elsewhere,omitempty"`
	// Refusal explains why no silo can answer.
	Refusal string `json:"refusal,omitempty"`

	Known   json.RawMessage `json:"known,omitempty"`   // a builds.Known
	Ledgers int             `json:"ledgers,omitempty"` // not counting ledger 0
	Keys    [][]byte        `json:"keys,omitempty"`    // sorted
	// Values answer a Load, in the form in which the ledger would store them. A record that was never written is nil.
	Values   [][]byte         `json:"values,omitempty"`
	Puts     []Done           `json:"puts,omitempty"`
	Erased   *Erased          `json:"erased,omitempty"`
	Accounts *DeletedAccounts `json:"accounts,omitempty"`

	// Ordered reports whether a RegionOrder or a Revoke was carried out. A silo whose release lacks that request answers as if it
	// had been asked for the schemas.
	Ordered bool `json:"ordered,omitempty"`

	// Shown is the JSON that answers a Show, and Problem describes what the JSON omits.
	Shown   []byte `json:"shown,omitempty"`
	Problem string `json:"problem,omitempty"`

	// Deleted reports whether the variable of a Load was deleted.
	Deleted bool `json:"deleted,omitempty"`
	// LedgerOnly reports, for a List or a Load, that no provider was asked, because no silo hosts the durable states of the kind.
	LedgerOnly bool `json:"ledgerOnly,omitempty"`
	// Outside comes with Known. It has the kinds whose durable states, if they have any, are not all in the ledger.
	Outside []string `json:"outside,omitempty"`

	Scanned  *Scanned  `json:"scanned,omitempty"`
	Failures []Failure `json:"failures,omitempty"`

	Feed *FeedReply `json:"feed,omitempty"`
	// Activity answers Requests and History. It is nil if the silo does not serve the dashboard.
	Activity *activity.Report `json:"activity,omitempty"`
}

// Done is the result for one record of a Put. If it has neither an outcome nor a refusal, the record must be sent again.
type Done struct {
	Outcome   Outcome `json:"outcome,omitempty"`
	Tag       string  `json:"tag,omitempty"` // of what is stored now
	Refusal   string  `json:"refusal,omitempty"`
	Unknown   bool    `json:"unknown,omitempty"` // the record may have been stored
	Elsewhere string  `json:"elsewhere,omitempty"`
	Detail    string  `json:"detail,omitempty"`
}
