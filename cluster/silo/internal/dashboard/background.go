package dashboard

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/reminder"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/operations"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file serves reminders, durable calls and dead letters.

// reminders serves GET /reminders, which lists the groups, and GET /reminders?kind=KIND&list=LIST&after=NEXT, which returns a
// page of one group. A group (reminder.Group) is the grains of one kind that have reminders or durable calls of one method.
func (q *request) reminders() (any, error) {
	if err := q.admin.Hosts.Leaders.CatchUp(q.ctx); err != nil {
		return nil, err
	}
	if q.query.Has("kind") {
		return q.remindersOfGroup()
	}

	reader, err := q.admin.Reader()
	if err != nil {
		return nil, err
	}

	all := []reminder.Group{}
	for _, k := range reader.Catalog.Kinds() {
		if k.Schema.Is != wire.IsGrain {
			continue
		}

		groups, err := q.admin.Hosts.Reminders.Groups(k.Schema.Name)
		if err != nil {
			return nil, err
		}

		all = append(all, groups...)
	}

	return all, nil
}

type reminderPage struct {
	Rows []records.Record `json:"rows"`
	// Attempts has an element for each row. It is null if the row has not failed.
	Attempts []*attempts `json:"attempts"`
	Next     rawString   `json:"next,omitempty"`
}

// attempts describes how a reminder or a durable call has failed so far.
type attempts struct {
	Failed int64     `json:"failed"`
	What   string    `json:"what,omitempty"`
	Error  string    `json:"error,omitempty"`
	Next   time.Time `json:"next,omitzero"`
	// Note says why the error is not shown.
	Note string `json:"note,omitempty"`
}

// attemptsOf looks up a pending reminder or durable call among the failures of its grain. unknownReason, if set, explains why the
// grain's silo has not reported its failures.
func (q *request) attemptsOf(p records.Pending, failures []records.Failure, unknownReason string) *attempts {
	i := slices.IndexFunc(failures, func(f records.Failure) bool { return f.ID == p.ID })
	switch {
	case i < 0 && p.Failed > 0:
		return &attempts{Failed: p.Failed, Note: "So many calls fail that this one waits on disk, without its error. The silo's log has it."}
	case i < 0 && unknownReason != "":
		return &attempts{Note: "Failures are unknown, because " + unknownReason + "."}
	case i < 0:
		return nil
	}

	f := failures[i]
	result := &attempts{Failed: f.Attempts, What: f.What, Next: f.Next}

	// The same error is the cause of a health warning, which Config.Keys makes visible, and later the cause of a dead letter,
	// which Config.Changes makes visible. So either setting allows it here.
	if q.Keys || q.Changes {
		result.Error = f.Error
	} else {
		result.Note = "The error may be personal data. Set Config.Live.Keys to see it."
	}

	return result
}

func (q *request) remindersOfGroup() (any, error) {
	reader, k, err := q.kind(q.query.Get("kind"))
	if err != nil {
		return nil, err
	}

	page := reminderPage{Rows: []records.Record{}}
	service := q.admin.Hosts.Reminders
	groups, err := service.Groups(k.Schema.Name)
	i := slices.IndexFunc(groups, func(g reminder.Group) bool { return g.List == q.query.Get("list") })
	if i < 0 {
		return page, err
	}

	list := commit.ListQuery{Kind: k.Schema.Name, Lists: []string{groups[i].List}, Order: math.MinInt64, Size: pageSize}
	if order, key, found := strings.Cut(q.query.Get("after"), " "); found {
		list.Order, err = strconv.ParseInt(order, 10, 64)
		if err != nil {
			return nil, badRequest(err)
		}
		list.Key = key
	}

	members, err := service.Members(list)
	if err != nil {
		return nil, err
	}

	seen := map[string]bool{}
	var pending []records.Pending
	for _, listed := range members.States {
		list.After(listed)
		if seen[listed.Key] { // A grain is listed once for each second in which a call is due.
			continue
		}

		seen[listed.Key] = true
		found, err := reader.Pending(q.ctx, k, listed.Key)
		if err != nil {
			return nil, err
		}

		pending = append(pending, slices.DeleteFunc(found, func(p records.Pending) bool {
			return p.State != groups[i].Method || p.Delayed != (groups[i].Is == reminder.DelayedCalls)
		})...)
	}

	failures, unknownReasons := q.admin.Failures(q.ctx, k.Schema.Name, slices.Collect(maps.Keys(seen)))
	for _, p := range pending {
		page.Rows = append(page.Rows, p.Record)
		page.Attempts = append(page.Attempts, q.attemptsOf(p, failures[p.Key], unknownReasons[p.Key]))
	}

	if members.More {
		page.Next = rawString(strconv.FormatInt(list.Order, 10) + " " + list.Key)
	}

	return page, nil
}

// cancelReminder serves POST /cancel-reminder. The body is the row of a reminder. A durable call cannot be cancelled.
func (q *request) cancelReminder() (any, error) {
	var r records.Record
	if err := q.decode(&r); err != nil {
		return nil, err
	}

	k := q.Calls.Table.Kind(r.Kind)
	if k != nil && k.Is == wire.IsGrain && k.Method(r.State) == nil && r.State == wire.AlwaysActive {
		q.audit("cancel a reminder", r.Kind, r.Key, "method", r.State)
		ref := wire.NewRef(wire.NewCaller(q.Engine), r.Kind, r.Key)
		return q.callWithDeadline(func() (any, error) { return struct{}{}, withStatus(wire.ClearAlwaysActive(q.ctx, ref)) })
	}

	if k == nil || k.Is != wire.IsGrain || k.Method(r.State) == nil || !k.Method(r.State).Reminder || q.Kinds[r.Kind].Grain() == nil {
		return nil, badRequestf("%.100s has no reminder %.100q in this silo's build", r.Kind, r.State)
	}

	q.audit("cancel a reminder", r.Kind, r.Key, "method", r.State)
	ref := wire.NewRef(wire.NewCaller(q.Engine), r.Kind, r.Key)
	method := q.Kinds[r.Kind].Grain().Method(k.Method(r.State).Number)

	return q.callWithDeadline(func() (any, error) { return struct{}{}, withStatus(wire.ClearReminder(q.ctx, ref, method)) })
}

// deadLetters serves GET /letters?after=NEXT.
func (q *request) deadLetters() (any, error) {
	reply, err := q.admin.AnswerLetters(q.ctx, operations.LetterRequest{List: &cluster.DeadLetterQuery{After: q.query.Get("after"), Limit: pageSize}})
	reply.Page.Letters = append([]cluster.DeadLetter{}, reply.Page.Letters...)
	return reply.Page, err
}

// changeDeadLetters serves POST /letters, with the action "retry" or "drop" for one id.
func (q *request) changeDeadLetters() (any, error) {
	var body struct{ Action, ID string }
	if err := q.decode(&body); err != nil {
		return nil, err
	}

	r, known := map[string]operations.LetterRequest{"retry": {Retry: []string{body.ID}}, "drop": {Drop: []string{body.ID}}}[body.Action]
	if !known {
		return nil, badRequestf("the action must be retry or drop")
	}

	q.audit(body.Action, "dead letter", body.ID)
	reply, err := q.admin.AnswerLetters(q.ctx, r)
	if err == nil && len(reply.Missing) > 0 {
		err = badRequest(link.NoDeadLetters(reply.Missing))
	}

	return struct{}{}, err
}
