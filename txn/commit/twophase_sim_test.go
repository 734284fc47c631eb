package commit

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/machine"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	simAccounts = 8
	simBalance  = 100
	routerSilos = 3
	simUsers    = 4
	simCalls    = 8 // of each user
	simPast     = 1 << 10
)

// twoPhaseWorld runs transactions over several ledgers. There are no locks, and a transaction reads any version that an activation
// could have: the committed version, or one that was submitted and may never commit. So only the ledgers isolate transactions
// from each other.
type twoPhaseWorld struct {
	gap error // that the tallies have shown
	*sim.Sim[letter]
	ledgers        []*Ledger
	router         Router
	skipValidation bool
	calm           bool
	// reuse has users make two calls under each id. Names of attempts then mean nothing to the checker, which counts money alone.
	reuse bool
	// coin is nil unless some users pass one around beside the others.
	coin *coin

	values    []accountValue // a state is an index of it
	numbers   map[Read]int
	versions  map[Read]int // the indexes of values
	cuts      int          // that were read
	tentative [simAccounts]accountValue
	history   *history
	refuted   []Attempt // were said not to commit
	calls     []*multiPartCall
	working   int // users
	wrong     error

	tickets int
	stops   []func()
	seen    map[answerTo]int
}

type answerTo struct {
	command protowire.Number
	code    Code
}

type accountValue struct {
	writers []Attempt
	balance int
}

func (v accountValue) version() (a Attempt) {
	if len(v.writers) > 0 {
		a = v.writers[len(v.writers)-1]
	}
	return a
}

// multiPartCall is a call whose transactions are its parts.
type multiPartCall struct {
	id    ID
	parts []ID
	said  Code
}

func (w *twoPhaseWorld) fail(format string, args ...any) {
	if w.wrong == nil {
		w.wrong = fmt.Errorf(format, args...)
	}
}

// accountKey names an account. The first is in ledger 0.
func accountKey(i int) StateKey {
	if i == 0 {
		return StateKey{Grain: wire.NewID("account", "0"), State: wire.ReminderState}
	}
	return StateKey{Grain: wire.NewID("account", strconv.Itoa(i)), State: 1}
}

func (w *twoPhaseWorld) valueIn(l *Ledger, i int) accountValue {
	_, b, _ := l.Get(accountKey(i))
	n, _ := binary.Uvarint(b)
	return w.values[n]
}

func (w *twoPhaseWorld) committed(i int) accountValue {
	return w.valueIn(w.ledgers[w.router.LedgerOf(accountKey(i))], i)
}

func (w *twoPhaseWorld) silo() machine.NodeID {
	return firstRouter + machine.NodeID(w.Rand().IntN(routerSilos))
}

// routerAt is a silo's. The replica of the first lags without end.
func (w *twoPhaseWorld) routerAt(t *task) Router {
	r := w.router
	if t.ID() == firstRouter {
		r.Zero = NewLedger(Config{})
	}
	return r
}

// transferPlan is what a transaction does: it reads accounts, and moves money among the first of them.
type transferPlan struct {
	accounts []int
	writes   int
}

func (w *twoPhaseWorld) plan() transferPlan {
	r := w.Rand()
	p := transferPlan{accounts: r.Perm(simAccounts)[:1+r.IntN(5)]}
	p.writes = r.IntN(min(len(p.accounts), 3) + 1)
	if p.writes == 0 && r.IntN(3) == 0 {
		p.accounts = r.Perm(simAccounts)
	}

	return p
}

// draft runs the atomic block of a transaction once.
func (w *twoPhaseWorld) draft(t *task, a Attempt, p transferPlan) (rec Record) {
	tr := &trace{saw: map[int][]Attempt{}, writes: map[int]bool{}}
	rec = Record{Participant: Participant{Activation: 1}, Revision: 1}
	made := map[int]accountValue{}
	for n, i := range p.accounts {
		t.sleep(time.Duration(t.Rand().Int64N(int64(3 * time.Millisecond))))
		v := w.committed(i)
		if !w.reuse && (t.chance(35) && len(w.tentative[i].writers) > len(v.writers) || t.chance(2) && w.tentative[i].writers != nil) {
			v = w.tentative[i]
		}

		tr.saw[i] = v.writers
		tr.sum = tr.sum + v.balance
		rec.Reads = append(rec.Reads, Read{Key: accountKey(i), Version: v.version()})

		if n >= p.writes {
			continue
		}

		v = accountValue{writers: append(slices.Clip(v.writers), a), balance: v.balance + 1}
		if n == 0 {
			v.balance -= p.writes
		}

		tr.writes[i], made[i], w.numbers[Read{accountKey(i), a}] = true, v, len(v.writers)
		rec.Writes = append(rec.Writes, Write{Key: accountKey(i), Value: binary.AppendUvarint(nil, uint64(len(w.values)))})
		w.versions[Read{accountKey(i), a}] = len(w.values)
		w.values = append(w.values, v)
	}

	for i, v := range made {
		w.tentative[i] = v
	}

	if b := w.history.byID[a.ID]; b.tried[a.N] != nil && !w.reuse {
		w.fail("two coordinators have made %v", a)
	} else {
		b.tried[a.N] = tr
	}

	return rec
}

// decide is a silo's part in a decision.
func (w *twoPhaseWorld) decide(t *task, d Decision, beside ...Command) (Result, error) {
	r, finish, err := w.routerAt(t).Decide(t, d, beside...)
	t.spawn(func(t *task) { t.Ask(finish...) })
	return r, err
}

// submit has an attempt decided as txn/host does: by the router here, or as for a client by that of any silo.
func (w *twoPhaseWorld) submit(t *task, b *Block, d Decision, beside ...Command) Verdict {
	var r Result
	var err error
	if t.chance(70) {
		r, err = w.decide(t, d, beside...)
		if errors.Is(err, wire.ErrNotExecuted) {
			return b.Abandon(nil)
		}
	} else {
		a := t.exchange(150*time.Millisecond, []machine.NodeID{w.silo()}, []letter{{what: "decide", serve: func(t *task) any {
			r, err := w.decide(t, d, beside...)
			if err != nil || r.Code == Forgotten { // true of this copy of the letter alone
				return nil
			}
			return r
		}}})[0]

		r, _ = a.(Result)
		if a == nil {
			err = wire.ErrUnknown
		}
	}

	if err != nil {
		r, err = w.routerAt(t).Inquire(t, b.Lost().Inquire)
		if err != nil {
			return b.GiveUp(err)
		}
	}

	return b.Resolved(r)
}

// execute coordinates a transaction, and returns the attempt that has committed, if it learns of one.
func (w *twoPhaseWorld) execute(t *task, b *Block, p transferPlan, call Attempt, beside ...Command) Attempt {
	for tries := 1; ; tries++ {
		_ = b.Merge(w.draft(t, b.Attempt(), p))
		d, err := b.Submit([]byte(b.Attempt().String()), true)
		if err != nil {
			panic(err)
		}

		d.Call = call
		v := w.submit(t, b, d, beside...)
		if v.Action != InDoubt && !v.Committed {
			w.refuted = append(w.refuted, d.Attempt)
		}

		switch {
		case v.Action == Answer:
			if v.HasReply && string(v.Reply) != v.Attempt.String() {
				w.fail("%v is answered with the reply of %s", v.Attempt, v.Reply)
			}
			w.said(d.Attempt.ID, saidCommitted, v.Attempt)
			return v.Attempt
		case v.Action == Fail && errors.Is(v.Err, ErrRefused):
			w.said(d.Attempt.ID, saidAborted, Attempt{})
		}

		if v.Action != Again || !t.Pause(tries) {
			return Attempt{}
		}

		b.Retry()
	}
}

// said notes an answer, also one that nobody waits for any more.
func (w *twoPhaseWorld) said(id ID, o outcome, a Attempt) {
	b := w.history.byID[id]
	if !w.reuse && b.outcome != saidNothing && (b.outcome != o || b.attempt != a) {
		w.fail("%v was said to be %s (%v), and then %s (%v)", id, b.outcome, b.attempt, o, a)
	}
	b.answer(o, a, w.Now())
}

// at has a silo run something, and reports whether it has answered true in time.
func (w *twoPhaseWorld) at(t *task, what string, f func(*task) bool) bool {
	patience := time.Duration(30+t.Rand().IntN(400)) * time.Millisecond
	return t.exchange(patience, []machine.NodeID{w.silo()}, []letter{{what: what, serve: func(t *task) any { return f(t) }}})[0] == true
}

// once keeps a letter that arrives twice from being served twice: a call that is not marked as a retry is delivered once.
func once(f func(*task) bool) func(*task) bool {
	served := false
	return func(t *task) bool {
		first := !served
		served = true
		return first && f(t)
	}
}

// call makes a call that begins a transaction. If the call is not answered, the user retries it or asks for its outcome, while it
// may still be running.
func (w *twoPhaseWorld) call(t *task, id ID, p transferPlan) {
	w.history.begin(id, w.Now())
	answered := Confirm{Client: id.Client, UpTo: id.Seq - 1}
	if w.reuse {
		twin := w.plan()
		t.spawn(func(t *task) {
			t.sleep(time.Duration(t.Rand().Int64N(int64(60 * time.Millisecond))))
			w.at(t, "twin", func(t *task) bool { return !w.execute(t, NewBlock(id, Timestamp{}), twin, Attempt{}).IsZero() })
		})
	}

	done := w.at(t, "call", once(func(t *task) bool {
		return !w.execute(t, NewBlock(id, Timestamp{}), p, Attempt{}, answered).IsZero()
	}))
	for tries := 0; !done && tries < 3; tries++ {
		q, again := Inquire{ID: id}, w.plan() // it may come to other states, and so to another coordinating ledger
		if t.chance(65) {
			q.Past = simPast
		}

		done = w.at(t, "ask", func(t *task) bool {
			switch r, err := w.routerAt(t).Inquire(t, q); {
			case err != nil:
				return false
			case r.Code == Committed:
				w.said(id, saidCommitted, r.Attempt)
			case r.Code == Aborted && r.Attempt.N == AllAttempts:
				w.said(id, saidAborted, Attempt{})
			case r.Code == Aborted:
				return !w.execute(t, NewBlockAfter(id, Timestamp{}, r.Attempt.N), again, Attempt{}, answered).IsZero()
			}

			return true
		})
	}
}

// look runs a read-only transaction, which has no log entry.
func (w *twoPhaseWorld) look(t *task, id ID, p transferPlan) {
	w.history.begin(id, w.Now())
	w.at(t, "look", once(func(t *task) bool {
		for a := (Attempt{id, 1}); a.N < 6; a.N++ {
			reads := w.draft(t, a, p).Reads
			if stale, _, err := w.router.Validate(t, reads, nil); err == nil && len(stale) == 0 || w.readCut(t, a, p, reads) {
				w.said(id, saidCommitted, a)
				break
			}
		}

		return true
	}))
}

// readCut takes a cut of what an attempt has read, and lets the attempt have seen that instead.
func (w *twoPhaseWorld) readCut(t *task, a Attempt, p transferPlan, reads []Read) bool {
	reply := w.router.Cut(t, reads, nil)
	if reply.Cut == NoCut {
		return false
	}

	var cut Cut
	cut.Add(reads)
	cut.Add(reply.Stale)

	tr := &trace{saw: map[int][]Attempt{}}
	for _, i := range p.accounts {
		v := w.versions[Read{accountKey(i), cut.Versions[accountKey(i)]}]
		tr.saw[i] = w.values[v].writers
		tr.sum = tr.sum + w.values[v].balance
	}

	w.history.byID[a.ID].tried[a.N] = tr
	w.cuts++
	return true
}

// callInParts makes a call whose method runs two transactions under ids of their own, and asks about it meanwhile.
func (w *twoPhaseWorld) callInParts(t *task, id ID, parts uint64) {
	c := &multiPartCall{id: id}
	w.calls = append(w.calls, c)

	w.at(t, "parts", once(func(t *task) bool {
		for i := range uint64(2) {
			part := ID{Client: parts, Seq: 2*id.Seq + i}
			p := w.plan()
			p.writes = max(p.writes, 1)
			c.parts = append(c.parts, part)
			w.history.begin(part, w.Now())
			w.execute(t, NewBlock(part, Timestamp{}), p, Attempt{id, simPast - 1})
		}

		return true
	}))

	w.at(t, "ask", once(func(t *task) bool {
		r, _ := w.routerAt(t).Inquire(t, Inquire{ID: id})
		c.said = r.Code
		return true
	}))
}

func (w *twoPhaseWorld) register() uint64 {
	return w.lead(nil, request(0, Register{})).Results[0].Client
}

// use is what a user does. Now and then it ends its number and takes another.
func (w *twoPhaseWorld) use(t *task) {
	id := ID{Client: w.register()}
	calls, parts := w.register(), w.register() // never confirmed or ended: parts of a call that is forgotten may commit
	for seq := range uint64(simCalls) {
		id.Seq++
		switch p := w.plan(); {
		case t.chance(12):
			w.callInParts(t, ID{Client: calls, Seq: seq + 1}, parts)
		case p.writes == 0 && t.chance(80):
			w.look(t, id, p)
		default:
			w.call(t, id, p)
		}

		if t.chance(8) {
			w.lead(nil, request(0, End{Client: id.Client}))
			id = ID{Client: w.register()}
		}
	}

	w.working--
}

// backUp joins copies of all ledgers, and returns the accounts that a backup would have now.
func (w *twoPhaseWorld) backUp() (accounts []accountValue) {
	var copies []*Ledger
	for _, l := range w.ledgers {
		copies = append(copies, copyOf(l, NewLedger(l.config)))
	}

	if err := copies[0].Absorb(copies[1:]); err != nil {
		panic(err)
	}
	if w.coin != nil {
		w.coin.count(copies[0])
	}

	for i := range simAccounts {
		accounts = append(accounts, w.valueIn(copies[0], i))
	}

	return accounts
}

func (w *twoPhaseWorld) isIdle() bool {
	return !slices.ContainsFunc(w.ledgers, func(l *Ledger) bool {
		prepares, decisions := l.Pending()
		return prepares+decisions+len(l.decider.twoPhase.locks) > 0
	})
}

var twoPhaseNetwork = sim.Config[letter]{
	MinDelay: 200 * time.Microsecond, MaxDelay: 6 * time.Millisecond, Loss: 0.03, Duplicate: 0.03,
	Type: func(letter) string { return "letter" }, Format: func(m letter) string { return fmt.Sprintf("%d %s %+v", m.ticket, m.what, m.answer) },
}

// runTwoPhase runs one seed, and returns what went wrong. Mutate turns safety checks off.
func runTwoPhase(s *sim.Sim[letter], mutate func(*twoPhaseWorld)) (*twoPhaseWorld, error) {
	w := &twoPhaseWorld{Sim: s, history: newHistory(), values: []accountValue{{balance: simBalance}}, numbers: map[Read]int{}, seen: map[answerTo]int{}}
	w.versions = map[Read]int{}

	defer func() {
		for _, stop := range w.stops {
			stop()
		}
	}()

	count := 2 + s.Rand().IntN(4)
	for n := range 1 + count {
		w.ledgers = append(w.ledgers, NewLedger(Config{Number: n}))
	}

	w.router = Router{Ledgers: count, Zero: w.ledgers[0], Of: func(grain wire.ID) int { return 1 + int(grain.Key()[0])%count }}
	mutate(w)

	for n := range w.ledgers {
		w.addLedger(n)
	}

	for n := range routerSilos {
		w.addNode(firstRouter+machine.NodeID(n), func(*host) {})
	}

	frail := s.Nodes()
	w.working = simUsers

	w.addNode(usersNode, func(h *host) {
		for range simUsers {
			h.spawn(w.use)
		}

		if w.coin != nil {
			w.coin.start(h)
		}
	})

	var backup []accountValue
	s.After(time.Duration(s.Rand().Int64N(int64(time.Second))), func() { backup = w.backUp() })
	s.After(300*time.Millisecond, func() { w.router.Counts = true }) // an upgrade ends
	s.After(600*time.Millisecond, func() { w.router.Hashes = true }) // and another

	for w.working > 0 || backup == nil {
		before := talliesOf(w.ledgers)
		s.RunFor(time.Duration(s.Rand().Int64N(int64(160 * time.Millisecond))))
		if gap, found := FindGap(before, talliesOf(w.ledgers)); found {
			w.gap = fmt.Errorf("the tallies show %+v", gap)
		}
		if err := checkNoneIsAhead(before); err != nil {
			w.gap = err
		}

		id, lasting := frail[s.Rand().IntN(len(frail))], time.Duration(s.Rand().Int64N(int64(250*time.Millisecond)))
		switch fault := s.Rand().IntN(4); {
		case !s.Up(id):
		case fault == 0:
			other := frail[s.Rand().IntN(len(frail))]
			s.CutOneWay(id, other)
			s.After(lasting, func() { s.Mend(id, other) })
		case fault == 1:
			s.Pause(id)
			s.After(lasting, func() { s.Resume(id) })
		default:
			s.Crash(id)
			s.After(lasting, func() { s.Restart(id) })
		}
	}

	w.calm = true
	s.RunFor(2 * time.Second) // what is late arrives, and what runs ends
	if !s.RunUntil(w.isIdle, 10*time.Second) {
		w.fail("states are held for ever")
	}

	return w, errors.Join(w.wrong, w.check(backup), w.gap)
}

func (w *twoPhaseWorld) check(backup []accountValue) error {
	var final [][]Attempt
	wrote := map[Attempt]bool{}
	transactions := map[ID]bool{}
	sum, sumOfBackup := 0, 0
	for i := range simAccounts {
		v := w.committed(i)
		then := backup[i].writers
		final = append(final, v.writers)
		sum = sum + v.balance
		sumOfBackup = sumOfBackup + backup[i].balance

		for _, a := range v.writers {
			wrote[a] = true
			transactions[a.ID] = true
		}

		if len(then) > len(v.writers) || !slices.Equal(then, v.writers[:len(then)]) {
			return fmt.Errorf("a backup has %v in account %d, which became %v", then, i, v.writers)
		}
	}

	if want := simAccounts * simBalance; sum != want || sumOfBackup != want {
		return fmt.Errorf("the accounts hold %d, and %d in a backup, not %d", sum, sumOfBackup, want)
	}

	if w.reuse {
		for i, list := range final {
			if len(slices.Compact(slices.SortedFunc(slices.Values(list), Attempt.Compare))) != len(list) {
				return fmt.Errorf("two versions of account %d have one name: %v", i, list)
			}
		}

		return nil
	}

	for _, a := range w.refuted {
		if wrote[a] {
			return fmt.Errorf("%v was said not to commit, and has", a)
		}
	}

	for _, c := range w.calls {
		if some := slices.ContainsFunc(c.parts, func(id ID) bool { return transactions[id] }); c.said == Aborted && some || c.said == Committed && !some {
			return fmt.Errorf("the call %v was said to be %v; a part has committed: %v", c.id, c.said, some)
		}
	}

	return w.history.check(final, simAccounts*simBalance)
}

func TestSeveralLedgersUnderFaults(t *testing.T) {
	t.Parallel()
	sim.Run(t, 200, twoPhaseNetwork, func(t *testing.T, s *sim.Sim[letter]) {
		_, err := runTwoPhase(s, func(*twoPhaseWorld) {})
		require.NoError(t, err)
	})
}

func TestSeveralLedgersWithIDsThatAreUsedTwice(t *testing.T) {
	t.Parallel()
	sim.Run(t, 50, twoPhaseNetwork, func(t *testing.T, s *sim.Sim[letter]) {
		_, err := runTwoPhase(s, func(w *twoPhaseWorld) { w.reuse = true })
		require.NoError(t, err)
	})
}

// A simulation in which little commits, or nothing goes wrong, would prove nothing.
func TestTheSimulationOfSeveralLedgersReachesEveryAnswer(t *testing.T) {
	t.Parallel()

	const seeds = 30
	seen := map[answerTo]int{}
	cuts := 0
	for seed := range uint64(seeds) {
		w, err := runTwoPhase(sim.New(seed, twoPhaseNetwork), func(*twoPhaseWorld) {})
		require.NoError(t, err)
		cuts += w.cuts

		for a, n := range w.seen {
			seen[a] += n
		}
	}

	t.Log(seen, cuts)
	require.Greater(t, cuts, seeds)
	require.Greater(t, seen[answerTo{tagConclude, Committed}], 5*seeds)

	for command, codes := range map[protowire.Number][]Code{
		tagDecision: {Committed, AlreadyCommitted, Conflict, Refused, Held},
		tagPrepare:  {Done, Conflict, Refused, Held, Forgotten},
		tagConclude: {AlreadyCommitted, Conflict, Refused, Held},
		tagAbort:    {Committed, Aborted, Forgotten},
		tagPeek:     {Committed, Done, Forgotten},
	} {
		for _, code := range codes {
			require.Positive(t, seen[answerTo{command, code}], "command %d is never answered %v", command, code)
		}
	}
}

func TestSeveralLedgersSeeBrokenRules(t *testing.T) {
	t.Parallel()

	mutations.Need(t)
	inLedgers := func(set func(*faults)) func(*twoPhaseWorld) {
		return func(w *twoPhaseWorld) {
			for _, l := range w.ledgers {
				set(&l.faults)
			}
		}
	}

	for name, mutate := range map[string]func(*twoPhaseWorld){
		"version check": inLedgers(func(f *faults) { f.skipVersions = true }),
		"versions named by attempt": func(w *twoPhaseWorld) {
			inLedgers(func(f *faults) {
				f.sameVersion = func(k StateKey, current, read Attempt) bool {
					return w.numbers[Read{k, current}] == w.numbers[Read{k, read}]
				}
			})(w)
		},
		"deduplication": inLedgers(func(f *faults) { f.commitTwice = true }),
		"sums of decisions": func(w *twoPhaseWorld) {
			w.reuse = true
			w.router.faults.noSums = true
		},
		"logged abort":              inLedgers(func(f *faults) { f.skipAbortRecord = true }),
		"abort in every ledger":     func(w *twoPhaseWorld) { w.router.faults.askLedgerZeroOnly = true },
		"validation of reads":       func(w *twoPhaseWorld) { w.skipValidation = true },
		"validation minds prepares": inLedgers(func(f *faults) { f.validateIgnoresPrepares = true }),
		"cuts mind prepares":        inLedgers(func(f *faults) { f.cutIgnoresPrepares = true }),
		"cuts are confirmed":        func(w *twoPhaseWorld) { w.router.faults.cutOnce = true },
		"floors in validations": func(w *twoPhaseWorld) {
			withCoin(w, false)
			inLedgers(func(f *faults) { f.ignoreDeletions = true })(w)
		},
		"floors in cuts": func(w *twoPhaseWorld) {
			withCoin(w, true)
			inLedgers(func(f *faults) { f.ignoreDeletions = true })(w)
		},
		"prepares hold reads":        inLedgers(func(f *faults) { f.ignoreReadLocks = true }),
		"recovery of prepares":       func(w *twoPhaseWorld) { w.router.faults.noRecovery = true },
		"recovery obeys the home":    func(w *twoPhaseWorld) { w.router.faults.presumeAbort = true },
		"decisions outlive outcomes": inLedgers(func(f *faults) { f.forgetDecisions = true }),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(1000) {
				if _, err := runTwoPhase(sim.New(seed, twoPhaseNetwork), mutate); err != nil {
					t.Logf("seed %d: %.200v", seed, err)
					return
				}
			}

			t.Fatal("nothing notices")
		})
	}
}
