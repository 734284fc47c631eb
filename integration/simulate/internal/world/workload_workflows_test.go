package world

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/workflows"
)

// logOf parses entries such as "billed1 closed0".
func logOf(text string) (log []workflows.Entry) {
	for word := range strings.FieldsSeq(text) {
		log = append(log, workflows.Entry{What: word[:len(word)-1], Number: int(word[len(word)-1] - '0')})
	}
	return log
}

func succeededCall(round int, undoes bool, key string) *callAttempt {
	a := &callAttempt{sagaCall: sagaCall{round: round, undoes: undoes}, key: key}
	a.succeeded.Store(true)
	return a
}

func TestALoopIsComparedWithItsRounds(t *testing.T) {
	const log = "prepared1 billed1 prepared2 billed2 unbilled2"
	first := succeededCall(1, false, "a")
	second := succeededCall(2, false, "b")
	refund := succeededCall(2, true, "c")
	calls := callAttempts{first, first, second, refund}
	signals := []roundSignal{{ended(1, 2, failed), 1}, {ended(3, 4, succeeded), 1}, {ended(5, 6, succeeded), 1}, {ended(2, 9, unknown), 2}}
	for name, c := range map[string]struct {
		log      string
		answer   int64
		attempts callAttempts
		allowed  bool
	}{
		"a failure in the second round":      {log, 3, calls, true},
		"a Step twice":                       {"prepared1 billed1 " + log, 3, calls, false},
		"a Step that is not compensated":     {"prepared1 billed1 prepared2", 3, calls, false},
		"a Step of a past round compensated": {log + " unbilled1", 3, calls, false},
		"a Call of a past round compensated": {log, 3, callAttempts{first, second, refund, succeededCall(1, true, "d")}, false},
		"a Call that is not compensated":     {log, 3, callAttempts{first, second}, false},
		"a Call that is left out":            {log, 3, callAttempts{second, refund}, false},
		"a Call of a later round":            {log, 3, callAttempts{first, succeededCall(3, false, "d")}, false},
		"a lost signal":                      {log, 0, calls, false},
		"a refused signal":                   {log, 1, calls, false},
		"the signal of another round":        {log, 2, calls, false},
		"the second signal":                  {log, 5, calls, false},
	} {
		s := workflows.Subscription{Rounds: 3, Answers: []int64{c.answer}}
		require.Equal(t, c.allowed, checkSubscription(s, runEnd{false, logOf(c.log), c.attempts, never}, signals) == nil, name)
	}

	require.NoError(t, calls.checkKeys())
	require.Error(t, callAttempts{first, succeededCall(1, false, "b")}.checkKeys(), "a new key for another attempt")
	require.Error(t, callAttempts{first, succeededCall(2, false, "a")}.checkKeys(), "the same key in another round")
}

func TestAParentIsComparedWithItsChildren(t *testing.T) {
	const log = "opened0 begun0 begun1 done0 undone1 closed0"
	result := func(number int, completed bool) workflows.Result {
		return workflows.Result{Number: number, Job: workflows.Job{Number: number}, Completed: completed}
	}
	type results = []workflows.Result

	right := results{result(0, true), result(1, false)}
	for name, c := range map[string]struct {
		log     string
		results results
		allowed bool
	}{
		"a cancelled parent":        {log, right, true},
		"a child counted twice":     {log, results{result(0, true), result(0, false)}, false},
		"a child that is not known": {log, right[:1], false},
		"a wrong result":            {log, results{result(0, true), result(1, true)}, false},
		"a child that runs twice":   {"opened0 begun0 done0 begun0 done0 closed0", right, false},
		"a child that goes on":      {"opened0 begun0 begun1 done0 closed0", right, false},
		"a child that ends late":    {"opened0 begun0 begun1 done0 closed0 undone1", right, false},
		"too many at once": {
			"opened0 begun0 begun1 begun2 begun3 done0 undone1 undone2 undone3 closed0",
			results{result(0, true), result(1, false), result(2, false), result(3, false)}, false,
		},
	} {
		b := workflows.Batch{Jobs: make([]workflows.Job, 4), Started: len(c.results), Results: c.results}
		require.Equal(t, c.allowed, checkBatch(b, runEnd{log: logOf(c.log)}) == nil, name)
	}
}

func TestARunCompletesOnlyWithRepairedData(t *testing.T) {
	end := runEnd{completed: true, attempts: callAttempts{succeededCall(0, false, "a")}, readAt: never}
	for data, allowed := range map[workflows.Delivery]bool{{Sent: 1}: true, {Sent: 1, Broken: true}: false, {Sent: 2}: false, {}: false} {
		require.Equal(t, allowed, checkDelivery(data, end) == nil, "%+v", data)
	}
}

func TestAttemptsAreComparedWithTheirLimits(t *testing.T) {
	checkStarts := func(millis ...int64) error {
		var all callAttempts
		for _, at := range millis {
			all = append(all, &callAttempt{at: time.UnixMilli(at)})
		}
		return all.checkRate(200*time.Millisecond, 200*time.Millisecond)
	}
	require.NoError(t, checkStarts(200, 200, 400, 600, 800, 1000))
	require.Error(t, checkStarts(0, 5000, 5000, 5199), "a burst after an outage")
	require.Error(t, checkStarts(0, 150, 300, 450, 600, 750), "a rate that is a little too high")

	here, there := &service{}, &service{}
	during := func(run string, from *service, began, ended int64) *callAttempt {
		a := &callAttempt{sagaCall: sagaCall{run: run}, from: from, began: began}
		a.ended.Store(ended)
		return a
	}

	a, b := during("a", here, 1, 4), during("b", there, 2, 3)
	require.NoError(t, callAttempts{a, b, during("c", here, 5, 6)}.checkConcurrency(2))
	require.Error(t, callAttempts{a, b, during("a", here, 5, 6)}.checkConcurrency(1))
	require.NoError(t, callAttempts{a, b, during("a", there, 5, 6)}.checkConcurrency(1), "the first silo may have been lost")
}
