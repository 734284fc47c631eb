package reminder

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The ledger keeps ordered indexes (lists, in package commit) of the grains that have reminders, so that a silo finds due work
// without reading each record. Each replica calls Marks with each record of reminders that it writes, and stores the returned
// rows for the grain. horizon.go and scan.go read the indexes. Checkpoints contain these indexes, so a change requires a
// new version of the commit.Lister.
//
// A grain's record is its stored list of reminders and durable calls. Both are a wire.Reminder, with Post set for a durable call.
// A row (commit.Mark) has the name of its index (List), a sort key (Order) and a summary (Brief).

// unreadableIndex is the index of grains whose reminders cannot be read. Its work is loaded at once.
const unreadableIndex = "awake"

// The name of each other index begins with one of these, and the number of a method.
const (
	oneShotIndex   = "t" // one-shot reminders, by the second in which they are due
	callIndex      = "c" // durable calls, likewise. A space and the receiver's kind follow, which is empty for the grain itself
	delayIndex     = "d" // delayed calls, likewise. The space follows too
	recurringIndex = "r" // recurring reminders: see orderOf. The summary (Brief) holds the schedule and the unconfirmed flag (confirm.go)
)

// hasCalls reports whether an index has durable calls, delayed or not.
func hasCalls(index string) bool {
	return strings.HasPrefix(index, callIndex) || strings.HasPrefix(index, delayIndex)
}

// Marks returns the rows that a grain's encoded reminders have in the ledger's indexes. Durable calls with the same method, kind of
// receiver and second share one row, whose summary holds their count.
func Marks(record []byte) (rows []commit.Mark) {
	var previous wire.Reminder
	var previousRow commit.Mark
	calls := map[commit.Mark]int{}
	err := wire.EachField(record, func(f wire.Field) error {
		if f.Number != 1 {
			return nil
		}

		_, encoded := f.Raw()

		// A durable call is only counted. If it resembles the previous call, it reuses that call's row.
		if r, err := decodeRowFields(encoded, previous.To); err != nil || r.Post {
			if !previous.Post || r.Method != previous.Method || r.To != previous.To || r.Name != previous.Name || secondOf(r) != secondOf(previous) {
				previous, previousRow = r, rowOf(r)
			}
			calls[previousRow]++
			return err
		}

		// A reminder needs its whole schedule, so it is decoded as a record with one reminder.
		reminders, err := wire.ReminderCodec.Decode(wire.AppendBytes(nil, 1, encoded))
		for _, r := range reminders {
			rows = append(rows, rowOf(r))
		}

		return err
	})
	if err != nil {
		return []commit.Mark{{List: unreadableIndex}}
	}

	for m, n := range calls {
		if n > 1 {
			m.Brief = strconv.Itoa(n)
		}
		rows = append(rows, m)
	}

	slices.SortFunc(rows, commit.Mark.Compare)
	return slices.CompactFunc(rows, func(a, b commit.Mark) bool { return a.List == b.List && a.Order == b.Order })
}

// callsOf returns how many durable calls a row represents.
func callsOf(summary string) int {
	n, _ := strconv.Atoi(summary) // the summary is empty for a single call
	return max(n, 1)
}

// decodeRowFields decodes only the fields that the row of a durable call needs. Each replica does that for up to 1,024 calls in
// each write. So it allocates nothing if the receiver has the same kind as likelyReceiver.
func decodeRowFields(encoded []byte, likelyReceiver wire.ID) (r wire.Reminder, err error) {
	var f wire.Field
	for off := 0; off < len(encoded) && err == nil; {
		off, err = f.Read(encoded, off)
		if err != nil {
			break
		}

		// The numbers are those of the pb tags of wire.Reminder. Field 14 is the kind of To.
		switch n, body := f.Raw(); f.Number {
		case 1:
			r.Method = uint32(n)
		case 2: // the name, which is needed only to recognize a delayed call
			if bytes.Contains(body, []byte(wire.NameSeparator)) {
				r.Name = wire.NameSeparator
			}
		case 3:
			r.Set, err = f.Time()
		case 7:
			r.Schedule.At, err = f.Time()
		case 11:
			r.Post = n != 0
		case 14:
			r.To = likelyReceiver
			if string(body) != likelyReceiver.Kind() {
				r.To = wire.NewID(string(body), "")
			}
		}
	}

	return r, err
}

// secondOf returns when a durable call is due.
func secondOf(r wire.Reminder) int64 { return later(r.Set, r.Schedule.At).Unix() }

// rowOf returns the row of one reminder or durable call.
func rowOf(r wire.Reminder) commit.Mark {
	method := strconv.FormatUint(uint64(r.Method), 10)
	schedule := r.Schedule
	if r.IsDelayed() {
		return commit.Mark{List: delayIndex + method + " " + r.To.Kind(), Order: secondOf(r)}
	}
	if r.Post {
		return commit.Mark{List: callIndex + method + " " + r.To.Kind(), Order: secondOf(r)}
	}

	var p tickSchedule
	if schedule.Cron == "" || strings.HasPrefix(schedule.Cron, "@every") { // a crontab depends on the silo's time zone database
		p, _ = tickScheduleOf(schedule, r.Set)
		if p == nil {
			return commit.Mark{List: unreadableIndex}
		}
	}

	if at, isOneShot := p.(oneShotSchedule); isOneShot {
		return commit.Mark{List: oneShotIndex + method, Order: at.second()}
	}

	summary := wire.ReminderCodec.Append(nil, wire.Reminders{{Set: r.Set, Args: r.Args, Schedule: wire.Schedule{Cron: schedule.Cron, Period: schedule.Period}}})
	return commit.Mark{List: recurringIndex + method, Order: orderOf(p, schedule.Cron), Brief: string(summary)}
}

// phaseBits is how many low bits of a row's sort key (Order) hold the phase. The period is above them: see orderOf.
const phaseBits = 31

// orderOf returns a sort key that groups reminders that tick together. For a crontab it is the crontab's hash, which is negative.
// For a period of whole seconds it is that number of seconds, followed by the second within the period at which the reminder
// ticks. For other periods it is 0.
func orderOf(p tickSchedule, crontab string) int64 {
	s, periodic := p.(periodicSchedule)
	if !periodic {
		sum := sha256.Sum256([]byte(crontab))
		return int64(binary.BigEndian.Uint64(sum[:]) | 1<<63)
	}

	if period := int64(s.period / time.Second); s.period%time.Second == 0 && period < 1<<phaseBits {
		return period<<phaseBits | modulo(s.from.Unix(), period)
	}

	return 0
}

func modulo(a, b int64) int64 { return (a%b + b) % b }

// templateEntryOf returns a dummy entry with the fields that the name of an index encodes: the method, and for durable calls the
// receiver's kind.
func templateEntryOf(kind, index string) *entry {
	number, receiverKind, isCall := strings.Cut(index[1:], " ")
	method, _ := strconv.ParseUint(number, 10, 32)
	return &entry{grain: wire.NewID(kind, ""), Reminder: wire.Reminder{Method: uint32(method), Post: isCall, To: wire.NewID(receiverKind, "")}}
}

// loadsLazily reports whether the work of an index is left in the ledger until it is nearly due. Work for a method that this build
// lacks is loaded at once, so that administrators are warned in time. So are the events of transactions, which wait for each
// other.
func (s *Service) loadsLazily(kind, index string) bool {
	e := templateEntryOf(kind, index)
	return index != unreadableIndex && s.declares(e) && !s.isEvent(e)
}

// indexesOf returns the indexes of a kind, or none if the ledger has halted.
func (s *Service) indexesOf(kind string) []commit.ListLength {
	page, _ := s.source.list(commit.ListQuery{Kind: kind, State: wire.ReminderState})
	return page.Lengths
}
