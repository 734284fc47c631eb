package tuning

import "time"

// Variable is the environment variable whose value is given to [Set] when a process starts.
const Variable = "MARTINELLI_TUNINGS"

// Values are the tunings. Each comment says what one buys, and then why it is safe.
//
// The tag try lists the extremes that tests use. A bool, or a field whose first extreme is 0, is a mechanism that exists for
// speed: its zero value turns it off. The others are timeouts and limits.
type Values struct {
	// Locks, plans and reads.

	// PassStreak is how many attempts in a row must go well at a busy grain before attempts release its lock early, so that
	// the next need not wait. If an attempt fails, those that read its version fail too.
	PassStreak uint32 `try:"0 1 1000"`
	// WorthStreak is how many early releases make up for a failure. A failure after fewer doubles the streak that a grain
	// requires, and one after more halves it again. It only picks when to release.
	WorthStreak uint32 `try:"1 100000"`
	// MaxPassed bounds the attempts that have released one lock early and are not submitted. Further ones keep the lock.
	MaxPassed int `try:"1 100000"`
	// WaryVersions is which new version of a state, after one has failed, is the first that may be read undecided. Readers
	// wait for the outcomes of those before it. That keeps one failure from spreading for ever. The ledger validates either read.
	WaryVersions uint8 `try:"2 200"`
	// OutcomeTime bounds a reader's wait for such outcomes, since the notice of one may be lost. What is read afterwards is
	// validated.
	OutcomeTime time.Duration `try:"1ms 2s"`
	// PlannedTries is how many attempts follow a block's plan, which saves aborts. Later ones run without it and keep their
	// age, so they cannot starve.
	PlannedTries int `try:"0 1 20"`
	// EnterTries is how often an attempt asks for positions in the grains' queues. It then runs without, under the same locks.
	EnterTries int `try:"1 20"`
	// EnterTime is how long a silo may take to give those positions. The attempt then runs without, too.
	EnterTime time.Duration `try:"100us 3s"`
	// WoundAfter is how long an attempt without such a position waits for the outcome of a planned attempt's version. It
	// then wounds the younger attempts that have released the lock early. A wound only aborts an attempt.
	WoundAfter time.Duration `try:"1us 500ms"`
	// GiveWayAfter is how much longer that attempt waits, with locks that the planned ones may need. Then it aborts itself.
	// For a block without a plan, the time doubles with each attempt, up to OutcomeTime.
	GiveWayAfter time.Duration `try:"100us 500ms"`
	// RetryPause is by how much the random pause between attempts grows, to let others finish. The block keeps its age.
	RetryPause time.Duration `try:"20us 10ms"`
	// LaneTime is how long one attempt may keep the lane, in which blocks that collide run one after another. Locks work as ever.
	LaneTime time.Duration `try:"0 20us 200ms"`
	// LaneBlocks is after how many attempts a silo switches the lane off, to see whether it is still needed. It also scales
	// the pause after a lane that did not pay. It only picks who waits.
	LaneBlocks int `try:"8 1000000"`
	// EarlyTurn ends the turn of a method that is one block at its submission. Whoever reads its states fails if it fails.
	EarlyTurn bool
	// AskReads spares a block that only reads an entry in the log. The leader confirms that it still leads, and validates
	// the reads as the ledger would.
	AskReads bool
	// LightReads lets such a block unlock each grain when the call returns, so writers go on. Its reads are still validated.
	LightReads bool
	// CutTries is after how many failed attempts a block that only reads gives up on cuts, and takes locks. Both ways show
	// the states of one moment.
	CutTries uint8 `try:"0 2 50"`
	// Patches makes large states travel as differences. The ledger applies one only to the version that was read.
	Patches bool

	// The way of a decision to the leader, and of its outcome back.

	// RegisterTime is how long a call from outside waits for the ledger to give it an id. If none comes, calls go without
	// for as long again. A call without an id is not repeated when its outcome is in doubt.
	RegisterTime time.Duration `try:"500ms 5s"`
	// LeaderTime is how long a silo that may lead has for its answer, before another is asked. Silence counts as doubt.
	LeaderTime time.Duration `try:"1s 4s"`
	// ShunTime is how long requests then avoid that silo, which saves more silence. It only picks whom to ask.
	ShunTime time.Duration `try:"1ms 3s"`
	// AskPause is by how much the pause between vain requests grows, to spare the silos. It only picks when to ask.
	AskPause time.Duration `try:"500us 50ms"`
	// GatherTime is how long entries wait while a request to the leader is unanswered, so that they travel together in the
	// next. Each has its own outcome.
	GatherTime time.Duration `try:"0 1us 50ms"`
	// OrderTime is how long the leader holds a decision back until another arrives, whose version the first has read. A
	// decision that overtakes that other one is refused.
	OrderTime time.Duration `try:"0 100us 600ms"`
	// RingTime is how often the leader frees decisions that wait for each other. The ledger refuses those too.
	RingTime time.Duration `try:"500us 300ms"`
	// TicketTime is how long the leader keeps outcomes of held decisions. A coordinator that comes later asks the ledger.
	TicketTime time.Duration `try:"1ms 20s"`
	// MostTickets bounds the requests that the leader has answered in part, and so its memory. Further replies wait until they are whole.
	MostTickets int `try:"1 100000"`
	// PlanSlack lets a planned decision wait at the leader to share a batch. That only delays it.
	PlanSlack bool
	// BatchSaves lets saves share a decision. It checks the version of each, and after a conflict each is tried alone.
	BatchSaves bool
	// MostTold is the largest cluster in which all silos hear of an abort whose participants are not all known, and free its
	// locks at once. In a larger one, those participants ask.
	MostTold int `try:"1 1000"`
	// AskAfter is how long a participant waits for news before it asks. It never decides an outcome itself.
	AskAfter time.Duration `try:"50ms 2s"`
	// VouchTime is how long silos have to say that a block is theirs and still runs. Otherwise a client's question about its
	// outcome aborts it. A commit stays.
	VouchTime time.Duration `try:"10ms 2s"`
	// OverFor is how long a silo refuses the late calls of an aborted attempt. A later one holds a lock until the silo asks.
	OverFor time.Duration `try:"50ms 1m"`

	// Several ledgers.

	// AskTime is how long the leader of one ledger may take, an election included. Silence counts as doubt, never as an abort.
	AskTime time.Duration `try:"300ms 6s"`
	// PeekTime bounds a first look for a block's outcome in all ledgers. Silence decides nothing here either.
	PeekTime time.Duration `try:"10ms 2s"`
	// KeepLocksTime is how long a submitted block that spans ledgers keeps its locks, which saves aborts. Prepares guard its states.
	KeepLocksTime time.Duration `try:"0 1us 3s"`
	// MaxHeld is how often a decision or a prepare is sent while other blocks' prepares reserve its states. Then the attempt
	// aborts.
	MaxHeld int `try:"1 20"`
	// TendTime is the time between rounds of recovery, which frees the states of abandoned prepares. The coordinating ledger decides.
	TendTime time.Duration `try:"10ms 2s"`
	// FollowTime is how often a ledger compares its clients with those of ledger 0, to free memory. Entries make the changes.
	FollowTime time.Duration `try:"100ms 1m"`
	// QuietTime is how long a client is quiet before surplus outcomes may go. Whoever asks hears that they are forgotten.
	QuietTime time.Duration `try:"1s 5m"`
	// FollowPause is the mean time between an index's questions to a ledger, so that answers are full. Each goes on from a position.
	FollowPause time.Duration `try:"100us 200ms"`

	// The log.

	// SendAhead lets a leader send entries while it syncs them. Nothing follows from an entry before that sync has ended.
	SendAhead bool
	// QuestionTime is how long an idle leader tries to confirm itself by heartbeats, without a sync. Then an entry confirms it.
	QuestionTime time.Duration `try:"0 1us 1s"`
	// CommitLag is how late a follower may learn of a commit, which saves messages. Current reads go to the leader.
	CommitLag time.Duration `try:"5ms 200ms"`
	// LedgerLag is the same for the ledgers beside ledger 0, whose followers no block reads.
	LedgerLag time.Duration `try:"5ms 500ms"`
	// TellCommits tells the followers of ledger 0 and of the membership log of a commit at once, and not after CommitLag.
	// The leader sends the same request, only sooner.
	TellCommits bool

	// What blocks do to variables.

	// ConfirmTime is how often a silo syncs the deltas of blocks and reports that, so that the ledger can drop them. The
	// ledger keeps them until then.
	ConfirmTime time.Duration `try:"20ms 5s"`
	// UnloggedBytes is how much of them a replica leaves unwritten, to merge them. It writes them before every sync.
	UnloggedBytes int `try:"0 200 100000000"`
	// UnloggedTime bounds their age, and with it the work after a crash. The ledger still has them.
	UnloggedTime time.Duration `try:"1us 1m"`
	// BesideWriters is how many variables may have unwritten deltas on a silo that also has writes outside of blocks. Such a
	// write must wait until those deltas are written. The limit only writes them sooner.
	BesideWriters int `try:"1 100000"`
	// WritersTime is how long that limit holds after a write outside of blocks. It too only picks when to write.
	WritersTime time.Duration `try:"1us 1h"`
	// JoinLate joins a variable's unwatched deltas all at once. Whoever looks at the variable joins them first.
	JoinLate bool
	// MostOverlooked is how many unjoined deltas an addition to a set may overlook. Each can only leave a spare dot.
	MostOverlooked int `try:"1 100000"`
	// SendLate sends deltas only to a replica that has not got them from the ledger in time. Joining twice changes nothing.
	SendLate bool
	// SpareTime is how long deltas that a replica probably has wait to share a message. They stay queued until acknowledged.
	SpareTime time.Duration `try:"0 1us 1s"`

	// Moves by load, which silo.Config.BalanceEvery turns on.

	// BalanceCalls is how many calls a silo counts before a round ends, so that chance matters little. Any placement is safe.
	BalanceCalls int `try:"50 1000000"`
	// BalanceGain is by how many percent moves must relieve the busiest silo. It too only picks when to move.
	BalanceGain int `try:"1 50"`

	// Restarts.

	// ProveCrash lets a restarted silo prove that its last incarnation is dead, so that nobody waits for it. Without proof they wait.
	ProveCrash bool

	// Messages and memory.

	// SeriesTime is how long a grain goes on with the events of a stream that came in one call, which saves calls. The
	// sender keeps those that have not run.
	SeriesTime time.Duration `try:"0 20us 1s"`
	// KeepWorkers serves requests on goroutines whose stacks have grown. No request waits for another's handler.
	KeepWorkers bool
	// TrayTime is how long one-way calls to a grain may stand in line for one goroutine. Their order is not promised.
	TrayTime time.Duration `try:"0 10us 200ms"`
	// DeepStacks grows the stack of a short task once, at its start. Go would grow it later.
	DeepStacks bool
	// UntoldBytes is the most that a busy process copies to or from a socket by a raw system call, which does not tell Go's
	// scheduler. Such calls never block.
	UntoldBytes int `try:"0 100 10000000"`
	// StateCache is the default of silo.Config.StateCache, which saves reads of the disk. The disk has the same states.
	StateCache int `try:"4000 400000"`

	// Snapshots.

	// SnapshotAfter is the default of consensus.Config.SnapshotAfter, and the most that a silo sets for a ledger. A snapshot and
	// the log that it replaces give the same state.
	SnapshotAfter int64 `try:"262144"`
	// TrailingLogs is the default of consensus.Config.TrailingLogs, which saves transfers. A replica that is further behind gets
	// a snapshot.
	TrailingLogs uint64 `try:"2"`

	// Processes.

	// BulkCatchUp is after how many jobs have caught up with their variable of a family their silo lists the family instead.
	// Either way a job reads the same.
	BulkCatchUp int `try:"1 2"`

	// Long timeouts. A short simulation would never see them expire.

	// ZoneTime is how long a log waits at least for a lost zone, which saves copying it. Then it replaces its voters there, one
	// at a time.
	ZoneTime time.Duration `try:"2s"`
	// UnusedTime is how long a replica of a log that neither leads nor stands for election keeps the connections that it has
	// dialled. It dials again when it needs one.
	UnusedTime time.Duration `try:"2s"`
	// AntiEntropy is the default of replica.Config.AntiEntropy. It only picks how often replicas of variables compare them.
	AntiEntropy time.Duration `try:"2s"`
	// TrailTime is how long a replica keeps the latest changes of a variable after a watcher's last request. A watcher that
	// comes later reads the whole state.
	TrailTime time.Duration `try:"6s"`
	// DeletionTime is how long the feed of an index keeps a deletion at least. A follower that comes later starts over.
	DeletionTime time.Duration `try:"1s"`

	// Turns. A new field comes last, so that a seed of "random" keeps the values of the others.

	// LendTurn lets a method that is one transaction give up its turn while that waits, without a directive. The method has
	// the turn back before it goes on.
	LendTurn bool

	// Placement by transactions, which silo.Config.FixedPlacement turns off.

	// AttractGain is how much time per second a move must save the busiest silo at least. Any placement is safe.
	AttractGain time.Duration `try:"1us 1h"`
}

var usual = Values{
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
