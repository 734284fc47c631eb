package wire

import (
	"fmt"
	"reflect"
	"strings"
)

// Errors of methods are made by anybody: one may wrap itself, and another may be as long as a log.

// maxErrorText bounds the text of an error that travels, in bytes.
const maxErrorText = 64 << 10

// shortened is a text that may travel.
func shortened(text string) string {
	if len(text) <= maxErrorText {
		return text
	}
	return Cut(text, maxErrorText) + fmt.Sprintf(" … (%d bytes in all)", len(text))
}

// Cut returns the text of an error in so many bytes at most. It keeps the words that follow the value of a method's panic: by
// those a silo knows what to hide from sessions.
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

// parts are err and what it wraps, level by level, so that all that is near is among them; more says that there are
// more than mostErrors.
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

// endless says whether err is made of more errors than anybody should look at, as one that wraps itself is.
func endless(err error) bool {
	for range 16 { // a short chain needs no more than this
		e, ok := err.(interface{ Unwrap() error })
		if !ok {
			if _, many := err.(interface{ Unwrap() []error }); !many {
				return false
			}
			break
		}
		if err = e.Unwrap(); err == nil {
			return false
		}
	}
	_, more := appendParts(make([]error, 0, 8), err)
	return more
}

// finite is what can be found in an endless error.
func finite(err error) error {
	all, _ := parts(err)
	return &cut{err.Error(), all}
}

// cut is an error whose parts are looked at one by one, and not at what they wrap.
type cut struct {
	text  string
	parts []error
}

func (c *cut) Error() string { return c.text }

// Is says whether one of the parts is target.
func (c *cut) Is(target error) bool {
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
func (c *cut) As(target any) bool {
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

// AsksAbout says whether err has that id, by which its reader can find out what became of a call or a block.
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
