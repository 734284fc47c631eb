package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
)

// What an administrator sees of linked regions, and the commands for them. addRegion is a part of an inspection (inspect.go). The
// commands go to any silo through Data.ask (data.go).

// RegionReport describes a cluster that is linked with others: see silo.Region.
type RegionReport struct {
	Name string `json:"name"`
	// LogBytes is the size of the writes to global variables that are kept for other regions, and LogLimit their bound.
	LogBytes uint64       `json:"log_bytes"`
	LogLimit uint64       `json:"log_limit"`
	Links    []LinkReport `json:"links"` // sorted by region
}

// LinkReport describes the link over which this region fetches the writes of another. The other direction is in that region's report.
type LinkReport struct {
	Region string `json:"region"`
	// State is works, connecting, catching up, silent, paused or removed. It is unknown while no leader of the ledger answers.
	State string `json:"state"`
	// Problem says what is wrong, and what to do. It is empty if the link works, or the region is removed.
	Problem string `json:"problem,omitempty"`
	// Lag is how many seconds ago this region was known to have all writes of the other. It is 0 while this region keeps up. It
	// restarts when the ledger gets another leader.
	Lag float64 `json:"lag_s"`
	// Behind counts the transactions and writes that the other region has and this one lacks, and Ahead the reverse. Both are
	// based on the other region's last message.
	Behind uint64 `json:"behind"`
	Ahead  uint64 `json:"ahead"`
	// ErasureDue reports whether the other region has yet to confirm an erasure: see [Data.Erase]. It never covers the region in
	// which the erasure was requested. Whether that region has erased is in the result of Data.Erase.
	ErasureDue bool `json:"erasure_due,omitempty"`
	// ErasureUnknown reports that no leader of the ledger could tell whether an erasure is due, as during a restart. ErasureDue
	// is then true too, so that nobody mistakes an erasure for complete.
	ErasureUnknown bool `json:"erasure_unknown,omitempty"`
}

// hasProblem reports whether the link from a region has a problem. r may be nil.
func (r *RegionReport) hasProblem(region string) bool {
	return r != nil && slices.ContainsFunc(r.Links, func(l LinkReport) bool { return l.Region == region && l.Problem != "" })
}

// addRegion takes the links from the leader of the ledger, or else from any silo. It skips the silos that did not answer, for which
// Silent has the reason.
func (in *inspection) addRegion(out *Report) {
	var encoded []byte
	for _, s := range out.Silos {
		if r := in.reports[s.Addr]; s.Silent == "" && r != nil && r.Region != nil && (encoded == nil || s.Addr == out.LedgerLeader) {
			encoded = r.Region
		}
	}

	if encoded == nil {
		return
	}

	out.Region = new(RegionReport)
	if err := json.Unmarshal(encoded, out.Region); err != nil {
		out.Problems = append(out.Problems, fmt.Sprintf("the links from other regions cannot be read: %v. Use the siloctl of the silos' release", err))
	}

	for _, l := range out.Region.Links {
		if l.Problem != "" {
			out.Warnings = append(out.Warnings, l.Problem) // not one of the Problems: the link may need an upgrade to finish first
		}
	}
}

// RemoveRegion ends the links between this region and another, in both directions. This region keeps no log for it, and no
// erasure waits for it. Its writes that no other region has fetched stay there. Run the command in each region that remains.
//
//go:noinline
func (o *Operator) RemoveRegion(ctx context.Context, name string) error {
	return o.sendRegionCommand(ctx, records.RemoveRegion, name)
}

// RelinkRegion undoes [Operator.RemoveRegion]. The name then belongs to the first cluster that answers at its address, which may
// be a new one. Both regions catch up.
//
//go:noinline
func (o *Operator) RelinkRegion(ctx context.Context, name string) error {
	return o.sendRegionCommand(ctx, records.RelinkRegion, name)
}

// DropGlobal deletes a global variable, or all of a global family, in all regions and permanently. Its name cannot be used again.
// Run the command in one region that has had it. It is refused while a silo of that region has a build that declares it. In other
// regions, such builds get variable.ErrDeleted.
//
//go:noinline
func (o *Operator) DropGlobal(ctx context.Context, name string) error {
	return o.sendRegionCommand(ctx, records.DropGlobal, name)
}

func (o *Operator) sendRegionCommand(ctx context.Context, op records.RegionOp, name string) error {
	reply, err := (&Data{operator: o}).ask(ctx, string(op), name, "", records.Request{Region: &records.RegionOrder{Op: op, Name: name}})
	if err == nil && !reply.Ordered { // Ordered confirms that the command was carried out
		err = fmt.Errorf("cluster: %s %s: a silo has a release without regions: finish the upgrade", op, name)
	}
	return err
}
