package quota

import (
	"cmp"
	"container/list"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the accounts, and the limits that refuse a principal. There are three sorts of resources: those that are
// taken and given back (Take, Give), those that the ledger counts (Fits), and those that are spent and refill with time
// (Spend). Book.mu guards all accounts. An account that holds nothing is kept while it has debts, so that a new session does
// not clear them.

// Resource is something that principals take. Calls and Blocks are requests that wait or run, and Bytes is their size.
// Readers are watches, observers, ranges and followed views. Memory is the bytes of messages, and Held the variables that
// devices hold. Devices are those that the ledger remembers, and Stored is the bytes that it keeps for them and for
// idempotency keys. Rate counts requests, Entries those that append to the ledger for ids and outcomes, and Written the
// bytes of changes and events.
type Resource uint8

// The resources.
const (
	// These are taken and given back.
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
	// These are spent, and come back within a period.
	Rate
	Entries
	Written

	// Resources is how many there are.
	Resources
)

// rules has the name of each resource's setting. Wait is the period of one that is spent, and else when to ask again.
var rules = [Resources]struct {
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

// String is the name of the resource's setting.
func (r Resource) String() string { return rules[r].name }

// Amounts has a number for each resource.
type Amounts [Resources]int64

// maxIdle bounds the accounts that hold nothing, and are kept for what they have spent.
const maxIdle = 1 << 14

// Book has the accounts of one silo. Set its fields before the first use. Its methods, and those of its accounts, may be
// called from any goroutine.
type Book struct {
	// Shares is what a principal without a limit may always take. Zero: any amount.
	Shares Amounts
	// Spare returns how much all principals together may borrow. Of what is spent they may borrow any amount while it is
	// positive. It is called under the book's lock.
	Spare func(Resource) int64
	// While others compete, a principal may cause at least Pace Units of work a second, and run Places requests at a time.
	// Without a Pace nobody is paced.
	Pace, Places int64
	// Busy says whether the processors have not kept up since it was last called. It is called under the lock, and may be nil.
	Busy func() bool

	mu        sync.Mutex
	accounts  map[key]*Account
	idle      list.List      // of accounts, the longest first
	borrowed  [Devices]int64 // by all accounts, of each resource before Devices: those that are given back
	refused   [Resources]uint64
	requests  uint64    // of all principals so far
	contested time.Time // for a new account
	load      load
}

// key stands for a principal, whose name may be long.
type key [16]byte

// Account is what one principal has taken.
type Account struct {
	book           *Book
	key            key
	limits         Amounts
	used, borrowed [Devices]int64
	spent          [Resources - Rate]Bucket
	idle           *list.Element
	reported       time.Time
	tokens         chan struct{}
	pace
}

// Open takes a session for a principal, and sets its limits: zero for its share, negative for none. Give the session back when it
// ends. The account is returned with a refusal too.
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
		a = &Account{book: b, key: k, pace: pace{seen: b.requests, looked: now, contested: b.contested}}
		b.accounts[k] = a
	}

	a.limits = limits
	over := a.take(Sessions, 1)

	// Drop the accounts that have held nothing for longest, until one still has debts. With too many, drop those too.
	for b.idle.Len() > 0 {
		oldest := b.idle.Front().Value.(*Account)
		if b.idle.Len() < maxIdle && oldest.owes(now) {
			break
		}

		b.idle.Remove(oldest.idle)
		oldest.idle = nil
		delete(b.accounts, oldest.key)
	}

	return a, over
}

// Len returns how many accounts there are.
func (b *Book) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.accounts)
}

// Refused returns how many refusals there were, by the name of the setting.
func (b *Book) Refused() map[string]uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()

	all := map[string]uint64{}
	for r, n := range b.refused {
		all[Resource(r).String()] += n
	}

	return all
}

// owes says whether a new account would have more to spend.
func (a *Account) owes(now time.Time) bool {
	for _, b := range a.spent {
		if b.owed(now) > 0 {
			return true
		}
	}

	return a.owesWork(now)
}

// Take takes an amount until Give. A principal that holds nothing gets any amount.
func (a *Account) Take(r Resource, n int64) *wire.OverQuota {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.take(r, n)
}

func (a *Account) take(r Resource, n int64) *wire.OverQuota {
	b := a.book
	want := a.used[r] + n

	// more is what the principal would borrow in addition. A strict limit refuses, and so does a spare that is used up.
	switch more := a.beyond(r, want) - a.borrowed[r]; {
	case a.used[r] == 0: // see Take
	case a.limits[r] > 0 && want > a.limits[r], more > 0 && b.borrowed[r]+more > b.Spare(r):
		return a.refuse(r, rules[r].wait)
	}

	a.use(r, want)
	return nil
}

// Give gives back what Take has taken.
func (a *Account) Give(r Resource, n int64) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	a.use(r, a.used[r]-n)
}

// beyond returns how much of an amount is borrowed.
func (a *Account) beyond(r Resource, n int64) int64 {
	if share := a.book.Shares[r]; a.limits[r] == 0 && share > 0 {
		return max(n-share, 0)
	}
	return 0
}

func (a *Account) use(r Resource, n int64) {
	b, borrowed := a.book, a.beyond(r, n)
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

// Fits says whether a principal may have n of a resource that the ledger counts. bytes is what the ledger keeps for this
// principal, and bytesOfAll for all. The principal may borrow beyond its share while bytesOfAll is less than the spare of
// Stored, and bytes less than a quarter of that spare, because what is stored stays for long.
func (a *Account) Fits(r Resource, n, bytes, bytesOfAll int64) *wire.OverQuota {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if a.exceeds(r, n, bytes, bytesOfAll) {
		return a.refuse(r, rules[r].wait)
	}

	return nil
}

// HasRoom is Fits for Stored, but counts no refusal.
func (a *Account) HasRoom(bytes, bytesOfAll int64) bool {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return !a.exceeds(Stored, bytes, bytes, bytesOfAll)
}

func (a *Account) exceeds(r Resource, n, bytes, bytesOfAll int64) bool {
	return a.limits[r] > 0 && n > a.limits[r] || a.beyond(r, n) > 0 && max(4*bytes, bytesOfAll) >= a.book.Spare(Stored)
}

// Spend spends an amount. A principal that has spent nothing lately may spend any amount.
func (a *Account) Spend(r Resource, n int64, now time.Time) *wire.OverQuota {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.spend(r, n, now)
}

func (a *Account) spend(r Resource, n int64, now time.Time) *wire.OverQuota {
	over := a.affords(r, n, now)
	if over == nil {
		a.owe(r, n, now)
	}
	return over
}

// Affords is Spend, but spends nothing. Spent follows.
func (a *Account) Affords(r Resource, n int64, now time.Time) *wire.OverQuota {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	return a.affords(r, n, now)
}

func (a *Account) affords(r Resource, n int64, now time.Time) *wire.OverQuota {
	cost := a.cost(r, n)
	trial := a.spent[r-Rate]
	if cost == 0 {
		return nil
	}

	wait := trial.Take(cost, rules[r].wait, now)
	// Without a strict limit, a principal that has spent its share borrows while there is a spare.
	if wait == 0 || a.limits[r] == 0 && a.book.Spare(r) > 0 {
		return nil
	}

	return a.refuse(r, wait)
}

// Spent counts an amount, whether the principal affords it or not.
func (a *Account) Spent(r Resource, n int64, now time.Time) {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()
	a.owe(r, n, now)
}

func (a *Account) owe(r Resource, n int64, now time.Time) {
	cost, most := a.cost(r, n), maxCost
	if a.limits[r] == 0 { // what is borrowed is no debt
		most = rules[r].wait
	}
	if b := &a.spent[r-Rate]; cost > 0 {
		b.full = now.Add(min(b.owed(now)+cost, most))
	}
}

// cost returns in what time an amount comes back.
func (a *Account) cost(r Resource, n int64) time.Duration {
	limit := cmp.Or(a.limits[r], a.book.Shares[r])
	if limit <= 0 {
		return 0
	}
	return timeOf(n, limit, rules[r].wait)
}

// Refuse counts a refusal that the caller has decided. A zero wait stands for the usual one.
func (a *Account) Refuse(r Resource, wait time.Duration) *wire.OverQuota {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if wait == 0 {
		wait = rules[r].wait
	}

	return a.refuse(r, wait)
}

func (a *Account) refuse(r Resource, wait time.Duration) *wire.OverQuota {
	a.book.refused[r]++
	return &wire.OverQuota{Quota: r.String(), Wait: (wait + time.Millisecond - 1).Truncate(time.Millisecond)}
}

// Limited says whether a limit was set for a resource, or was turned off.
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

// Tokens returns a channel with room for n, which all sessions of the principal share. N is the same in each call.
func (a *Account) Tokens(n int) chan struct{} {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if a.tokens == nil {
		a.tokens = make(chan struct{}, n)
	}

	return a.tokens
}

// Report says whether a refusal is worth a line in the log: one a minute is.
func (a *Account) Report(now time.Time) bool {
	a.book.mu.Lock()
	defer a.book.mu.Unlock()

	if now.Sub(a.reported) < time.Minute {
		return false
	}

	a.reported = now
	return true
}
