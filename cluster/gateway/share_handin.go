package gateway

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// handIn returns the changes that fit, and the answers of those that have to wait. All changes of a variable do the same.
func (s *share) handIn(changes []commit.Change) (fit []commit.Change, later []commit.Answered) {
	if s == nil {
		return changes, nil
	}
	ledger, owner := s.quotas.config.Ledger, commit.OwnerOf(s.principal)
	usage, all := ledger.Usage(owner)
	devices, sequences := map[uint64]bool{}, map[commit.Sequence]bool{} // that are in usage now
	admit := func(c *commit.Change) *wire.OverQuota {
		if sequences[c.Sequence()] || ledger.Counted(owner, c.Sequence()) {
			return nil
		}
		next := commit.Usage{Devices: usage.Devices, Bytes: usage.Bytes + commit.ReceiptSize(c.Variable)}
		if !devices[c.Opening.Device] && !ledger.HasDevice(owner, c.Opening.Device) {
			next.Devices, next.Bytes = next.Devices+1, next.Bytes+commit.DeviceSize
			if over := s.account.Fits(quota.Devices, next.Devices, next.Bytes, all); over != nil {
				return over
			}
		}
		over := s.account.Fits(quota.Stored, next.Bytes, next.Bytes, all)
		if over == nil {
			usage, devices[c.Opening.Device], sequences[c.Sequence()] = next, true, true
		}
		return over
	}
	waits, bytes := map[wire.ID]error{}, map[wire.ID]int64{}
	for i, c := range changes {
		if bytes[c.Variable] += int64(c.Size()); waits[c.Variable] == nil {
			waits[c.Variable] = s.refusal(admit(&changes[i]))
		}
	}
	now, total := time.Now(), int64(0)
	s.account.Work(int64(len(changes)*changeWork), now) // The next hand-in waits for it.
	fit = slices.DeleteFunc(changes, func(c commit.Change) bool {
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

// wrote counts changes that have gone to the ledger. Those that wait cost nothing: they could use up what another waits for.
func (s *share) wrote(changes []commit.Change) {
	if s == nil {
		return
	}
	var bytes int64
	for i := range changes {
		bytes += int64(changes[i].Size())
	}
	s.account.Spent(quota.Written, bytes, time.Now())
}
