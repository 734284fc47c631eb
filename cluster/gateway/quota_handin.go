package gateway

import (
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file applies the quotas Devices, Stored and Written to a hand-in, before the hooks are asked. The ledger keeps a
// record for each device and a receipt for each sequence, so only a change that needs a new one counts against the first
// two. The usage comes from the silo's replica of the ledger. A change beyond a quota is never refused: it waits on the
// device.

// handIn returns the changes that fit the quotas, and the answers for those that have to wait. The changes of one variable
// all fit, or all wait. It reuses the array of h.Changes.
//
// A first pass (admit) adds the receipts and devices that the changes would make to a copy of the principal's usage, and
// checks Devices and Stored. A second pass checks Written, variable by variable. Nothing is spent here: see wrote.
func (s *sessionQuota) handIn(h commit.HandIn) (fit []commit.Change, later []commit.Answered) {
	changes := h.Changes
	if s == nil {
		return changes, nil
	}

	ledger, owner := s.quotas.config.Ledger, commit.OwnerOf(s.principal)

	// All is the bytes of all principals. It decides whether this one may borrow beyond its share.
	usage, all := ledger.Usage(owner)
	devices, sequences := map[uint64]bool{}, map[commit.Sequence]bool{} // the new ones that usage counts already

	// A principal at its limit must be able to make the hand-in that frees room. When a change of the device's newest opening
	// gets a receipt, the ledger forgets receipts of older openings. frees returns that opening, and their bytes.
	h.Owner, h.Now = owner, time.Now().UnixNano()
	frees := sync.OnceValues(func() (commit.Opening, int64) { return ledger.Frees(h) })
	before := usage.Bytes
	most := usage.Bytes
	oneDevice := true
	for _, c := range changes {
		most = most + commit.ReceiptSize(c.Variable)
		oneDevice = oneDevice && c.Opening.Device == h.Device
	}

	// Receipts are on disk. Those of a known device need not be read if a new one for each change would fit.
	allFit := oneDevice && ledger.HasDevice(owner, h.Device) && s.account.HasRoom(most, all)
	admit := func(c *commit.Change) *wire.OverQuota {
		if allFit || sequences[c.Sequence()] || ledger.Counted(owner, c.Sequence()) {
			return nil
		}

		next := commit.Usage{Devices: usage.Devices, Bytes: usage.Bytes + commit.ReceiptSize(c.Variable)}
		if !devices[c.Opening.Device] && !ledger.HasDevice(owner, c.Opening.Device) {
			next.Devices, next.Bytes = next.Devices+1, next.Bytes+commit.DeviceSize
			if over := s.account.Fits(quota.Devices, next.Devices, next.Bytes, all); over != nil {
				return over
			}
		}

		// A change that frees room is judged by what is left afterwards. It always passes if that is no more than before the
		// hand-in.
		var over *wire.OverQuota
		if newest, freed := frees(); c.Opening != newest || freed == 0 {
			over = s.account.Fits(quota.Stored, next.Bytes, next.Bytes, all)
		} else if left := next.Bytes - freed; left > before {
			over = s.account.Fits(quota.Stored, left, left, all)
		}

		if over == nil {
			usage, devices[c.Opening.Device], sequences[c.Sequence()] = next, true, true
		}

		return over
	}

	waits := map[wire.ID]error{}
	bytes := map[wire.ID]int64{}
	for i, c := range changes {
		bytes[c.Variable] += int64(c.Size())
		if waits[c.Variable] == nil {
			waits[c.Variable] = s.refusal(admit(&changes[i]))
		}
	}

	now := time.Now()
	total := int64(0)
	s.account.Work(int64(len(changes)*changeWork), now) // The next hand-in waits for it.

	fit = slices.DeleteFunc(changes, func(c commit.Change) bool {
		// The first change of a variable asks for the bytes of all. Zero then marks the variable as checked.
		if n := bytes[c.Variable]; n > 0 && waits[c.Variable] == nil {
			bytes[c.Variable], waits[c.Variable] = 0, s.refusal(s.account.Affords(quota.Written, total+n, now))
			if waits[c.Variable] == nil {
				total += n
			}
		}

		why := waits[c.Variable]
		if why != nil {
			later = append(later, commit.Answered{Sequence: c.Sequence(), Stop: commit.CauseLater, Reason: why.Error()})
		}

		return why != nil
	})

	return fit, later
}

// compared charges the work that replicas have spent on checking a hand-in (crdt.Admission.Work). The next hand-in waits for
// it.
func (s *sessionQuota) compared(work int) {
	const bytes = 32 // one unit of that work costs as much as moving so many bytes
	if s != nil && work > 0 {
		s.account.Work(int64(work)*bytes, time.Now())
	}
}

// wrote counts changes that have gone to the ledger against Quota.Written. Changes that wait cost nothing: each new try
// could use up the quota that another change waits for.
func (s *sessionQuota) wrote(changes []commit.Change) {
	if s == nil {
		return
	}

	var bytes int64
	for i := range changes {
		bytes += int64(changes[i].Size())
	}

	s.account.Spent(quota.Written, bytes, time.Now())
}
