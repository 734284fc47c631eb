package interpreter

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
	"github.com/martinelli-go/martinelli/txn"
)

// ErrDeclined is the sentinel that this package exports.
var ErrDeclined = errors.New("declined")

// Shortage is the error struct that this package exports.
type Shortage struct{ Step int }

// Error implements error.
func (s *Shortage) Error() string { return fmt.Sprintf("shortage at step %d", s.Step) }

// plannedPanic is the value with which a Panic step panics.
const plannedPanic = "the program panics"

func failure(step *program.Step) error {
	var cause error
	switch step.Form {
	case program.OwnSentinel:
		cause = ErrDeclined
	case program.OwnStruct:
		cause = &Shortage{Step: step.ID}
	case program.ForeignSentinel:
		cause = sql.ErrNoRows
	default:
		cause = &fs.PathError{Op: "open", Path: "prices", Err: errors.New("no such file")}
	}

	if step.ID%2 == 0 {
		return cause
	}

	return fmt.Errorf("step %d: %w", step.ID, cause)
}

var sentinels = []struct {
	err     error
	outcome program.Outcome
}{
	{ErrDeclined, program.IsOwnSentinel},
	{sql.ErrNoRows, program.IsForeignSentinel},
	{context.Canceled, program.ContextEnded},
	{context.DeadlineExceeded, program.ContextEnded},
	{grains.ErrNotExecuted, program.NotExecuted},
	{grains.ErrUnknown, program.Unknown},
	{txn.ErrAborted, program.Aborted},
	{txn.ErrUnfinishedCall, program.UnfinishedCall},
	{txn.ErrWrongRetry, program.WrongRetry},
	{txn.ErrReplyLost, program.ReplyLost},
	{txn.ErrReadOnly, program.ReadOnlyViolated},
	{txn.ErrNoBlock, program.NoTransaction},
	{grains.ErrSaveInBlock, program.SaveInTransaction},
	{grains.ErrOneWayInBlock, program.OneWayInTransaction},
	{grains.ErrTurnOver, program.TurnOver},
	{grains.ErrTooLarge, program.TooLarge},
	{grains.ErrCycle, program.Cycle},
	{grains.ErrNotActive, program.NotActive},
	{grains.ErrPanic, program.MethodPanicked},
}

// outcomeOf returns all that a caller can learn from an error with errors.Is, errors.As and txn.IDOf.
func outcomeOf(err error) program.Outcome {
	if err == nil {
		return program.OK
	}

	outcome := program.Failed
	for _, sentinel := range sentinels {
		if errors.Is(err, sentinel.err) {
			outcome |= sentinel.outcome
		}
	}

	if shortage, ok := errors.AsType[*Shortage](err); ok && shortage.Step != 0 {
		outcome |= program.IsOwnStruct
	}
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		outcome |= program.IsForeignStruct
	}
	if _, ok := errors.AsType[*txn.InDoubt](err); ok {
		outcome |= program.InDoubt
	}
	if _, ok := txn.IDOf(err); ok {
		outcome |= program.HasID
	}

	return outcome
}

// resultOf describes an error, or the value of a panic if that is not nil.
func resultOf(err error, panicked any) program.Result {
	result := program.Result{Done: true, Outcome: outcomeOf(err)}

	switch {
	case panicked == plannedPanic:
		result.Outcome = program.Failed | program.Panicking
	case panicked != nil:
		result.Outcome = program.Failed | program.RuntimePanicked
		result.Text = fmt.Sprint(panicked)
	case err != nil:
		result.Text = err.Error()
	}

	return result
}
