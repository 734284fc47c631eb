package link

import (
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The messages of ServiceReport. cluster.Inspect asks each silo, and merges the reports into a cluster.Report. "The log" is
// the membership log here, and a view is a version of the membership. report_figures.go and report_*.go have further parts of a
// Report.

// ReportRequest asks a silo for its status.
//
//pb:options append=Append decode=DecodeReportRequest
type ReportRequest struct {
	Grains bool `pb:"1"` // also count activations, for which the silo visits each of them
	Flow   bool `pb:"2"` // describe the dataflow graph too

	Schema bool `pb:"9"` // list the kinds, and count undeclared data
	// Live asks for the metrics for the dashboard (package live) instead of everything else. Only silos may ask for them. Older
	// builds answer as if it were not set.
	Live bool        `pb:"3"`
	Keys bool        `pb:"4"`                  // with Live: name grains by their keys
	Of   view.SiloID `pb:"5,max=maxAdminText"` // with Live: forward the request to that silo
	// Clock asks for ReportFigures.Now alone. Older builds answer as if it were not set.
	Clock bool `pb:"10"`
}

// Report describes the status of a silo, and how it sees the cluster. It is purely informational, and carries no guarantees.
//
//pb:options append=*Append decode=*DecodeReport order=1-12,30,13-14,20-31
type Report struct {
	Silo    view.SiloID    `pb:"1"`
	Cluster string         `pb:"2"`             // id
	Version string         `pb:"3"`             // of the module that the silo was built from
	View    uint64         `pb:"4"`             // the number of its newest membership version
	Slots   int            `pb:"5,get=countOf"` // the total number of slots
	Members []ReportMember `pb:"10"`

	// The membership log: its leader as far as the silo knows, whether the leader is the silo itself, the term, and the position
	// up to which the silo has applied the log.
	Leader  view.SiloID `pb:"6"`
	Leads   bool        `pb:"7"`
	Term    uint64      `pb:"8"`
	Applied uint64      `pb:"9"`
	// Ledger is the leader of the ledger, as far as the silo knows. The ledger is a separate Raft group of the same stores, and
	// may have a different leader. LeadsLedger reports whether the leader is the silo itself, and LedgerTerm is the term.
	Ledger      view.SiloID `pb:"13"`
	LeadsLedger bool        `pb:"14"`
	LedgerTerm  uint64      `pb:"15"`
	// The ids of the voters of each of these two logs, which ReportMember.Log does not tell apart. Older builds send none.
	LogVoters    []string `pb:"34"`
	LedgerVoters []string `pb:"35"`

	Incarnation uint64 `pb:"36"` // of the process that answers; older builds send none

	Relocations []ReportRelocation `pb:"37"` // kinds moved by automatic placement, in its newest membership; older builds send none

	Kinds []KindCount `pb:"11"` // only if they were requested

	// Suspects are the members from which the leader of the log hears too little. Only that leader reports any.
	Suspects []ReportSuspect `pb:"12"`

	ReportFigures `pb:"inline"`
	ReportLedgers `pb:"30,if=v.Ledgers.Count!=0"`

	// Flow answers a request for grains or for the graph. Older builds send none.
	Flow *ReportFlow `pb:"20"`
	// Live answers ReportRequest.Live: see live.Figures. Older builds send none.
	Live []byte `pb:"21,if=v.Live!=nil,always"`
	// Schema answers ReportRequest.Schema: a ReportSchema in JSON. Older builds send none.
	Schema []byte `pb:"29,if=v.Schema!=nil,always"`
	// Troubles are the silo's health warnings, in JSON. It is nil if there are none, and older builds send none.
	Troubles []byte `pb:"31,if=v.Troubles!=nil,always"`
	// Region describes the links from other regions, in JSON. It is nil if there are none.
	Region []byte `pb:"33,if=v.Region!=nil,always"`
}

// ReportMember is a member of the silo's newest view, or a store of the log that is in no view. The latter has no State.
type ReportMember struct {
	ID          view.SiloID `pb:"1"`
	Addr        string      `pb:"2"`
	Incarnation uint64      `pb:"3"`
	State       string      `pb:"4"`
	Slots       int         `pb:"5,get=countOf"` // the number of slots that it holds
	Moving      int         `pb:"6,get=countOf"` // how many of Slots are moving to other silos
	Since       uint64      `pb:"7"`
	Labels      []view.Pair `pb:"9"`
	Log         LogStanding `pb:"8,max=Voter"`
	Zone        string      `pb:"10"`
	HandedOver  bool        `pb:"11"` // it is dead, and has given its variables to other silos
	Stranded    bool        `pb:"12"` // its store has recorded that it last failed to give its variables to other silos
	Ineligible  bool        `pb:"13"` // it may not vote, because it has no disk and other silos have one
}

// ReportRelocation is a view.Relocation: the last move of a kind of grains whose placement follows its transactions. The silo
// formats the reason as text, because the caller's build may not know it.
type ReportRelocation struct {
	Kind       string `pb:"1"`
	WithLedger bool   `pb:"2"`
	Because    string `pb:"3"`
	Since      uint64 `pb:"4"`
}

// LogStanding is the role of a silo's store in the log, as far as the reporting silo has applied the log.
type LogStanding uint8

// The roles.
const (
	NotInLog LogStanding = iota
	NonVoter
	Voter
)

// ReportSuspect is the log leader's assessment of a member from which it hears too little.
type ReportSuspect struct {
	ID        view.SiloID   `pb:"1"`
	Votes     int           `pb:"2,get=countOf"` // the number of other silos that cannot reach it
	Silent    time.Duration `pb:"3,positive"`    // since it last renewed its lease
	Condemned bool          `pb:"4"`             // it is no longer granted a lease
}

// KindCount is how many grains, variables or operators of a kind are active.
type KindCount struct {
	Kind  string `pb:"1"`
	Count int    `pb:"2,get=countOf"`
}

func countOf(f wire.Field) (int, error) {
	v, err := f.Uint()
	if err == nil && v > 1<<31-1 {
		return 0, f.Errorf("%d is not a valid count", v)
	}
	return int(v), err
}
