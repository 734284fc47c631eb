package live

import (
	"encoding/json"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
)

// Figures are the metrics that a silo reports about itself. Counters count from the start of its incarnation, and times are in
// seconds. Silos send them to each other as JSON, so the names are part of the protocol: fields may be added but never renamed.
type Figures struct {
	Run   uint64  `json:"run,string"` // its incarnation
	Clock float64 `json:"clock"`      // monotonic; only differences within one incarnation have a meaning

	Leased      bool `json:"leased"`
	Leads       bool `json:"leads,omitempty"` // it leads the membership log
	LeadsLedger bool `json:"leads_ledger,omitempty"`
	KnowsLeader bool `json:"knows_leader"` // it knows the leader of the membership log
	KnowsLedger bool `json:"knows_ledger"` // it knows the leader of the ledger

	Grains    int     `json:"grains"`
	Waiting   int     `json:"waiting"` // calls that wait for their turn
	Variables int     `json:"variables"`
	DiskFull  float64 `json:"disk_full,omitempty"` // from 0 to 1
	// BackupAge is the age of the newest scheduled backup. Only the silo that takes the backups reports it.
	BackupAge *float64 `json:"backup_age,omitempty"`

	Calls     uint64 `json:"calls"`
	Refused   uint64 `json:"refused"`   // calls that were refused because of overload
	Committed uint64 `json:"committed"` // counts transactions, as do Aborted, Unknown and Retries
	Aborted   uint64 `json:"aborted"`
	Unknown   uint64 `json:"unknown"` // in doubt
	Retries   uint64 `json:"retries"`

	Longest *Turn           `json:"longest,omitempty"`
	Hot     []HotGrain      `json:"hot,omitempty"`
	Peers   map[string]Peer `json:"peers,omitempty"`   // by id
	Outputs []Output        `json:"outputs,omitempty"` // unhealthy outputs first

	Troubles []trouble.Trouble `json:"troubles,omitempty"`
	Region   *trouble.Region   `json:"region,omitempty"` // only the leader of the ledger knows the state of the links between regions

	Relocations []Relocation `json:"relocations,omitempty"` // by kind
}

// Relocation is the last automatic change of where the grains of a kind are placed. The cluster makes such changes because of the
// kind's transactions.
type Relocation struct {
	Kind       string `json:"kind"`
	WithLedger bool   `json:"with_ledger"` // whether its grains are placed with their ledger's leader; otherwise they are spread again
	Because    string `json:"because"`
}

// Grain names a grain. Keys may be personal data.
type Grain struct {
	Kind      string `json:"kind"`
	Key       string `json:"key,omitempty"`
	KeyHidden bool   `json:"key_hidden,omitempty"`
}

// Turn is a running call.
type Turn struct {
	Grain
	Method  string  `json:"method"`
	Seconds float64 `json:"seconds"`
}

// HotGrain is a grain that gets many calls.
type HotGrain struct {
	Grain
	Calls float64 `json:"calls_per_s"`
	Silo  string  `json:"silo,omitempty"` // in a Snapshot
}

// Peer is what a silo knows of another. While a dashboard is open, silos probe each other once per second.
type Peer struct {
	// Messages and Bytes have arrived from the peer. The counts are reset when all connections with it have ended.
	Messages uint64 `json:"messages,omitempty"`
	Bytes    uint64 `json:"bytes,omitempty"`

	RoundTrip  float64 `json:"round_trip,omitempty"` // of the last probe that was answered
	Unanswered float64 `json:"unanswered,omitempty"` // since the first probe that followed the last answer
	Quiet      int     `json:"quiet,omitempty"`      // rounds of probes in a row in which nothing has arrived from the peer

	Pending        int     `json:"pending,omitempty"`        // changes to variables that the peer has not acknowledged
	Unacknowledged float64 `json:"unacknowledged,omitempty"` // for how long it has acknowledged none of them
	Differing      int     `json:"differing,omitempty"`      // variables that differ from the peer's, or may differ
}

// Output is a source or an operator of a dataflow graph, as one silo sees it: the silo runs it, subscribes to it, or both.
type Output struct {
	Name     string  `json:"name"`
	Operator string  `json:"operator,omitempty"` // its kind; empty unless it runs on this silo
	Elements uint64  `json:"elements,omitempty"` // that its subscribers on this silo have received
	Lag      float64 `json:"lag,omitempty"`      // since those subscribers were last known to be up to date
	Delay    float64 `json:"delay,omitempty"`    // the age of the changes that are queued for those subscribers
	Cut      bool    `json:"cut,omitempty"`      // the subscribers cannot reach it
	Failed   bool    `json:"failed,omitempty"`
	Failure  string  `json:"failure,omitempty"` // why it failed; it may quote an element, so it is hidden like keys
}

// Encode returns the metrics in at most limit bytes, if leaving out outputs and peers can achieve that.
func (f Figures) Encode(limit int) ([]byte, error) {
	for {
		b, err := json.Marshal(f)
		switch {
		case err != nil || len(b) <= limit || len(f.Outputs)+len(f.Peers) == 0:
			return b, err
		case len(f.Outputs) > 0:
			f.Outputs = f.Outputs[:len(f.Outputs)/2]
		default:
			f.Peers = nil
		}
	}
}

// DecodeFigures reads what Encode returns. It ignores fields that this build does not know.
func DecodeFigures(b []byte) (*Figures, error) {
	f := new(Figures)
	if err := json.Unmarshal(b, f); err != nil {
		return nil, fmt.Errorf("the metrics of a silo: %w", err)
	}
	return f, nil
}

// HideKeys removes all that may be personal data.
func (f *Figures) HideKeys() {
	if f.Longest != nil {
		f.Longest.Key, f.Longest.KeyHidden = "", true
	}

	for i := range f.Hot {
		f.Hot[i].Key, f.Hot[i].KeyHidden = "", true
	}

	for i := range f.Outputs {
		f.Outputs[i].Failure = ""
	}

	trouble.HideCauses(f.Troubles)
}
