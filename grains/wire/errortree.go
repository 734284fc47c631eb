package wire

import (
	"fmt"
	"reflect"
	"strings"
)

// Methods may return any error: one may wrap itself, and another may be as long as a log. This file bounds both before
// errors.go looks into an error or sends it. A long text is cut. A tree of too many wrapped errors is replaced by a flat
// list of the first ones, on which errors.Is and errors.As are sure to return.

// maxErrorText bounds the text of an error that travels, in bytes.
const maxErrorText = 64 << 10

// shortened cuts a text to maxErrorText, and then adds its full length.
func shortened(text string) string {
	if len(text) <= maxErrorText {
		return text
	}
	return Cut(text, maxErrorText) + fmt.Sprintf(" … (%d bytes in all)", len(text))
}

// Cut returns the text of an error in so many bytes at most. If that would cut off the text of ErrPanic, which follows the
// value of a method's panic, Cut ends the result with it. A silo recognizes by that text what it must hide from sessions.
func Cut(text string, most int) string {
	if len(text) <= most {
		return text
	}

	words := ": " + ErrPanic.Error()
	if strings.Count(text[:most], words) == strings.Count(text, words) {
		words = ""
	}

	return strings.ToValidUTF8(text[:most-len(words)], "") + words
}

// mostErrors is how many errors one error may be made of.
const mostErrors = 1 << 10

// parts returns err and the errors that it wraps, breadth first, up to mostErrors. more says that some are left out.
func parts(err error) (all []error, more bool) { return appendParts(nil, err) }

// appendParts is parts in the memory of an empty list.
func appendParts(all []error, err error) (_ []error, more bool) {
	all = append(all, err)
	for i := 0; i < len(all); i++ {
		if len(all) > mostErrors {
			return all[:mostErrors], true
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

// hasTooManyParts says whether err is made of more than mostErrors errors, as one that wraps itself is.
func hasTooManyParts(err error) bool {
	for range 16 { // a short chain needs no more than this
		e, ok := err.(interface{ Unwrap() error })
		if !ok {
			if _, many := err.(interface{ Unwrap() []error }); !many {
				return false
			}
			break
		}

		err = e.Unwrap()
		if err == nil {
			return false
		}
	}

	_, more := appendParts(make([]error, 0, 8), err)
	return more
}

// flatten returns an error with the text of err and its first mostErrors parts.
func flatten(err error) error {
	all, _ := parts(err)
	return &flatError{err.Error(), all}
}

// flatError is a list of errors. Is and As look at each of them, and do not unwrap them.
type flatError struct {
	text  string
	parts []error
}

func (c *flatError) Error() string { return c.text }

// Is says whether one of the parts is target.
func (c *flatError) Is(target error) bool {
	comparable := reflect.TypeOf(target).Comparable()
	for _, e := range c.parts {
		if comparable && reflect.TypeOf(e).Comparable() && e == target {
			return true
		}
		if e, ok := e.(interface{ Is(error) bool }); ok && e.Is(target) {
			return true
		}
	}

	return false
}

// As sets target to the first part that is of its type.
func (c *flatError) As(target any) bool {
	to := reflect.ValueOf(target).Elem()
	for _, e := range c.parts {
		if reflect.TypeOf(e).AssignableTo(to.Type()) {
			to.Set(reflect.ValueOf(e))
			return true
		}

		if e, ok := e.(interface{ As(any) bool }); ok && e.As(target) {
			return true
		}
	}

	return false
}

// AsksAbout says whether err has an *InDoubt or a *CallError with that id, so that its receiver can ask txn.Outcome about
// it.
func AsksAbout(err error, id BlockID) bool {
	if err == nil || id.IsZero() {
		return false
	}

	all, _ := appendParts(make([]error, 0, 8), err)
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
