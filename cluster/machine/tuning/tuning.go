package tuning

import "time"

// Variable is the environment variable whose value is given to [Set] when a process starts.
const Variable = "MARTINELLI_TUNINGS"

// Values are the tuning parameters. Each field's comment explains what the parameter gains, and then why any value is safe. A
// save is a write of a grain's state outside any transaction. The age of a transaction is its priority in conflicts. An attempt is
// one execution of a transaction, a decision is its commit record, and a plan lists the grains that it will call. A prepare
// reserves states in one ledger during a two-phase commit. To wound an attempt is to abort it in favour of an older one, and to
// join a delta is to merge it.
//
// The struct tag "try" lists the extremes that tests use. A bool, or a field whose first extreme is 0, controls an optimization:
// its zero value turns it off. The others are timeouts and limits.
type Values struct {
	// Locks, plans and reads.

	// PassStreak is how many consecutive attempts must succeed at a busy grain before attempts release its lock early, so that
	// the next attempt need not wait. If an attempt fails, the attempts that have read its version fail too.
	PassStreak uint32 `try:"0 1 1000"`
	// WorthStreak is how many early lock releases make up for one failure. A failure after fewer releases doubles the number of
	// consecutive successes that a grain requires (see PassStreak), and a failure after more halves it again. It affects only
	// when locks are released.
	WorthStreak uint32 `try:"1 100000"`
	// MaxPassed limits the attempts that have released one lock early and are not submitted yet. Further attempts keep the lock.
	MaxPassed int `try:"1 100000"`
	// WaryVersions applies after a version of a state has failed: the Nth new version is the first that may be read before it is
	// decided. Readers wait for the outcomes of the earlier versions, which keeps one failure from cascading forever. The ledger
	// validates the read in both cases.
	WaryVersions uint8 `try:"2 200"`
	// OutcomeTime limits a reader's wait for such outcomes, because the notification of an outcome may be lost. A read after the
	// timeout is still validated.
	OutcomeTime time.Duration `try:"1ms 2s"`
	// PlannedTries is how many attempts follow a transaction's plan, which avoids aborts. Later attempts run without the plan and
	// keep their age, so they cannot starve.
	PlannedTries int `try:"0 1 20"`
	// EnterTries is how many times an attempt asks for positions in the grains' queues. It then runs without positions, under the
	// same locks.
	EnterTries int `try:"1 20"`
	// EnterTime is how long a silo may take to assign those positions. After that, the attempt also runs without them.
	EnterTime time.Duration `try:"100us 3s"`
	// WoundAfter is how long an attempt without such a position waits for the outcome of a planned attempt's version. It
	// then wounds the younger attempts that have released the lock early. A wound only aborts an attempt.
	WoundAfter time.Duration `try:"1us 500ms"`
	// GiveWayAfter is how much longer that attempt waits while it holds locks that the planned attempts may need. Then it aborts
	// itself. For a transaction without a plan, the time doubles with each attempt, up to OutcomeTime.
	GiveWayAfter time.Duration `try:"100us 500ms"`
	// RetryPause is the step by which the random backoff between attempts grows, to let other transactions finish. The
	// transaction keeps its age.
	RetryPause time.Duration `try:"20us 10ms"`
	// LaneTime is how long one attempt may hold up serial execution, in which conflicting transactions run one after another.
	// Locks work as usual.
	LaneTime time.Duration `try:"0 20us 200ms"`
	// LaneBlocks is the number of attempts after which a silo switches serial execution off, to see whether it is still needed.
	// It also scales how long serial execution stays off after it did not pay off. It affects only which attempts wait.
	LaneBlocks int `try:"8 1000000"`
	// EarlyTurn ends the turn of a method that consists of one transaction as soon as that transaction is submitted. If it fails,
	// the attempts that have read its states fail too.
	EarlyTurn bool
	// AskReads lets a read-only transaction commit without a log entry. The leader confirms that it is still the leader, and
	// validates the reads as the ledger would.
	AskReads bool
	// LightReads lets a read-only transaction unlock each grain when the call returns, so that writers can proceed. Its reads are
	// still validated.
	LightReads bool
	// CutTries is the number of failed attempts after which a read-only transaction gives up on snapshot reads, and takes locks.
	// Both methods see the states of a single point in time.
	CutTries uint8 `try:"0 2 50"`
	// Patches sends large states as differences. The ledger applies a patch only to the version that was read.
	Patches bool

	// Sending a decision to the leader, and returning its outcome.

	// RegisterTime is how long an external call waits for the ledger to assign it an id. After a timeout, calls proceed without
	// ids for the same duration. A call without an id is not retried when its outcome is in doubt.
	RegisterTime time.Duration `try:"500ms 5s"`
	// LeaderTime is how long a silo that may be the leader has to answer, before another silo is asked. Without an answer, the
	// outcome is in doubt.
	LeaderTime time.Duration `try:"1s 4s"`
	// ShunTime is how long requests then avoid that silo, which prevents further timeouts. It affects only which silo is asked.
	ShunTime time.Duration `try:"1ms 3s"`
	// AskPause is the step by which the backoff between unsuccessful requests grows, to reduce the load on the silos. It affects
	// only when requests are sent.
	AskPause time.Duration `try:"500us 50ms"`
	// GatherTime is how long entries wait while a request to the leader is unanswered, so that they are batched in the next
	// request. Each entry has its own outcome.
	GatherTime time.Duration `try:"0 1us 50ms"`
	// OrderTime is how long the leader delays (holds back) a decision that has read the version of another decision, until that
	// other decision arrives. A decision that overtakes its dependency is refused.
	OrderTime time.Duration `try:"0 100us 600ms"`
	// RingTime is how often the leader releases decisions that wait for each other in a cycle. The ledger refuses those too.
	RingTime time.Duration `try:"500us 300ms"`
	// TicketTime is how long the leader keeps the outcomes of decisions that were held back. After that, a coordinator must ask
	// the ledger.
	TicketTime time.Duration `try:"1ms 20s"`
	// MostTickets limits the requests that the leader has answered only in part, and thus its memory. Further replies wait until
	// they are complete.
	MostTickets int `try:"1 100000"`
	// PlanSlack lets a planned decision wait at the leader to share a batch. This only delays the decision.
	PlanSlack bool
	// BatchSaves lets several saves share a decision. The decision checks the version of each save, and after a conflict each
	// save is retried alone.
	BatchSaves bool
	// MostTold is the largest cluster size at which an abort whose participants are not all known is broadcast to all silos,
	// which then release its locks at once. In a larger cluster, the unknown participants ask for the outcome.
	MostTold int `try:"1 1000"`
	// AskAfter is how long a participant waits for an attempt's outcome before it asks for it. A participant never decides an
	// outcome itself.
	AskAfter time.Duration `try:"50ms 2s"`
	// VouchTime is how long silos have to confirm that they are still running a transaction. If none does, a client's query for
	// the outcome aborts the transaction. A committed transaction stays committed.
	VouchTime time.Duration `try:"10ms 2s"`
	// OverFor is how long a silo refuses late calls of an aborted attempt. A call that arrives even later holds a lock until the
	// silo asks for the outcome.
	OverFor time.Duration `try:"50ms 1m"`

	// Several ledgers (sharding).

	// AskTime is how long the leader of one ledger may take to answer, including an election. A timeout leaves the outcome in
	// doubt, and never counts as an abort.
	AskTime time.Duration `try:"300ms 6s"`
	// PeekTime limits the first lookup of a transaction's outcome in all ledgers. Here too, a timeout decides nothing.
	PeekTime time.Duration `try:"10ms 2s"`
	// KeepLocksTime is how long a submitted transaction that spans ledgers keeps its locks, which avoids aborts. Prepares protect
	// its states in any case.
	KeepLocksTime time.Duration `try:"0 1us 3s"`
	// MaxHeld is how many times a decision or a prepare is sent while other transactions' prepares reserve its states. Then the
	// attempt aborts.
	MaxHeld int `try:"1 20"`
	// TendTime is the interval between rounds of recovery, which frees the states of abandoned prepares. The coordinating ledger
	// decides their outcomes.
	TendTime time.Duration `try:"10ms 2s"`
	// FollowTime is how often a ledger compares its clients with those of ledger 0, to free memory. The changes are made by log
	// entries.
	FollowTime time.Duration `try:"100ms 1m"`
	// QuietTime is how long a client must be idle before a ledger may drop those outcomes of its transactions that exceed the
	// limit. A query for such an outcome is told that it has been forgotten.
	QuietTime time.Duration `try:"1s 5m"`
	// FollowPause is the mean interval at which an index polls a ledger, so that the answers are full batches. Each poll resumes
	// from a position.
	FollowPause time.Duration `try:"100us 200ms"`

	// The log.

	// SendAhead lets a leader send entries while it is still syncing them. An entry has no effect before that sync has ended.
	SendAhead bool
	// QuestionTime is how long an idle leader tries to confirm its leadership by heartbeats, without a sync. After that, a log
	// entry confirms it.
	QuestionTime time.Duration `try:"0 1us 1s"`
	// CommitLag is how late a follower may learn of a commit, which saves messages. Reads that must be current go to the leader.
	CommitLag time.Duration `try:"5ms 200ms"`
	// LedgerLag is the same as CommitLag for the ledgers other than ledger 0, whose followers no transaction reads.
	LedgerLag time.Duration `try:"5ms 500ms"`
	// TellCommits tells the followers of ledger 0 and of the membership log of a commit at once, and not after CommitLag.
	// The leader sends the same request, only sooner.
	TellCommits bool

	// Changes of variables by transactions.

	// ConfirmTime is how often a silo syncs the deltas of transactions and reports that, so that the ledger can drop them. The
	// ledger keeps them until then.
	ConfirmTime time.Duration `try:"20ms 5s"`
	// UnloggedBytes is how many bytes of those deltas a replica leaves unwritten, so that it can merge them. It writes them
	// before every sync.
	UnloggedBytes int `try:"0 200 100000000"`
	// UnloggedTime limits the age of unwritten deltas, and thus the work after a crash. The ledger still has them.
	UnloggedTime time.Duration `try:"1us 1m"`
	// BesideWriters is how many variables may have unwritten deltas on a silo that also has writes outside of transactions. Such
	// a write must wait until those deltas are written. The limit only causes them to be written sooner.
	BesideWriters int `try:"1 100000"`
	// WritersTime is how long that limit applies after a write outside of transactions. It too affects only when deltas are
	// written.
	WritersTime time.Duration `try:"1us 1h"`
	// JoinLate defers the deltas of an unwatched variable, and joins them all at once. Any access to the variable joins them
	// first.
	JoinLate bool
	// MostOverlooked is how many unjoined deltas an addition to a set may ignore. Each of them can at worst leave a redundant
	// dot.
	MostOverlooked int `try:"1 100000"`
	// SendLate sends the deltas of transactions only to a replica that has not received them from the ledger in time. Joining
	// twice changes nothing.
	SendLate bool
	// SpareTime is how long deltas that a replica probably has already wait to be batched into one message. They stay queued
	// until they are acknowledged.
	SpareTime time.Duration `try:"0 1us 1s"`

	// Load balancing, which silo.Config.BalanceEvery turns on.

	// BalanceCalls is how many calls a silo counts before a round of load measurement ends, so that random variation matters
	// little. Any placement is safe.
	BalanceCalls int `try:"50 1000000"`
	// BalanceGain is the percentage by which moves must reduce the load of the busiest silo. It affects only when to move.
	BalanceGain int `try:"1 50"`

	// Restarts.

	// ProveCrash lets a restarted silo prove that its previous incarnation is dead, so that the other silos need not wait for it.
	// Without a proof, they wait.
	ProveCrash bool

	// Messages and memory.

	// SeriesTime is how long a grain keeps processing the stream events that arrived in one call, which saves calls. The sender
	// keeps the events that have not run.
	SeriesTime time.Duration `try:"0 20us 1s"`
	// KeepWorkers serves requests on goroutines whose stacks have grown. No request waits for another's handler.
	KeepWorkers bool
	// TrayTime is how long one-way calls to a grain may be queued for a single goroutine. Their order is not guaranteed.
	TrayTime time.Duration `try:"0 10us 200ms"`
	// DeepStacks grows the stack of a short task once, at its start. Go would grow it later.
	DeepStacks bool
	// UntoldBytes is the largest number of bytes that a busy process copies to or from a socket by a raw system call, which does
	// not notify Go's scheduler. Such calls never block.
	UntoldBytes int `try:"0 100 10000000"`
	// StateCache is the default of silo.Config.StateCache, which saves reads of the disk. The disk has the same states.
	StateCache int `try:"4000 400000"`

	// Snapshots.

	// SnapshotAfter is the default of consensus.Config.SnapshotAfter, and the largest value that a silo sets for a ledger. A
	// snapshot and the log that it replaces give the same state.
	SnapshotAfter int64 `try:"262144"`
	// TrailingLogs is the default of consensus.Config.TrailingLogs, which saves transfers. A replica that is further behind gets
	// a snapshot.
	TrailingLogs uint64 `try:"2"`

	// Processes.

	// BulkCatchUp is the number of jobs (a job is one key of a process) that catch up individually with their variables of a
	// family before their silo lists the whole family instead. A job reads the same value either way.
	BulkCatchUp int `try:"1 2"`

	// Long timeouts. A short simulation would never see them expire.

	// ZoneTime is the minimum time that a log waits for a lost zone, which avoids copying the log. Then it replaces its voters in
	// that zone, one at a time.
	ZoneTime time.Duration `try:"2s"`
	// UnusedTime is how long a replica of a log that neither leads nor stands for election keeps the connections that it has
	// dialled. It dials again when it needs one.
	UnusedTime time.Duration `try:"2s"`
	// AntiEntropy is the default of replica.Config.AntiEntropy. It affects only how often the replicas of variables compare their
	// states.
	AntiEntropy time.Duration `try:"2s"`
	// TrailTime is how long a replica keeps the latest changes of a variable after a watcher's last request. A watcher that asks
	// after that time reads the whole state.
	TrailTime time.Duration `try:"6s"`
	// DeletionTime is the minimum time for which a ledger's leader keeps a deletion in the feed of changes that an index reads. A
	// reader that comes later starts over.
	DeletionTime time.Duration `try:"1s"`

	// Turns. A new field comes last, so that a seed of "random" keeps the values of the others.

	// LendTurn lets a method that consists of one transaction give up its turn while the transaction waits, without a directive.
	// The method reacquires the turn before it continues.
	LendTurn bool

	// Placement by transactions, which silo.Config.FixedPlacement turns off.

	// AttractGain is the minimum time per second that a move must save the busiest silo. Any placement is safe.
	AttractGain time.Duration `try:"1us 1h"`
}

var defaults = Values{
	PassStreak: 32, WorthStreak: 4096, MaxPassed: 1024, WaryVersions: 4, OutcomeTime: 400 * time.Millisecond,
	PlannedTries: 3, EnterTries: 4, EnterTime: time.Second, WoundAfter: 5 * time.Millisecond, GiveWayAfter: 25 * time.Millisecond,
	RetryPause: 250 * time.Microsecond, AskReads: true, LightReads: true, CutTries: 5, Patches: true,
	LaneTime: 2 * time.Millisecond, LaneBlocks: 4096, EarlyTurn: true, LendTurn: true,

	RegisterTime: 2 * time.Second, GatherTime: 2 * time.Millisecond, OrderTime: 200 * time.Millisecond, RingTime: 10 * time.Millisecond,
	LeaderTime: 2 * time.Second, ShunTime: time.Second, AskPause: 5 * time.Millisecond, VouchTime: time.Second,
	TicketTime: 2 * time.Second, MostTickets: 256, PlanSlack: true, BatchSaves: true,
	MostTold: 32, AskAfter: time.Second, OverFor: 5 * time.Second,

	AskTime: 3 * time.Second, PeekTime: time.Second, KeepLocksTime: time.Second, MaxHeld: 12,
	TendTime: time.Second, FollowTime: 10 * time.Second, QuietTime: 30 * time.Second, FollowPause: 5 * time.Millisecond,

	SendAhead: true, LedgerLag: 200 * time.Millisecond,
	QuestionTime: 100 * time.Millisecond, CommitLag: 20 * time.Millisecond, TellCommits: true,

	ConfirmTime: time.Second, UnloggedBytes: 2 << 20, UnloggedTime: 2 * time.Second, BesideWriters: 64, WritersTime: time.Minute,
	JoinLate: true, MostOverlooked: 32, SendLate: true, SpareTime: 25 * time.Millisecond,

	BalanceCalls: 5000, BalanceGain: 4,

	SeriesTime: 10 * time.Millisecond,

	ProveCrash: true,

	KeepWorkers: true, DeepStacks: true, UntoldBytes: 128 << 10, StateCache: 128 << 20,
	TrayTime: 20 * time.Millisecond,

	SnapshotAfter: 16 << 20, TrailingLogs: 64,

	BulkCatchUp: 64,

	ZoneTime: 30 * time.Second, UnusedTime: 10 * time.Second, AntiEntropy: 10 * time.Second, TrailTime: time.Minute,
	DeletionTime: time.Minute,

	AttractGain: 20 * time.Millisecond,
}
