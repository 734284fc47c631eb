package gateway

import (
	"cmp"
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the limits that applications set, and their defaults. Package quota does the counting, in one account for
// each principal. quota_session.go charges a session's work to that account, and quota_push.go the changes of a device.

// Quota limits the resources that the sessions of one principal use on one silo. The zero value works.
//
// A positive field is a strict limit, and a negative one turns the limit off. With zero, the principal has a share, an amount
// that it can always use, which the field's comment states. Beyond its share it borrows from a spare pool that all principals
// have in common, whose size is stated as "Spare". In the fields' comments, "it" is the principal. A request that exceeds a quota
// gets a *grains.OverQuota. Changes of a device wait on the device.
type Quota struct {
	// Sessions bounds its sessions. Share: 64. The principal borrows until the handler is full, and then loses sessions to other
	// principals.
	//
	// In a full handler, the principal with the most sessions loses its newest.
	Sessions int
	// Calls bounds its requests that wait or run, and separately its transactions. Bytes bounds their size. Share: a 16th of
	// Config.Calls, and of Config.CallBytes. Spare: half of those two settings, divided by the number of silos.
	//
	// By default the shares are 1,024 and 8 MiB, and the spare pools 8,192 and 64 MiB before that division.
	Calls, Bytes int
	// Memory bounds the bytes of its messages that arrive, are served, or wait to be read. The silo's copy of each variable that
	// it watches or queries through Silo.API counts once. Share: 64 MiB. Spare: 512 MiB.
	//
	// An answer that does not fit becomes grains.ErrUnknown, and a device connects again.
	Memory int
	// Rate bounds its requests and pushes per second. Default: no limit.
	//
	// While other principals make requests too, the principal is throttled to the extent that the silo's CPUs do not keep
	// up. It can still begin 100 requests per second per CPU, or Rate if that is more. Each 16 KiB that it transfers counts as a
	// request. A negative Rate turns throttling off too.
	//
	// Throttled requests wait, and are not refused; martinelli_quota_paced_seconds_total sums the waits. The principal also gets
	// twice as many requests as the other principals make on average. Only the sessions of other principals start throttling.
	Rate int
	// Readers bounds its observers, its watches of variables, and the views that it follows. Share: 1,024. Spare: 65,536.
	//
	// The key ranges that its devices hold count too. A new observer beyond the limit fails at once.
	Readers int
	// Held bounds the variables that its devices hold. Share: 65,536. Spare: 2,097,152.
	Held int
	// Entries bounds how often per minute it gets a client number, with which the ids of its calls and transactions begin, or
	// asks for the outcome of one of those calls or transactions. Each is an entry of the ledger. Share: 12,000. Spare: none.
	//
	// One session gets 10 numbers per second.
	Entries int
	// Devices bounds its devices that the ledger remembers, and Stored the bytes that the ledger keeps for them. Both are counted
	// across the whole cluster. Shares: 1,024 and 32 MiB. It borrows until the ledger keeps 256 MiB for it, or 1 GiB for all.
	//
	// Beyond Devices, the changes of a new device wait. The ledger forgets a device 400 days after its last change. Beyond Stored,
	// changes that need a new receipt (the ledger's record of a device's changes of one variable) wait, unless they let the ledger
	// forget as many bytes of older ones. Apart from the receipts, each idempotency key counts against Stored with 128 bytes and
	// its answer.
	Devices, Stored int
	// Written bounds the bytes of its changes of variables and of its events per day. Share: 256 MiB. It borrows until the silo's
	// disk is nearly full.
	//
	// Nearly full means that less than a tenth of the disk, and less than 8 GiB, is free. Each silo counts separately, and begins
	// from zero when it starts.
	Written int64
}

// withDefaults returns the limits of q, with those of defaults in place of zero fields.
func (q Quota) withDefaults(defaults Quota) quota.Amounts {
	or := func(a, b int) int64 { return int64(cmp.Or(a, b)) }
	return quota.Amounts{
		quota.Sessions: or(q.Sessions, defaults.Sessions), quota.Calls: or(q.Calls, defaults.Calls), quota.Blocks: or(q.Calls, defaults.Calls),
		quota.Bytes: or(q.Bytes, defaults.Bytes), quota.Memory: or(q.Memory, defaults.Memory), quota.Rate: or(q.Rate, defaults.Rate),
		quota.Readers: or(q.Readers, defaults.Readers), quota.Held: or(q.Held, defaults.Held), quota.Entries: or(q.Entries, defaults.Entries),
		quota.Devices: or(q.Devices, defaults.Devices), quota.Stored: or(q.Stored, defaults.Stored), quota.Written: cmp.Or(q.Written, defaults.Written),
	}
}

// QuotasConfig is what quotas require of a silo.
type QuotasConfig struct {
	// Each, Of, Calls and CallBytes are Quota, QuotaOf, Calls and CallBytes of the silo's Config. Of may be nil.
	Each             Quota
	Of               func(principal string) Quota
	Calls, CallBytes int
	// Silos returns how many silos are alive, and DiskFull whether the disk is nearly full. Neither may block.
	Silos    func() int
	DiskFull func() bool
	// Ledger is the silo's replica of ledger 0.
	Ledger *commit.Ledger
	Logger *slog.Logger
	// Simulated means that time may be simulated. The silo then never counts as busy.
	Simulated bool
}

// Quotas has the accounts of the principals of a [Host].
type Quotas struct {
	config    QuotasConfig
	accounts  quota.Book
	throttled atomic.Int64 // nanoseconds
}

// NewQuotas returns accounts with no usage.
func NewQuotas(c QuotasConfig) *Quotas {
	q := &Quotas{config: c}
	calls := int64(max(c.Calls/16, 16))
	q.accounts.Shares = quota.Amounts{
		quota.Calls: calls, quota.Blocks: calls, quota.Bytes: int64(max(c.CallBytes/16, 1)), quota.Memory: 64 << 20,
		quota.Readers: 1 << 10, quota.Held: 1 << 16, quota.Entries: 12_000,
		quota.Devices: 1 << 10, quota.Stored: 32 << 20, quota.Written: 256 << 20,
	}

	processors := int64(runtime.GOMAXPROCS(0))

	// While it is throttled, a principal still gets Book.Pace requests per second, and runs up to Book.Places requests at a time.
	q.accounts.Spare = q.spareCapacity
	q.accounts.Pace = 100 * processors
	q.accounts.Places = 4 * processors

	if !c.Simulated {
		q.accounts.Busy = new(cpuMonitor).busy
	}

	return q
}

// spareCapacity returns how much of a resource all principals together may borrow beyond their shares. For Written it only indicates
// whether they may borrow at all.
func (q *Quotas) spareCapacity(r quota.Resource) int64 {
	switch c := &q.config; r {
	case quota.Calls, quota.Blocks: // The calls that are borrowed at all silos may go to the grains of one silo.
		return int64(c.Calls / 2 / max(c.Silos(), 1))
	case quota.Bytes:
		return int64(c.CallBytes / 2 / max(c.Silos(), 1))
	case quota.Memory:
		return 512 << 20
	case quota.Readers:
		return 1 << 16
	case quota.Held:
		return 1 << 21
	case quota.Stored:
		return 1 << 30
	case quota.Written:
		if !c.DiskFull() {
			return 1
		}
	}

	return 0
}

// QuotaStats are the statistics of [Quotas].
type QuotaStats struct {
	// Principals is the number of principals that have an account.
	Principals int
	// Refused counts refusals by the field of Quota.
	Refused map[string]uint64
	// Paced is the total time that requests and sessions have waited because other principals competed with them.
	Paced time.Duration
}

// Stats returns the statistics. They are zero if q is nil.
func (q *Quotas) Stats() QuotaStats {
	if q == nil {
		q = new(Quotas)
	}
	return QuotaStats{q.accounts.Len(), q.accounts.Refused(), time.Duration(q.throttled.Load())}
}
