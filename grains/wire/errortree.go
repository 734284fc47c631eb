package wire

import (
	"fmt"
	"reflect"
	"strings"
)

// A method may return any error, including one that wraps itself or one whose text is as long as a log file. This file limits
// both before errors.go inspects or sends an error. A long text is truncated. A tree of too many wrapped errors is replaced by a
// flat list of the first ones, on which errors.Is and errors.As are guaranteed to terminate.

// maxErrorText limits the text of an encoded error, in bytes.
const maxErrorText = 64 << 10

// truncateErrorText truncates text to maxErrorText bytes and appends its original length. A shorter text is returned unchanged.
func truncateErrorText(text string) string {
	if len(text) <= maxErrorText {
		return text
	}
	return Cut(text, maxErrorText) + fmt.Sprintf(" … (%d bytes in all)", len(text))
}

// Cut truncates the text of an error to at most maxBytes. If that would remove the text of ErrPanic, which follows the value of a
// method's panic, Cut ends the result with that text. A silo uses it to recognize errors that it must hide from untrusted clients.
func Cut(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}

	panicSuffix := ": " + ErrPanic.Error()
	if strings.Count(text[:maxBytes], panicSuffix) == strings.Count(text, panicSuffix) {
		panicSuffix = ""
	}

	return strings.ToValidUTF8(text[:maxBytes-len(panicSuffix)], "") + panicSuffix
}

// maxErrorsInTree is the maximum number of errors in the tree of one error.
const maxErrorsInTree = 1 << 10

// errorsInTree returns err and the errors that it wraps, breadth first, up to maxErrorsInTree. truncated reports whether some were
// left out.
func errorsInTree(err error) (all []error, truncated bool) { return appendErrorsInTree(nil, err) }

// appendErrorsInTree is like errorsInTree, but reuses the memory of all, which must be empty.
func appendErrorsInTree(all []error, err error) (_ []error, truncated bool) {
	all = append(all, err)
	for i := 0; i < len(all); i++ {
		if len(all) > maxErrorsInTree {
			return all[:maxErrorsInTree], true
		}

		var causes []error
		switch e := all[i].(type) {
		case interface{ Unwrap() error }:
			causes = []error{e.Unwrap()}
		case interface{ Unwrap() []error }:
			causes = e.Unwrap()
		}

		for _, cause := range causes {
			if cause != nil {
				all = append(all, cause)
			}
		}
	}

	return all, false
}

// isTreeTooLarge reports whether err consists of more than maxErrorsInTree errors, as an error that wraps itself does.
func isTreeTooLarge(err error) bool {
	for range 16 { // fast path for a short chain
		e, ok := err.(interface{ Unwrap() error })
		if !ok {
			if _, isTree := err.(interface{ Unwrap() []error }); !isTree {
				return false
			}
			break
		}

		err = e.Unwrap()
		if err == nil {
			return false
		}
	}

	_, truncated := appendErrorsInTree(make([]error, 0, 8), err)
	return truncated
}

// flatten returns an error with the text of err and the first maxErrorsInTree errors of its tree.
func flatten(err error) error {
	all, _ := errorsInTree(err)
	return &flatError{err.Error(), all}
}

// flatError is a list of errors. Is and As look at each of them, and do not unwrap them.
type flatError struct {
	text string
	list []error
}

func (c *flatError) Error() string { return c.text }

// Is reports whether one of the listed errors is target.
func (c *flatError) Is(target error) bool {
	comparable := reflect.TypeOf(target).Comparable()
	for _, e := range c.list {
		if comparable && reflect.TypeOf(e).Comparable() && e == target {
			return true
		}
		if e, ok := e.(interface{ Is(error) bool }); ok && e.Is(target) {
			return true
		}
	}

	return false
}

// As sets target to the first listed error that is of its type.
func (c *flatError) As(target any) bool {
	dest := reflect.ValueOf(target).Elem()
	for _, e := range c.list {
		if reflect.TypeOf(e).AssignableTo(dest.Type()) {
			dest.Set(reflect.ValueOf(e))
			return true
		}

		if e, ok := e.(interface{ As(any) bool }); ok && e.As(target) {
			return true
		}
	}

	return false
}

// AsksAbout reports whether err contains an *InDoubt or a *CallError with that id, so that its receiver can ask txn.Outcome about
// it.
func AsksAbout(err error, id BlockID) bool {
	if err == nil || id.IsZero() {
		return false
	}

	all, _ := appendErrorsInTree(make([]error, 0, 8), err)
	for _, e := range all {
		switch e := e.(type) {
		case *InDoubt:
			if e.ID == id {
				return true
			}
		case *CallError:
			if e.Call == id {
				return true
			}
		}
	}

	return false
}
