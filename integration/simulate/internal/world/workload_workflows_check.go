package world

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/workflows"
	"github.com/martinelli-go/martinelli/txn"
)

// runEnd is what can be seen of a finished run besides its data.
type runEnd struct {
	completed bool
	log       []workflows.Entry
	attempts  callAttempts
	readAt    int64
}

// isRestored says that the attempts are those of two clusters, and so prove nothing.
func (e runEnd) isRestored() bool { return e.readAt != never }

func (r *workflowRun[T]) check(ctx context.Context, c grains.Caller, readAt int64) error {
	status, err := r.at(c).Status(ctx)
	switch {
	case errors.Is(err, txn.ErrNoRun):
		return r.start.tookEffect(0, readAt)
	case err != nil:
	case status.Paused && r.repair != nil:
		err = errors.Join(errors.New("the run has paused"), r.repair(ctx, c))
	case status.Ended.IsZero():
		err = fmt.Errorf("the run has not finished: %+v", status)
	default:
		err = errors.Join(r.start.tookEffect(1, readAt), r.checkFinished(ctx, c, readAt))
	}

	if err != nil {
		return fmt.Errorf("%w, after %v (cancellation: %v)", err, r.start, r.cancel)
	}

	return nil
}

func (r *workflowRun[T]) checkFinished(ctx context.Context, c grains.Caller, readAt int64) error {
	data, result := r.at(c).Wait(ctx)
	switch {
	case result == nil && r.cancel != nil && r.cancel.succeededBefore(readAt):
		return errors.New("a cancelled run has completed")
	case result == nil, errors.Is(result, r.mayFail):
	case errors.Is(result, txn.ErrCancelled) && r.cancel != nil && r.cancel.outcome() != failed:
	default:
		return fmt.Errorf("the result of Wait is unexpected: %w", result)
	}

	log, err := workflows.GetLog(c, r.start.id).Entries(ctx)
	if err != nil {
		return err
	}
	if err := r.judge(data, runEnd{result == nil, log, callAttempts(r.w.attempts.all()).ofRun(r.id()), readAt}); err != nil {
		return fmt.Errorf("%w. The run has ended with %v, the data %+v and the log %v", err, result, data, log)
	}

	return nil
}

// roundSignal is a signal whose value is the id of its operation.
type roundSignal struct {
	*operation
	round int
}

// checkSubscription demands that each round has taken effect once, and that a failure has compensated only the last.
func checkSubscription(s workflows.Subscription, end runEnd, signals []roundSignal) error {
	over := len(s.Answers)
	if over > s.Rounds || end.completed != (over == s.Rounds) || s.DeclinesIn > 0 && over >= s.DeclinesIn {
		return fmt.Errorf("%d rounds are over", over)
	}
	if !slices.ContainsFunc(possibleLogs(over, end.completed), func(log []workflows.Entry) bool { return slices.Equal(log, end.log) }) {
		return errors.New("the Steps have not taken effect once in each round")
	}

	for i, answer := range s.Answers {
		if err := checkAnswer(i+1, answer, signals, end.readAt); err != nil {
			return err
		}
	}

	if end.isRestored() {
		return nil
	}

	for _, a := range end.attempts {
		if a.round < 1 || a.round > min(over+1, s.Rounds) {
			return fmt.Errorf("the run has not reached the round of %v", a)
		}
	}

	for round := 1; round <= over+1; round++ {
		if err := end.attempts.checkRound(round, round <= over); err != nil {
			return err
		}
	}

	return nil
}

// possibleLogs returns the logs that a finished subscription may have after some whole rounds.
func possibleLogs(rounds int, completed bool) [][]workflows.Entry {
	entries := func(round int, all ...string) (log []workflows.Entry) {
		for _, what := range all {
			log = append(log, workflows.Entry{What: what, Number: round})
		}
		return log
	}

	var whole []workflows.Entry
	for i := range rounds {
		whole = append(whole, entries(i+1, workflows.Prepared, workflows.Billed)...)
	}

	if completed {
		return [][]workflows.Entry{whole}
	}

	return [][]workflows.Entry{
		whole,
		slices.Concat(whole, entries(rounds+1, workflows.Prepared, workflows.Unbilled)),
		slices.Concat(whole, entries(rounds+1, workflows.Prepared, workflows.Billed, workflows.Unbilled)),
	}
}

// checkAnswer demands that a round has taken the first signal that was sent for it, or none (0) if none was acknowledged.
func checkAnswer(round int, answer int64, signals []roundSignal, readAt int64) error {
	acknowledgedBy := answer
	if answer == 0 {
		acknowledgedBy = readAt
	} else if !slices.ContainsFunc(signals, func(s roundSignal) bool { return s.id == answer && s.round == round && s.outcome() != failed }) {
		return fmt.Errorf("round %d has taken the signal #%d, which was refused or is not for that round", round, answer)
	}

	for _, s := range signals {
		if s.round == round && s.succeededBefore(acknowledgedBy) {
			return fmt.Errorf("round %d has the answer %d after %v", round, answer, s.operation)
		}
	}

	return nil
}

// checkBatch demands that the parent has the true result of each child once, and that all children ran within its step.
func checkBatch(b workflows.Batch, end runEnd) error {
	states, err := jobStates(end)
	if err != nil {
		return err
	}
	if len(b.Results) != b.Started || b.Started > len(b.Jobs) || end.completed && b.Started != len(b.Jobs) {
		return fmt.Errorf("the parent has started %d children, and has %d results", b.Started, len(b.Results))
	}

	counted := map[int]bool{}
	for _, r := range b.Results {
		switch {
		case counted[r.Number] || r.Number >= b.Started || r.Job.Number != r.Number || r.Job.Batch != b.ID:
			return fmt.Errorf("the result of child %d is repeated, or is that of another", r.Number)
		case r.Completed != (states[r.Number] == workflows.Done), end.completed && r.Completed == r.Job.Declines:
			return fmt.Errorf("the result of child %d is wrong", r.Number)
		}

		counted[r.Number] = true
		delete(states, r.Number)
	}

	if len(states) > 0 {
		return fmt.Errorf("the parent has not counted these children: %v", states)
	}

	return nil
}

// jobStates checks the order of a batch's log, and returns the last entry of each child that has begun.
func jobStates(end runEnd) (map[int]string, error) {
	log := end.log
	last := workflows.Closed
	if end.completed {
		last = workflows.Finished
	} else if len(log) == 0 {
		return nil, nil
	}

	if len(log) < 2 || log[0].What != workflows.Opened || log[len(log)-1].What != last {
		return nil, errors.New("the parent's Steps do not enclose those of its children")
	}

	states := map[int]string{}
	running := 0
	for _, e := range log[1 : len(log)-1] {
		switch state := states[e.Number]; {
		case e.What == workflows.Begun && state == "":
			running++
		case (e.What == workflows.Done || e.What == workflows.Undone) && state == workflows.Begun:
			running--
		default:
			return nil, fmt.Errorf("the effect %v is repeated or out of order", e)
		}

		states[e.Number] = e.What
		if running > workflows.JobsAtOnce {
			return nil, fmt.Errorf("%d children run at once", running)
		}
	}

	if running > 0 {
		return nil, fmt.Errorf("%d children have outlived their parent", running)
	}

	return states, nil
}

// checkDelivery demands that a run has completed with repaired data and the changes of one attempt, or was compensated.
func checkDelivery(d workflows.Delivery, end runEnd) error {
	if end.completed && (d.Broken || d.Sent != 1) || !end.completed && d.Sent != 0 {
		return errors.New("the data do not fit the result")
	}
	if end.isRestored() {
		return nil
	}

	return end.attempts.checkRound(0, end.completed)
}
