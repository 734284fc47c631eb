package quota

import (
	"cmp"
	"container/list"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file implements the accounts, and the limits at which a principal is refused. There are three kinds of resources: those
// that are acquired and released (Take, Give), those that the ledger counts (Fits), and those that are spent and refill over time
// (Spend). Book.mu guards all accounts. An account that holds nothing is kept while it has debts, so that opening a new session
// does not clear them.
//
// An explicitly configured limit is strict. A principal without one has a guaranteed share, and beyond that borrows from spare
// capacity that all principals have in common. A debt is an amount that was spent and has not refilled yet.

// Resource is something that principals use:
//   - Calls and Blocks are the calls and transactions that are waiting or running, and Bytes is their size.
//   - Readers are watches, observers, subscriptions to ranges of keys, and followed views.
//   - Memory is the bytes of messages.
//   - Held is the variables that devices hold.
//   - Devices is the devices that the ledger remembers, and Stored is the bytes that it keeps for them and for idempotency keys.
//   - Rate counts requests, and Entries counts the requests that append to the ledger for ids and outcomes.
//   - Written is the bytes of changes and events.
type Resource uint8

// The resources.
const (
	// These are acquired and released.
	Sessions Resource = iota
	Calls
	Blocks
	Readers
	Bytes
	Memory
	Held
	// The ledger counts these; see Account.Fits.
	Devices
	Stored
	// These are spent, and refill over a period.
	Rate
	Entries
	Written

	// Resources is the number of resources.
	Resources
)

// resourceInfo holds the name of each resource's setting, and a duration. For a resource that is spent, wait is its refill
// period. For the others, it is how long a refused caller should wait before retrying.
var resourceInfo = [Resources]struct {
	name string
	wait time.Duration
}{
	Sessions: {"Sessions", 2 * time.Second},
	Calls:    {"Calls", 100 * time.Millisecond},
	Blocks:   {"Calls", 100 * time.Millisecond},
	Bytes:    {"Bytes", 100 * time.Millisecond},
	Memory:   {"Memory", 250 * time.Millisecond},
	Readers:  {"Readers", time.Second},
	Held:     {"Held", time.Second},
	Devices:  {"Devices", time.Hour},
	Stored:   {"Stored", time.Hour},
	Rate:     {"Rate", time.Second},
	Entries:  {"Entries", time.Minute},
	Written:  {"Written", 24 * time.Hour},
}

// String returns the name of the resource's setting.
func (r Resource) String() string { return resourceInfo[r].name }

// Amounts has a number for each resource.
type Amounts [Resources]int64

// maxIdleAccounts limits the accounts that hold nothing, and are kept only because of their debts.
const maxIdleAccounts = 1 << 14

// Book holds the accounts of one silo. Set its fields before the first use. Its methods, and those of its accounts, may be called
// from any goroutine.
type Book struct {
	// Shares is what a principal without a limit may always take. Zero means any amount.
	Shares Amounts
	// Spare returns how much all principals together may borrow. For a resource that is spent, they may borrow any amount while
	// the result is positive. It is called under Book.mu.
	Spare func(Resource) int64
	// Under contention, a principal may still cause at least Pace Units of work per second (a Unit is the work of one request), and
	// run Places requests at a time. If Pace is zero, no principal is throttled.
	Pace, Places int64
	// Busy reports whether the CPUs have been overloaded since it was last called. It is called under the lock, and may be nil.
	Busy func() bool

	mu             sync.Mutex
	accounts       map[key]*Account
	idle           list.List      // the accounts that hold nothing, longest idle first
	borrowed       [Devices]int64 // the total that all accounts have borrowed, for each resource that is acquired and released (those before Devices)
	refused        [Resources]uint64
	requests       uint64    // the number of requests of all principals so far
	contendedUntil time.Time // the initial value for a new account
	load           load
}

// key is a hash of a principal, whose name may be long.
type key [16]byte

// Account tracks the resources that one principal uses.
type Account struct {
	book           *Book
	key            key
	limits         Amounts
	used, borrowed [Devices]int64
	spent          [Resources - Rate]Bucket
	idle           *list.Element
	reportedAt     time.Time
	tokens         chan struct{}
	throttleState
}

// Open acquires a session for a principal, and sets the principal's limits: zero for its share, negative for unlimited. Release
// the session with Give when it ends. The account is returned even if the session is refused.
func (b *Book) Open(principal string, limits Amounts, now time.Time) (*Account, *wire.OverQuota) {
	sum := sha256.Sum256([]byte(principal))
	k := key(sum[:len(key{})])
	b.mu.Lock()
	defer b.mu.Unlock()

	a := b.accounts[k]
	if a == nil {
		if b.accounts == nil {
			b.accounts = map[key]*Account{}
		}
		a = &Account{book: b, key: k, throttleState: throttleState{seenRequests: b.requests, checkedAt: now, contendedUntil: b.contendedUntil}}
		b.accounts[k] = a
	}

	a.limits = limits
	overQuota := a.acquire(Sessions, 1)

	// Drop the accounts that have been idle longest, until one still has debts. If there are too many, drop accounts with debts
	// too.
	for b.idle.Len() > 0 {
		oldest := b.idle.Front().Value.(*Account)
		if b.idle.Len() < maxIdleAccounts && oldest.hasDebt(now) {
			break
		}

		b.idle.Remove(oldest.idle)
		oldest.idle = nil
		delete(b.accounts, oldest.key)
	}

	return a, overQuota
}

// Len returns the number of accounts.
func (b *Book) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.accounts)
}

// Refused returns the number of refusals, by the name of the setting.
func (b *Book) Refused() map[string]uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()

	all := map[string]uint64{}
	for r, n := range b.refused {
		all[Resource(r).String()] += n
	}

	return all
}

// hasDebt reports whether a new account would have more to spend than this one.
func (a *Account) hasDebt(now time.Time) bool {
	for _, b := range a.spent {
		if b.debt(now) > 0 {
			return true
		}
	}

	return a.hasWorkDebt(now)
}

// Take acquires n of a resource, until Give releases it. A principal that holds none of the resource gets any amount.
func (a *Account) Take(r Resource, n int64) *wire.OverQuota {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.acquire(r, n)
}

func (a *Account) acquire(r Resource, n int64) *wire.OverQuota {
	b := a.book
	want := a.used[r] + n

	// extra is what the principal would have to borrow in addition. The request is refused if it exceeds a strict limit, or the
	// spare capacity.
	switch extra := a.borrowedPart(r, want) - a.borrowed[r]; {
	case a.used[r] == 0: // see Take
	case a.limits[r] > 0 && want > a.limits[r], extra > 0 && b.borrowed[r]+extra > b.Spare(r):
		return a.refuse(r, resourceInfo[r].wait)
	}

	a.setUsed(r, want)
	return nil
}

// Give releases what Take has acquired.
func (a *Account) Give(r Resource, n int64) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	a.setUsed(r, a.used[r]-n)
}

// borrowedPart returns how much of n exceeds the principal's share, and so is borrowed.
func (a *Account) borrowedPart(r Resource, n int64) int64 {
	if share := a.book.Shares[r]; a.limits[r] == 0 && share > 0 {
		return max(n-share, 0)
	}
	return 0
}

func (a *Account) setUsed(r Resource, n int64) {
	b, borrowed := a.book, a.borrowedPart(r, n)
	b.borrowed[r] += borrowed - a.borrowed[r]
	a.used[r], a.borrowed[r] = n, borrowed

	switch idle := a.used == [Devices]int64{}; {
	case idle && a.idle == nil && b.accounts[a.key] == a: // a request may outlive its account
		a.idle = b.idle.PushBack(a)
	case !idle && a.idle != nil:
		b.idle.Remove(a.idle)
		a.idle = nil
	}
}

// Fits returns a refusal unless the principal may have n of a resource that the ledger counts. bytes is what the ledger stores
// for this principal, and totalBytes is what it stores for all principals. The principal may borrow beyond its share while
// totalBytes is less than the spare capacity of Stored, and bytes is less than a quarter of that capacity, because stored data
// stays for a long time.
func (a *Account) Fits(r Resource, n, bytes, totalBytes int64) *wire.OverQuota {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if a.exceeds(r, n, bytes, totalBytes) {
		return a.refuse(r, resourceInfo[r].wait)
	}

	return nil
}

// HasRoom reports whether Fits would allow bytes of Stored. It counts no refusal.
func (a *Account) HasRoom(bytes, totalBytes int64) bool {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return !a.exceeds(Stored, bytes, bytes, totalBytes)
}

func (a *Account) exceeds(r Resource, n, bytes, totalBytes int64) bool {
	return a.limits[r] > 0 && n > a.limits[r] || a.borrowedPart(r, n) > 0 && max(4*bytes, totalBytes) >= a.book.Spare(Stored)
}

// Spend spends n of a resource, or returns a refusal. A principal that has spent nothing recently may spend any amount.
func (a *Account) Spend(r Resource, n int64, now time.Time) *wire.OverQuota {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.spend(r, n, now)
}

func (a *Account) spend(r Resource, n int64, now time.Time) *wire.OverQuota {
	overQuota := a.checkSpend(r, n, now)
	if overQuota == nil {
		a.addDebt(r, n, now)
	}
	return overQuota
}

// Affords is like Spend, but only checks. Call Spent afterwards to record the amount.
func (a *Account) Affords(r Resource, n int64, now time.Time) *wire.OverQuota {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.checkSpend(r, n, now)
}

func (a *Account) checkSpend(r Resource, n int64, now time.Time) *wire.OverQuota {
	cost := a.cost(r, n)
	trial := a.spent[r-Rate]
	if cost == 0 {
		return nil
	}

	wait := trial.Take(cost, resourceInfo[r].wait, now)
	// Without a strict limit, a principal that has spent its share borrows while there is spare capacity.
	if wait == 0 || a.limits[r] == 0 && a.book.Spare(r) > 0 {
		return nil
	}

	return a.refuse(r, wait)
}

// Spent records an amount as spent, whether or not the principal can afford it.
func (a *Account) Spent(r Resource, n int64, now time.Time) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	a.addDebt(r, n, now)
}

func (a *Account) addDebt(r Resource, n int64, now time.Time) {
	cost, maxDebt := a.cost(r, n), maxCost
	if a.limits[r] == 0 { // borrowed amounts do not count as debt
		maxDebt = resourceInfo[r].wait
	}
	if b := &a.spent[r-Rate]; cost > 0 {
		b.fullAt = now.Add(min(b.debt(now)+cost, maxDebt))
	}
}

// cost returns the time that it takes to refill n of a resource.
func (a *Account) cost(r Resource, n int64) time.Duration {
	limit := cmp.Or(a.limits[r], a.book.Shares[r])
	if limit <= 0 {
		return 0
	}
	return refillTime(n, limit, resourceInfo[r].wait)
}

// Refuse counts a refusal that the caller has decided on. A zero wait stands for the resource's default.
func (a *Account) Refuse(r Resource, wait time.Duration) *wire.OverQuota {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if wait == 0 {
		wait = resourceInfo[r].wait
	}

	return a.refuse(r, wait)
}

func (a *Account) refuse(r Resource, wait time.Duration) *wire.OverQuota {
	a.book.refused[r]++
	return &wire.OverQuota{Quota: r.String(), Wait: (wait + time.Millisecond - 1).Truncate(time.Millisecond)}
}

// Limited reports whether a resource has an explicit setting: either a limit, or unlimited.
func (a *Account) Limited(r Resource) bool {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.limits[r] != 0
}

// Limit returns the principal's own limit of a resource, or zero.
func (a *Account) Limit(r Resource) int64 {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return max(a.limits[r], 0)
}

// Tokens returns a semaphore: a channel of capacity n, which all sessions of the principal share. n must be the same in each call.
func (a *Account) Tokens(n int) chan struct{} {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if a.tokens == nil {
		a.tokens = make(chan struct{}, n)
	}

	return a.tokens
}

// Report reports whether a refusal should be logged. It returns true at most once a minute.
func (a *Account) Report(now time.Time) bool {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if now.Sub(a.reportedAt) < time.Minute {
		return false
	}

	a.reportedAt = now
	return true
}
