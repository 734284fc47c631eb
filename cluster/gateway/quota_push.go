package gateway

import (
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file applies the quotas Devices, Stored and Written to a push, before the authorization hooks are asked. The ledger keeps a
// record for each device and a receipt for each sequence. A sequence is the numbered changes that one incarnation of a device (one
// opening of its database) has made to one variable, and its receipt counts those that the ledger has processed. So only a change
// that needs a new record or receipt counts against Devices and Stored. The usage comes from the silo's replica of the ledger. A
// change beyond a quota is never refused: it waits on the device.

// filterPush returns the changes that fit the quotas, and the answers for those that have to wait. The changes of one variable
// all fit, or all wait. It reuses the array of push.Changes.
//
// A first pass (admit) adds the receipts and devices that the changes would create to a copy of the principal's usage, and checks
// Devices and Stored. A second pass checks Written, variable by variable. Nothing is spent here: see chargeWritten.
func (s *sessionQuota) filterPush(push commit.HandIn) (fit []commit.Change, postponedAnswers []commit.Answered) {
	changes := push.Changes
	if s == nil {
		return changes, nil
	}

	ledger, owner := s.quotas.config.Ledger, commit.OwnerOf(s.principal)

	// totalBytes is the usage of all principals. It decides whether this principal may exceed its guaranteed share (see Quota).
	usage, totalBytes := ledger.Usage(owner)
	devices, sequences := map[uint64]bool{}, map[commit.Sequence]bool{} // the new devices and sequences that usage already counts

	// A principal at its limit must be able to make the push that frees space. When a change of the device's newest incarnation
	// gets a receipt, the ledger forgets receipts of older incarnations. frees returns the newest incarnation, and the size of
	// those receipts.
	push.Owner, push.Now = owner, time.Now().UnixNano()
	frees := sync.OnceValues(func() (commit.Opening, int64) { return ledger.Frees(push) })
	before := usage.Bytes
	worstCase := usage.Bytes
	oneDevice := true
	for _, c := range changes {
		worstCase = worstCase + commit.ReceiptSize(c.Variable)
		oneDevice = oneDevice && c.Opening.Device == push.Device
	}

	// Receipts are on disk. The receipts of a known device need not be read if a new receipt for each change would fit.
	allFit := oneDevice && ledger.HasDevice(owner, push.Device) && s.account.HasRoom(worstCase, totalBytes)
	admit := func(c *commit.Change) *wire.OverQuota {
		if allFit || sequences[c.Sequence()] || ledger.Counted(owner, c.Sequence()) {
			return nil
		}

		next := commit.Usage{Devices: usage.Devices, Bytes: usage.Bytes + commit.ReceiptSize(c.Variable)}
		if !devices[c.Opening.Device] && !ledger.HasDevice(owner, c.Opening.Device) {
			next.Devices, next.Bytes = next.Devices+1, next.Bytes+commit.DeviceSize
			if overQuota := s.account.Fits(quota.Devices, next.Devices, next.Bytes, totalBytes); overQuota != nil {
				return overQuota
			}
		}

		// A change that frees space is checked against the usage that remains afterwards. It always passes if that is no more
		// than before the push.
		var overQuota *wire.OverQuota
		if newest, freed := frees(); c.Opening != newest || freed == 0 {
			overQuota = s.account.Fits(quota.Stored, next.Bytes, next.Bytes, totalBytes)
		} else if remaining := next.Bytes - freed; remaining > before {
			overQuota = s.account.Fits(quota.Stored, remaining, remaining, totalBytes)
		}

		if overQuota == nil {
			usage, devices[c.Opening.Device], sequences[c.Sequence()] = next, true, true
		}

		return overQuota
	}

	waitReasons := map[wire.ID]error{}
	bytes := map[wire.ID]int64{}
	for i, c := range changes {
		bytes[c.Variable] += int64(c.Size())
		if waitReasons[c.Variable] == nil {
			waitReasons[c.Variable] = s.refusal(admit(&changes[i]))
		}
	}

	now := time.Now()
	total := int64(0)
	s.account.Work(int64(len(changes)*changeWork), now) // The next push waits for this work.

	fit = slices.DeleteFunc(changes, func(c commit.Change) bool {
		// The first change of a variable asks for the bytes of all its changes. Zero then marks the variable as checked.
		if n := bytes[c.Variable]; n > 0 && waitReasons[c.Variable] == nil {
			bytes[c.Variable], waitReasons[c.Variable] = 0, s.refusal(s.account.Affords(quota.Written, total+n, now))
			if waitReasons[c.Variable] == nil {
				total += n
			}
		}

		cause := waitReasons[c.Variable]
		if cause != nil {
			postponedAnswers = append(postponedAnswers, commit.Answered{Sequence: c.Sequence(), Stop: commit.CauseLater, Reason: cause.Error()})
		}

		return cause != nil
	})

	return fit, postponedAnswers
}

// chargeValidation charges the work that replicas have spent on checking a push (crdt.Admission.Work). The next push waits for
// it.
func (s *sessionQuota) chargeValidation(work int) {
	const bytesPerUnit = 32 // one unit of that work costs as much as transferring this many bytes
	if s != nil && work > 0 {
		s.account.Work(int64(work)*bytesPerUnit, time.Now())
	}
}

// chargeWritten counts changes that have gone to the ledger against Quota.Written. Changes that wait cost nothing: otherwise each
// new attempt could use up the quota that another change waits for.
func (s *sessionQuota) chargeWritten(changes []commit.Change) {
	if s == nil {
		return
	}

	var bytes int64
	for i := range changes {
		bytes += int64(changes[i].Size())
	}

	s.account.Spent(quota.Written, bytes, time.Now())
}
