package link

import "github.com/martinelli-go/martinelli/cluster/view"

// ReportLedgers is a silo's report about the ledgers of a cluster with several. It is zero in a cluster with one ledger.
type ReportLedgers struct {
	Ledgers view.Ledgers `pb:"1=Count,max=view.MaxLedgers 2=Replicas,get=countOf"`
	// Replicas are the ledger replicas on the silo.
	Replicas []ReportLedger `pb:"3"`
}

// ReportLedger is a ledger as one of its replicas sees it.
type ReportLedger struct {
	Number   int             `pb:"1,get=countOf"`
	Leads    bool            `pb:"2"`
	Term     uint64          `pb:"3"`
	Applied  uint64          `pb:"4"`
	Prepares int             `pb:"5,get=countOf"` // the number of prepared transactions (two-phase commit) that wait for their outcomes
	Replicas []ReportReplica `pb:"6"`
}

// ReportReplica is a member of a ledger's Raft group.
type ReportReplica struct {
	ID    view.SiloID `pb:"1"`
	Voter bool        `pb:"2"`
	// Current reports whether the member answers the leader and is up to date. Only the leader knows that.
	Current bool `pb:"3"`
}
