package commit

import (
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the catalog of everything that ledgers store, including the records of other packages. For each type of record it
// declares whether backups and exports include it, and how an erasure treats it. A package that adds a type of record must add a
// line to AllStored. The Name of a record type is only a label: search for its Kind to find the package that writes and describes
// the record.

// Stored declares one type of record that ledgers store. Backups, exports and erasures follow these declarations. An erasure
// fails while a ledger contains an undeclared record.
type Stored struct {
	Name string
	// Kind and Number are the kind and state number of its keys, if it is stored as states. An empty Kind stands for the
	// application's kinds.
	Kind   string
	Number uint32
	// Records are its record numbers in a snapshot, if it is not stored as states.
	Records []int

	Backup, Export bool
	Erasure        Erasure
}

// Erasure describes what happens to a type of record when a key is erased.
type Erasure uint8

// The values of Erasure.
const (
	// Impersonal records contain no keys or values of the application, or only hashes of them.
	Impersonal Erasure = iota + 1
	// WithKey records are deleted together with the grain, variable or stream key that they belong to.
	WithKey
	// Swept records may mention any key, whichever key they are stored under. An erasure has a separate step for each such type,
	// identified by its Name.
	Swept
)

// The names of the record types that need a separate erasure step (Swept). Their values are part of the API, so they must not
// change.
const (
	ChosenSlots, TickProgress, BackfillProgress = "chosen slots", "progress of reminders", "progress of backfills"
	DeadLetters, Answers, Replies, Receipts     = "dead letters", "answers for idempotency keys", "outcomes of blocks", "receipts of devices"
)

const frameworkKindPrefix = "martinelli."

var (
	applicationStates = Stored{Name: "states, journals, reminders and runs", Backup: true, Export: true, Erasure: WithKey}
	indexedCopies     = Stored{Name: "copies of indexed states at providers", Backup: true, Erasure: WithKey}
)

// AllStored declares all other types of record.
var AllStored = []Stored{
	{Name: "claims of slots", Number: SlotState, Erasure: Impersonal},
	{Name: TickProgress, Number: wire.ReminderState + 1, Backup: true, Erasure: Swept},
	{Name: "progress of deliveries", Number: wire.EventState, Backup: true, Erasure: WithKey},
	{Name: ChosenSlots, Number: wire.PlaceState, Backup: true, Erasure: Swept},

	{Name: BackfillProgress, Kind: "martinelli.backfill", Number: wire.PlaceState, Backup: true, Erasure: Swept},
	{Name: BackfillProgress, Kind: "martinelli.backfill", Number: SlotState, Erasure: Swept}, // a restored cluster scans its providers again
	{Name: DeadLetters, Kind: "martinelli.deadletters", Number: wire.PlaceState, Backup: true, Erasure: Swept},
	{Name: Answers, Kind: "martinelli.idempotency", Number: wire.PlaceState, Backup: true, Erasure: Swept},
	{Name: "the secret of pages", Kind: "martinelli.api", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "schemas and builds", Kind: "martinelli.schemas", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "epochs", Kind: "martinelli.history", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "the last mark of a view", Kind: "martinelli.marks", Number: wire.PlaceState, Erasure: Impersonal},
	{Name: "heirs of rights", Kind: "martinelli.rights", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "tickets, revocations and grouped families", Kind: "martinelli.peers", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "providers of kinds", Kind: "martinelli.states", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "runs that use a provider", Kind: "martinelli.states", Number: SlotState, Erasure: Impersonal},
	{Name: "rounds of copies", Kind: "martinelli.copies", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "stamps of providers", Kind: "martinelli.stamps", Number: wire.EventState, Backup: true, Erasure: Impersonal},
	{Name: "servers, timelines and tries of streams", Kind: "martinelli.streams", Number: wire.EventState, Backup: true, Erasure: Impersonal},
	{Name: "slots of erased grains", Kind: "martinelli.places", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "deleted variables", Kind: "martinelli.deleted", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "families with deleted variables", Kind: "martinelli.deleted-families", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "tombstones of devices", Kind: "martinelli.devices", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "variables of groups", Kind: "martinelli.circles", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "groups of principals", Kind: "martinelli.circle-queues", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "groups of variables", Kind: "martinelli.seats", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "ids of global writes", Kind: "martinelli.global-writes", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "the marker of files", Kind: "martinelli.files", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},
	{Name: "bytes without a file", Kind: "martinelli.file-notes", Number: 1, Backup: true, Erasure: Impersonal},
	{Name: "quotas of files", Kind: "martinelli.file-quotas", Number: 1, Backup: true, Erasure: Impersonal},
	{Name: "accounts that await their erasure", Kind: "martinelli.deleted-accounts", Number: wire.PlaceState, Backup: true, Erasure: WithKey},
	{Name: "the time of the last erasure of accounts", Kind: "martinelli.account-batches", Number: wire.PlaceState, Backup: true, Erasure: Impersonal},

	{Name: "position, clients and devices", Records: []int{recHead, recClient, recTimes, recDevice}, Backup: true, Erasure: Impersonal},
	{Name: Replies, Records: []int{recOutcome}, Backup: true, Erasure: Swept},
	{Name: Receipts, Records: []int{recReceipt}, Backup: true, Erasure: Swept},
	{Name: "the ledger's part and latest changes of variables", Records: []int{recWriterState, recSegment, recRecentDelta}, Backup: true, Erasure: WithKey},
	// The variables of a backup already include these changes.
	{Name: "changes that silos have yet to store", Records: []int{recLogged, recOutboxDelta}, Erasure: WithKey},
	{Name: "prepared transactions", Records: []int{recPrepared}, Erasure: WithKey}, // a backup finishes them
	{Name: "decisions and tallies of several ledgers", Records: []int{recDecided, recTally}, Erasure: Impersonal},
	{Name: "regions and their vectors", Records: []int{recRegion}, Backup: true, Erasure: Impersonal},
	{Name: "names and logged changes of global variables", Records: []int{recRegionRow}, Backup: true, Erasure: WithKey},
}

// StoredAs returns the declaration for a state. An application may have a package named martinelli, so a kind with that prefix
// and no declaration of its own gets the declaration for the application's kinds.
func StoredAs(k StateKey) Stored {
	switch {
	case IsCopy(k.State):
		return indexedCopies
	case OfApplication(k.State):
		return applicationStates
	}

	if s, ok := findDeclaration(k.Grain.Kind(), k.State); ok {
		return s
	}
	if s, ok := findDeclaration("", k.State); ok {
		return s
	}

	return Stored{Backup: true} // a later build may know it
}

// IsDeclared reports whether a state has a declaration. ofApplication is true if some build of the application has the state's
// kind. A declaration without a Kind matches any kind with that state number. It does not apply to the framework's own kinds
// (frameworkKindPrefix), each of which needs its own line, unless the application has a kind of that name.
func IsDeclared(k StateKey, ofApplication bool) bool {
	s := StoredAs(k)
	return s.Erasure != 0 && (s.Kind != "" || ofApplication || !strings.HasPrefix(k.Grain.Kind(), frameworkKindPrefix))
}

func findDeclaration(kind string, number uint32) (Stored, bool) {
	if i := slices.IndexFunc(AllStored, func(s Stored) bool { return s.Kind == kind && s.Number == number && s.Records == nil }); i >= 0 {
		return AllStored[i], true
	}
	return Stored{}, false
}
